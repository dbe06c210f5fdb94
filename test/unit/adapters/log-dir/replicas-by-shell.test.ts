// Reads the log directories of a broker with shell commands, as in a pod, and from a tar, as from a Docker engine. The
// result must equal a direct read of the files, for short segments and, through their index, for long ones.
import { execFile, spawn } from 'node:child_process'
import { mkdirSync, readFileSync, symlinkSync, truncateSync, utimesSync, writeFileSync } from 'node:fs'
import { uptime } from 'node:os'
import path from 'node:path'
import { beforeEach, describe, expect, it } from 'vitest'
import { readLogDirReplicas, readTarReplicas } from '../../../../src/adapters/log-dir/replicas.ts'
import { readReplicasByShell } from '../../../../src/adapters/log-dir/replicas-by-shell.ts'
import type { DiskShell } from '../../../../src/adapters/log-dir/shell.ts'
import { readTarEntries } from '../../../../src/adapters/system/tar.ts'
import { updateBatchCrc } from '../../../helpers/batches.ts'
import { IMAGE_KINDS, openImageShell } from '../../../helpers/image-shell.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

let root: string
beforeEach(() => {
  root = createTestFolder('pod')
})

const here: DiskShell = ([command = '', ...args]) =>
  new Promise((resolve) => {
    execFile(command, args, { maxBuffer: 64 << 20, encoding: 'buffer' }, (error, stdout, stderr) =>
      resolve({ code: error === null ? 0 : 1, stdout, stderr: stderr.toString() }),
    )
  })

/** A batch of format 2 with its header. */
const batch = (base: number, count: number, producerId: bigint, body: number) => {
  const buffer = Buffer.alloc(61 + body)
  buffer.writeBigInt64BE(BigInt(base), 0)
  buffer.writeInt32BE(49 + body, 8)
  buffer.writeInt32BE(3, 12)
  buffer[16] = 2
  buffer.writeInt32BE(count - 1, 23)
  buffer.writeBigInt64BE(producerId, 43)
  return updateBatchCrc(buffer)
}

const segment = (base: number, ending = 'log') => `${String(base).padStart(20, '0')}.${ending}`

const partition = (folder: string, name: string, files: Readonly<Record<string, string | Buffer>>) => {
  mkdirSync(path.join(root, folder, name), { recursive: true })
  for (const [file, content] of Object.entries(files)) writeFileSync(path.join(root, folder, name, file), content)
}

/**
 * Without the times of files, and without `machineSince`: only the machine of the broker knows its boot time, and a
 * volume claim may come from another one.
 */
const sorted = (replicas: Awaited<ReturnType<typeof readLogDirReplicas>>) =>
  replicas
    .map(({ modifiedAt: _, createdAt, ...replica }) => ({
      ...replica,
      machineSince: null,
      // A shell has whole seconds.
      createdAt: createdAt && Math.ceil(createdAt / 1000),
    }))
    .sort((a, b) => a.topic.localeCompare(b.topic) || a.partition - b.partition)

const LONG = 40
const BODY = 50_000

/** An index as Kafka preallocates it: an entry for each batch but the first, then zeros. */
const index = (base: number): Buffer => {
  const content = Buffer.alloc(1 << 20)
  for (let at = 1; at < LONG; at += 1) {
    content.writeUInt32BE(at, (at - 1) * 8)
    content.writeUInt32BE(at * (61 + BODY), (at - 1) * 8 + 4)
  }
  return base === 0 ? content : content.subarray(0, (LONG - 1) * 8)
}

const long = (base: number) =>
  Buffer.concat([
    ...Array.from({ length: LONG }, (_, at) => batch(base + at, 1, 5n, BODY)),
    batch(base + LONG, 3, 8n, 20),
  ])

describe('reading a log directory through a shell, as in a pod', () => {
  it('reads the 32 leader epochs before the latest one', async () => {
    const entries = Array.from({ length: 40 }, (_, epoch) => `${epoch} ${epoch * 10}`)
    writeFileSync(path.join(root, 'meta.properties'), 'broker.id=1\n')
    partition('', 'orders-0', { [segment(400)]: '', 'leader-epoch-checkpoint': `0\n40\n${entries.join('\n')}\n` })
    const expected = [{ epoch: 39, epochStart: 390, earlierEpochs: expect.stringMatching(/^7:70,8:80,.*,38:380$/) }]
    expect(await readReplicasByShell(here, [root])).toMatchObject(expected)
    expect(await readLogDirReplicas(root)).toMatchObject(expected)
  })

  it('reads where a log and its leader epochs begin, and whether the broker has run since the folder changed', async () => {
    writeFileSync(path.join(root, 'meta.properties'), 'broker.id=1\n')
    writeFileSync(path.join(root, 'recovery-point-offset-checkpoint'), '0\n0\n')
    for (const name of ['orders-0', 'orders-1'])
      partition('', name, { [segment(40)]: '', [segment(60)]: '', 'leader-epoch-checkpoint': '0\n2\n3 7\n5 50\n' })
    utimesSync(path.join(root, 'orders-1'), new Date(0), new Date(0))
    utimesSync(path.join(root, 'recovery-point-offset-checkpoint'), new Date(5000), new Date(5000))

    const expected = sorted(await readLogDirReplicas(root))
    const beginning = { firstSegment: 40, firstEpochStart: 7 }
    expect(expected).toMatchObject([beginning, beginning])
    expect(expected.map(({ hasRunSinceChange }) => hasRunSinceChange)).toEqual([undefined, true])
    expect(sorted(await readReplicasByShell(here, [root]))).toEqual(expected)
    const tar = spawn('tar', ['--format=posix', '-cf', '-', '-C', path.dirname(root), path.basename(root)])
    const fromTar = await readTarReplicas((options) => readTarEntries(tar.stdout, options), null, null)
    expect(fromTar).toMatchObject([beginning, beginning])
  })

  it('takes the time of the file for a record whose producer has set a time in the future', async () => {
    const fromTheFuture = batch(0, 1, -1n, 30)
    fromTheFuture.writeBigInt64BE(BigInt(Date.parse('2100-01-01')), 35)
    writeFileSync(path.join(root, 'meta.properties'), 'broker.id=1\n')
    partition('', 'orders-0', { [segment(0)]: updateBatchCrc(fromTheFuture) })

    const [replica] = await readReplicasByShell(here, [root])
    expect(replica?.writtenAt).toBe(Number(replica?.modifiedAt) + 1000)
  })

  it.each(['', 'data'])(
    'returns the same replica data as a direct read, at the mount or in the subfolder %j',
    async (folder) => {
      mkdirSync(path.join(root, folder), { recursive: true })
      writeFileSync(path.join(root, folder, 'meta.properties'), 'broker.id=1\n')
      writeFileSync(
        path.join(root, folder, 'replication-offset-checkpoint'),
        '0\n3\norders 0 14\nremoved 0 7\nlong 0 12',
      )
      partition(folder, 'orders-0', {
        [segment(0)]: batch(0, 10, -1n, 30),
        [segment(10)]: Buffer.concat([
          batch(10, 3, 7n, 30),
          batch(13, 2, 4n, 30),
          batch(15, 5, 9n, 30).subarray(0, 80),
        ]),
        'leader-epoch-checkpoint': '0\n2\n0 0\n4 12',
        'partition.metadata': 'version: 0\ntopic_id: Wq3tYxk2QxWmJwHk0sZ1uA',
      })
      partition(folder, 'orders-1', { [segment(20)]: '' })
      partition(folder, 'my-topic.v2-11', { [segment(0)]: Buffer.concat([batch(0, 1, -1n, 30), Buffer.alloc(500)]) })
      partition(folder, 'orders-2.0f3a-delete', { [segment(0)]: '' })
      partition(folder, '__cluster_metadata-0', { [segment(0)]: '' })
      for (const base of [0, 100])
        partition(folder, `long-${base}`, { [segment(base)]: long(base), [segment(base, 'index')]: index(base) })
      // Its index names batches beyond its end.
      partition(folder, 'cut-0', { [segment(0)]: long(0).subarray(0, 30.5 * BODY), [segment(0, 'index')]: index(0) })
      writeFileSync(path.join(root, folder, 'log-start-offset-checkpoint'), '0\n2\norders 0 3\norders 1 5')
      const expected = sorted(await readLogDirReplicas(path.join(root, folder)))
      expect(expected).toHaveLength(7)
      expect(expected.flatMap(({ logStart }) => logStart ?? [])).toEqual([5])
      const seen = await readReplicasByShell(here, [root])
      expect(seen.map(({ machineSince }) => machineSince)).toEqual(expected.map(() => null))
      expect(sorted(seen)).toEqual(expected)
      const directory = path.join(root, folder)
      const tar = spawn('tar', ['--format=posix', '-cf', '-', '-C', path.dirname(directory), path.basename(directory)])
      const checkpoint = readFileSync(path.join(directory, 'replication-offset-checkpoint'), 'utf8')
      expect(sorted(await readTarReplicas((options) => readTarEntries(tar.stdout, options), checkpoint, null))).toEqual(
        expected,
      )
      const [onHost] = await readReplicasByShell(here, [root], true)
      expect(Math.abs((onHost?.machineSince ?? 0) - (Date.now() - uptime() * 1000))).toBeLessThan(5000)
    },
  )

  it("reads the whole index file of a segment only if it has more entries than Kafka's default index interval gives", async () => {
    writeFileSync(path.join(root, 'meta.properties'), 'broker.id=1\n')
    const count = 20_000
    const dense = Buffer.alloc(10 << 20)
    for (let at = 1; at < count; at += 1) dense.writeBigUInt64BE((BigInt(at) << 32n) | BigInt(at * 100), (at - 1) * 8)
    partition('', 'dense-0', {
      [segment(0)]: Buffer.concat(Array.from({ length: count }, (_, at) => batch(at, 1, -1n, 39))),
      [segment(0, 'index')]: dense,
    })
    for (let at = 0; at < 5; at += 1)
      partition('', `long-${at}`, { [segment(0)]: long(0), [segment(0, 'index')]: Buffer.concat([index(0)], 10 << 20) })
    let commands = 0
    const counted: DiskShell = (argv) => {
      commands += 1
      return here(argv)
    }
    expect(sorted(await readReplicasByShell(counted, [root])).map(({ end }) => end)).toEqual([
      count,
      ...Array(5).fill(LONG + 3),
    ])
    expect(commands).toBe(4)
  })

  it('fails if the directory is missing', async () => {
    await expect(readReplicasByShell(here, [path.join(root, 'nowhere')])).rejects.toMatchObject({
      code: 'data-unreachable',
    })
  })
})

describe.for(IMAGE_KINDS)('reading log ends with the programs of %s', (kind) => {
  beforeEach(() => writeFileSync(path.join(root, 'meta.properties'), 'broker.id=1\n'))
  const files = (log: Buffer, offsets = index(0)) => ({ [segment(0)]: log, [segment(0, 'index')]: offsets })

  it('confines the damage of a segment to its replica, as the direct reader does', async (context) => {
    const run = openImageShell(kind, context)
    partition('', 'healthy-0', files(long(0)))
    partition('', 'index-at-zeros-0', files(long(0).fill(0, 30 * (61 + BODY))))
    partition('', 'index-of-garbage-0', files(long(0), Buffer.alloc(80, Buffer.from([0, 1]))))
    const large = Buffer.concat(Array.from({ length: 33 }, (_, at) => batch(at, 1, -1n, 1 << 20)))
    partition('', 'index-zeroed-0', files(large, Buffer.alloc(1 << 20)))
    partition('', 'long-zeros-0', files(long(0).fill(0, 30 * (61 + BODY))))
    truncateSync(path.join(root, 'long-zeros-0', segment(0)), 1 << 30)
    partition('', 'old-format-0', files(batch(0, 1, -1n, 30).fill(1, 16, 17)))
    partition('', `read-error-0/${segment(0)}`, { file: '' })
    partition('', 'stat-error-0', {})
    symlinkSync('nowhere', path.join(root, 'stat-error-0', segment(0)))

    for (const replicas of [await readReplicasByShell(run, [root]), await readLogDirReplicas(root)])
      expect(Object.fromEntries(replicas.map(({ topic, end, unread }) => [topic, unread ? 'unread' : end]))).toEqual({
        healthy: LONG + 3,
        'index-at-zeros': 30,
        'index-of-garbage': LONG + 3,
        'index-zeroed': 33,
        'long-zeros': 30,
        'old-format': 'unread',
        'read-error': 'unread',
        'stat-error': 'unread',
      })
  })
})
