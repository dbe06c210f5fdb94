// Copies folders of partitions between two log directories of this machine, by a real shell.
import {
  chownSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import path from 'node:path'
import { beforeEach, describe, expect, it } from 'vitest'
import { copyReplicasByShell } from '../../../../src/adapters/log-dir/copy-replicas.ts'
import { openLocalShell } from '../../../../src/adapters/log-dir/data-files.ts'
import { readLogDirReplicas } from '../../../../src/adapters/log-dir/replicas.ts'
import { SegmentScanner } from '../../../../src/adapters/log-dir/segments.ts'
import type { DiskShell } from '../../../../src/adapters/log-dir/shell.ts'
import { applyLogRecovery } from '../../../../src/judgement/loss/listing-changes.ts'
import { BATCH_FIELD_OFFSET } from '../../../../src/model/batches/batch.ts'
import { KEPT_FILES_DIR } from '../../../../src/model/damaged-files/formats.ts'
import { MIB } from '../../../../src/units.ts'
import { updateBatchCrc } from '../../../helpers/batches.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

const shell = openLocalShell(NO_ABORT)
const FIRST = 'orders-0/00000000000000000000.log'
const MODIFIED_AT = 1_700_000_000_000

let root: string
const at = (name: string) => path.join(root, name)
const write = (name: string, ...parts: readonly (string | Buffer)[]): void => {
  mkdirSync(path.dirname(at(name)), { recursive: true })
  writeFileSync(at(name), Buffer.concat(parts.map((part) => Buffer.from(part))))
}
const holds = (name: string, ...parts: readonly Buffer[]) => readFileSync(at(name)).equals(Buffer.concat(parts))

/** One record. */
const batch = (offset: number, body = 'value', epoch = 0): Buffer => {
  const bytes = Buffer.concat([Buffer.alloc(BATCH_FIELD_OFFSET.records), Buffer.from(body)])
  bytes.writeBigInt64BE(BigInt(offset))
  bytes.writeInt32BE(bytes.length - 12, BATCH_FIELD_OFFSET.length)
  bytes.writeInt32BE(epoch, BATCH_FIELD_OFFSET.leaderEpoch)
  bytes[BATCH_FIELD_OFFSET.magic] = 2
  bytes.writeInt32BE(1, BATCH_FIELD_OFFSET.count)
  return updateBatchCrc(bytes)
}
const corrupt = (bytes: Buffer): Buffer => bytes.fill(0, BATCH_FIELD_OFFSET.records)

beforeEach(() => {
  root = createTestFolder('copy with spaces')
  for (const dir of ['from', 'to']) write(`${dir}/meta.properties`, 'version=1\n')
  write(`from/${FIRST}`, batch(0), batch(1))
  write(`to/${FIRST}`, batch(0))
})

const copy = async ({ run = shell, requireStopped = async () => {}, paths = [at('to')], end = 2 } = {}) => {
  const replaces = (await readLogDirReplicas(at('to')))[0]?.lastValidBatch ?? null
  const folders = [{ name: 'orders-0', end, modifiedAt: MODIFIED_AT, replaces }]
  return copyReplicasByShell(
    { run, paths: [at('from')] },
    { run, paths, requireStopped },
    { folders, onProgress: () => {} },
  )
}

it("kdr copies a partition directory to another broker's disk, and keeps the files that it replaces", async () => {
  const [last, large] = ['orders-0/00000000000000000002.log', batch(2, 'x'.repeat(9 * MIB))]
  const torn = batch(3).subarray(0, 63)
  write(`from/${last}`, large, torn)
  write('from/orders-0/leader-epoch-checkpoint')
  write('from/orders-0/partition.metadata', 'topic_id: a')
  write('from/orders-0/00000000000000000002.index', 'stale')
  write('to/recovery-point-offset-checkpoint', '0\n2\norders 0 1\norders 10 7\n')
  if (process.getuid?.() === 0) chownSync(at('to/meta.properties'), 1234, 1235)
  expect(await copy({ end: 3 })).toEqual({ kept: [at(`to/${KEPT_FILES_DIR}/kept-1`)], failures: [] })
  expect(readdirSync(at('to/orders-0'))).toEqual(
    readdirSync(at('from/orders-0')).filter((name) => !name.endsWith('.index')),
  )
  expect(holds(`to/${last}`, large, torn)).toBe(true)
  expect(holds(`to/${KEPT_FILES_DIR}/kept-1/${FIRST}`, batch(0))).toBe(true)
  expect(readdirSync(at(`to/${KEPT_FILES_DIR}`))).toEqual(['kept-1'])
  expect(readFileSync(at('to/recovery-point-offset-checkpoint'), 'utf8')).toBe('0\n2\norders 0 0\norders 10 7\n')
  const { uid, gid, mode } = statSync(at('to/meta.properties'))
  expect(statSync(at(`to/${last}`))).toMatchObject({ uid, gid, mode, mtimeMs: MODIFIED_AT })
  expect(statSync(at('to/orders-0'))).toMatchObject({ uid, gid })
})

describe('the checkpoints of a copied partition', () => {
  const [CLEANER, LOG_START, WATERMARK] = ['cleaner', 'log-start', 'replication'].map(
    (kind) => `${kind}-offset-checkpoint`,
  )
  /** The line of another partition must stay. */
  const format = (offset: number | null) =>
    offset === null ? '0\n1\norders 10 7\n' : `0\n2\norders 10 7\norders 0 ${offset}\n`
  const read = (name: string) => readFileSync(at(name), 'utf8')

  it.each([
    ["resets the log cleaner's offset to 0", CLEANER, 1, 1, 0],
    ["takes over the source's log start offset, so that deleted records stay deleted", LOG_START, 1, null, 1],
    [
      "removes the target's log start offset if the source has none, so that no record is hidden",
      LOG_START,
      null,
      1,
      null,
    ],
    ['takes over a lower log start offset from the source, as with tiered storage', LOG_START, 0, 5, 0],
    ["raises the high watermark to the source's, so that consumers can read committed records", WATERMARK, 2, 1, 2],
    ["keeps the target's higher high watermark, which is evidence of lost records", WATERMARK, 2, 9, 9],
    ["caps the source's high watermark at the end of the copied log", WATERMARK, 9, 1, 2],
  ])('%s', async (_, file, source, target, expected) => {
    write(`from/${file}`, format(source))
    write(`to/${file}`, format(target))
    await copy()
    expect([read(`to/${file}`), read(`from/${file}`)]).toEqual([format(expected), format(source)])
    if (target !== expected) expect(read(`to/${KEPT_FILES_DIR}/kept-1/${file}`)).toBe(format(target))
  })

  it('creates a checkpoint file that the target broker lacks', async () => {
    write(`from/${LOG_START}`, format(1))
    await copy()
    expect(read(`to/${LOG_START}`)).toBe('0\n1\norders 0 1\n')
  })

  it("discards the target's high watermark if it belongs to an earlier topic with the same name", async () => {
    for (const [dir, offset] of [
      ['from', 2],
      ['to', 9],
    ] as const) {
      write(`${dir}/orders-0/partition.metadata`, `version: 0\ntopic_id: ${dir}`)
      write(`${dir}/${WATERMARK}`, format(offset))
    }
    await copy()
    expect(read(`to/${WATERMARK}`)).toBe(format(2))
  })

  it("resets the log cleaner's offset in every log directory of the target broker", async () => {
    write('second/meta.properties')
    for (const file of [CLEANER, WATERMARK]) write(`second/${file}`, format(1))
    await copy({ paths: [at('to'), at('second')] })
    expect([read(`second/${CLEANER}`), read(`second/${WATERMARK}`)]).toEqual([format(0), format(1)])
  })
})

it('copying a replica moves its -future directory on the target broker aside, and leaves other directories in place', async () => {
  const [future, ...others] = ['orders-0.5f-future', 'orders-0.6a-stray', 'orders-0.7b-delete', 'orders-10.8c-future']
  write('second/meta.properties')
  for (const name of [future, ...others]) write(`second/${name}/00000000000000000000.log`, batch(0))
  const { kept } = await copy({ paths: [at('to'), at('second')] })
  expect(readdirSync(at('second')).filter((name) => name.startsWith('orders'))).toEqual(others)
  expect(kept.flatMap((folder) => readdirSync(folder)).sort()).toEqual(['orders-0', future])
})

it('copies producer snapshots and the files of an interrupted compaction, and preserves segment modification times', async () => {
  const copied = ['snapshot', 'txnindex', 'log.swap', 'index.swap', 'log.cleaned'].map(
    (end) => `${'0'.repeat(20)}.${end}`,
  )
  for (const name of [...copied, '00000000000000000000.log.deleted']) write(`from/orders-0/${name}`, name)
  write('from/orders-0/00000000000000000002.log', batch(2))
  utimesSync(at(`from/${FIRST}`), 1_600_000_000, 1_600_000_000)
  await copy({ end: 3 })
  expect(readdirSync(at('to/orders-0')).filter((name) => !name.endsWith('.log'))).toEqual(copied.sort())
  expect(statSync(at(`to/${FIRST}`)).mtimeMs).toBe(1_600_000_000_000)
})

it('a partition that the target broker lacks is copied into the log directory whose checkpoint file lists it', async () => {
  rmSync(at('to/orders-0'), { recursive: true })
  write('mount/data/meta.properties')
  write('mount/data/replication-offset-checkpoint', '0\n1\norders 0 2\n')
  await copy({ paths: [at('to'), at('mount')] })
  expect(['to', 'mount/data'].map((dir) => existsSync(at(`${dir}/${FIRST}`)))).toEqual([false, true])
})

it('kdr refuses to overwrite a replica whose records differ from the source within the same leader epoch, but overwrites one that differs across epochs', async () => {
  write(`to/${FIRST}`, batch(0, 'other'))
  expect((await copy()).failures).toMatchObject([{ name: 'orders-0', diverged: true }])
  expect(holds(`to/${FIRST}`, batch(0, 'other'))).toBe(true)
  write(`from/${FIRST}`, batch(0, 'value', 1), batch(1, 'value', 1))
  expect((await copy()).failures).toEqual([])
})

it('refuses to copy a replica that has a wrong checksum in an older segment', async () => {
  write(`from/${FIRST}`, batch(0), corrupt(batch(1)))
  write('from/orders-0/00000000000000000002.log', batch(2))
  expect((await copy({ end: 3 })).failures).toMatchObject([
    { diverged: false, why: expect.stringContaining('offset 1, not at 3') },
  ])
  expect(holds(`to/${FIRST}`, batch(0))).toBe(true)
})

it("reports where the valid records end if the source's last segment is damaged", async () => {
  write(`from/${FIRST}`, batch(0), corrupt(batch(1)), batch(2))
  expect((await copy({ end: 3 })).failures).toMatchObject([{ sourceEndsWith: { end: 1 } }])
})

it('kdr treats the first batch with a wrong checksum as the end of a log only if the broker crashed and is still down', async () => {
  write(`from/${FIRST}`, batch(0), corrupt(batch(1)), batch(2))
  const readEnds = async (isStopped: boolean) =>
    (await readLogDirReplicas(at('from'))).map((each) => applyLogRecovery(each, isStopped).end)
  expect([await readEnds(true), await readEnds(false)]).toEqual([[1], [3]])
  write('from/.kafka_cleanshutdown')
  expect(await readEnds(true)).toEqual([3])
})

it('kdr does not replace a replica with a copy if a broker was started while the files were being copied', async () => {
  const requireStopped = async () => {
    if (existsSync(at(`to/${KEPT_FILES_DIR}`))) throw new Error('it runs')
  }
  await expect(copy({ requireStopped })).rejects.toThrow('it runs')
  expect(holds(`to/${FIRST}`, batch(0))).toBe(true)
})

it('keeps the old replica if kdr is killed at any point of a copy, and cleans up on the next attempt', async () => {
  for (let allowed = 0; ; allowed += 1) {
    let calls = 0
    const run: DiskShell = (...args) => {
      calls += 1
      return calls > allowed ? Promise.reject(new Error('killed')) : shell(...args)
    }
    const result = await copy({ run }).catch((error: Error) => void expect(error.message).toBe('killed'))
    if (result) break
    expect(holds(`to/${FIRST}`, batch(0))).toBe(true)
  }
  expect(holds(`to/${FIRST}`, batch(0), batch(1))).toBe(true)
  expect(readdirSync(at(`to/${KEPT_FILES_DIR}`)).filter((name) => name.startsWith('incoming'))).toHaveLength(1)
})

it('the segment scanner finds the same batches wherever its input is split into chunks', () => {
  const bytes = Buffer.concat([batch(0), batch(1), batch(2, '')])
  for (let split = 0; split < bytes.length; split += 1) {
    const { isWhole, end } = new SegmentScanner('', bytes.length)
      .add(bytes.subarray(0, split))
      .add(bytes.subarray(split))
    expect([isWhole, end.lastValidBatch?.end]).toEqual([true, 3])
  }
})
