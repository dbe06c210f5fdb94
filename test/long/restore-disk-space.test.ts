// Real brokers on small file systems: first all on one, then each on its own. The tests run in order on one lab.
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdirSync, rmSync, statfsSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { canMountTmpfs, unmountLabDisks } from '../../src/lab/disk-faults.ts'
import { KIB, MIB, minutes } from '../../src/units.ts'
import {
  createSandbox,
  getSandboxLabs,
  type KdrSandbox,
  type LabClients,
  openLabClients,
  startCustomLab,
} from '../real/harness.ts'
import { expectExit, grantRecovery } from '../real/kdr-run.ts'
import { newDeadline } from '../real/waiting.ts'

const NAME = 'disk-space'
/** The batches of each partition, with eight records of 32 KiB each. */
const BATCHES = [40, 160, 80, 20, 60, 40]
const REPLICA_BYTES = 100 * MIB

/** A lab unmounts the file systems with this name. */
const mountDisk = (folder: string, bytes: number): void => {
  mkdirSync(folder, { recursive: true })
  execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${Math.round(bytes)}`, 'kdr-lab', folder])
}

const measureFree = (folder: string): number => statfsSync(folder).bavail * statfsSync(folder).bsize

describe.runIf(canMountTmpfs())('a restore on small disks', { timeout: minutes(15) }, () => {
  let sandbox: KdrSandbox
  let clients: LabClients
  let labs: string
  const kdr = (...args: readonly string[]) =>
    sandbox.kdr([...args, '--store', path.join(sandbox.home, 'store'), '--timeout', '1m'])
  const restoreTrial = (...flags: readonly string[]) =>
    kdr('backup', 'restore', 'latest', 'all', '--topic', 'orders', '--topic-prefix', 'trial.', '--no-groups', ...flags)
  const expectAllRecords = async (topic: string) => {
    const partitions = BATCHES.map((_, partition) => ({ topic, partition }))
    expect(await clients.kafka.offsets({ kind: 'high-watermark' }, partitions, newDeadline())).toMatchObject(
      BATCHES.map((count) => ({ offset: { value: BigInt(8 * count) } })),
    )
  }

  beforeAll(async () => {
    sandbox = createSandbox()
    labs = getSandboxLabs(sandbox)
    mountDisk(labs, 7 * REPLICA_BYTES)
    await startCustomLab(sandbox, NAME, { kafka: '4', controllers: 'combined' })
    clients = openLabClients(sandbox, NAME)
    await clients.kafka.createTopics(
      [{ name: 'orders', partitions: BATCHES.length, replicationFactor: 3, configs: {} }],
      newDeadline(),
    )
    for (const [partition, count] of BATCHES.entries())
      for (let at = 0; at < count; at += 1) {
        const records = Array.from({ length: 8 }, () => ({ key: null, value: randomBytes(32 * KIB) }))
        await clients.kafka.append({ topic: 'orders', partition }, records, newDeadline())
      }
    expectExit(await kdr('backup', 'create', '--cluster', NAME), 0)
    writeFileSync(path.join(labs, '.ballast'), Buffer.alloc(measureFree(labs) - 2.5 * REPLICA_BYTES))
  }, minutes(15))

  afterAll(async () => {
    await clients?.close()
    await sandbox.kdr(['lab', 'down', '--name', NAME])
    await unmountLabDisks(labs)
    await sandbox.clear()
  }, minutes(5))

  it('refuses a restore, also in a dry run, if the platform shows that the brokers share a disk that is too small', async () => {
    for (const flags of [['--dry-run'], ['--allow', 'change']]) {
      const refused = await restoreTrial('--cluster', NAME, ...flags)
      expectExit(refused, 5)
      expect((refused.out + refused.err).replace(/\s+/g, ' ')).toMatch(/the shared disk of brokers 1, 2, 3 has 2\d\d/)
    }
  })

  it('stops the load in time without a platform, and finishes in a resume once there is space', async () => {
    const before = await clients.uids()
    const bootstrap = ['--bootstrap', clients.endpoints.join()]
    const stopped = await restoreTrial(...bootstrap, '--allow', 'change')
    expectExit(stopped, 6)
    const text = (stopped.out + stopped.err).replace(/\s+/g, ' ')
    expect(text).toContain('the disk of brokers 1, 2, 3 has')
    expect(measureFree(labs)).toBeGreaterThan(0.4 * REPLICA_BYTES)

    rmSync(path.join(labs, '.ballast'))
    const [, run = ''] = /kdr runs resume (\S+)/.exec(text) ?? []
    expectExit(await sandbox.kdr(['runs', 'resume', run, ...bootstrap, '--allow', 'change', '--timeout', '1m']), 0)
    await expectAllRecords('trial.orders')
    expect(await clients.uids()).toEqual(before)
  })

  it('takes a topic back in time that fits only once Kafka has removed its old files', async () => {
    // The next record may get the present millisecond as its timestamp.
    const moment = new Date(Date.now() - 1).toISOString()
    await clients.kafka.append(
      { topic: 'orders', partition: 0 },
      [{ key: null, value: Buffer.from('bad') }],
      newDeadline(),
    )
    expect(measureFree(labs)).toBeLessThan(REPLICA_BYTES)
    const grants = [...grantRecovery(NAME, 'delete', 'lose-data'), '--accept-loss', 'all']
    expectExit(await kdr('recover', 'topic', 'orders', '--to-time', moment, '--cluster', NAME, ...grants), 0)
    await expectAllRecords('orders')
  })

  it('finishes a rebuild on equal fresh disks that its records fill to 85 %', async () => {
    const dirs = (await clients.platform.members(newDeadline())).flatMap(({ volumes }) =>
      volumes.map(({ path: dir }) => dir),
    )
    expectExit(await sandbox.kdr(['lab', 'break', 'lose-everything', '--name', NAME]), 0)
    const size = REPLICA_BYTES / 0.85
    for (const dir of dirs) mountDisk(dir, size)
    const grants = [...grantRecovery(NAME, 'lose-data'), '--accept-loss', 'all']
    expectExit(await kdr('recover', 'complete-loss', '--cluster', NAME, ...grants), 0)
    await expectAllRecords('orders')
    expect(dirs.map((dir) => measureFree(dir) / size < 0.15)).toEqual([true, true, true])
  })
})
