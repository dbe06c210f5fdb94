// Real nodes get an old copy of their disks back. kdr sets it aside, and Kafka starts beside it with the backup's records.
import { cpSync, existsSync, readdirSync } from 'node:fs'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { isOldDiskFolder } from '../../src/model/disks.ts'
import { minutes } from '../../src/units.ts'
import { startProcessLab, stopProcessLab } from '../real/harness.ts'
import { expectExit, grantRecovery } from '../real/kdr-run.ts'
import { newDeadline } from '../real/waiting.ts'

const ORDERS = { topic: 'orders', partition: 0 }

it.each(['3.5', '4'] as const)(
  "a recovery moves the data on the brokers' disks aside and restores the backup if the disks come from a snapshot that is older than the backup, on Kafka %s",
  { timeout: minutes(30) },
  async (version) => {
    const lab = await startProcessLab('old-disks', version)
    onTestFinished(() => stopProcessLab(lab))
    const { name, sandbox, clients } = lab
    const flags = ['--cluster', name, '--store', path.join(sandbox.home, 'store'), '--timeout', '1m']
    const write = (length: number) =>
      clients.kafka.append(
        ORDERS,
        Array.from({ length }, () => ({ key: null, value: Buffer.from('order') })),
        newDeadline(),
      )
    await clients.kafka.createTopics(
      [{ name: 'orders', partitions: 1, replicationFactor: 3, configs: {} }],
      newDeadline(),
    )
    await write(300)
    const disks = (await clients.platform.members(newDeadline()))
      .flatMap(({ volumes }) => volumes)
      .map(({ path: dir }, at) => ({ dir, copy: path.join(sandbox.home, `snapshot-${at}`) }))
    // Indexes are large and sparse, and a temporary file may be gone before it is copied.
    for (const { dir, copy } of disks)
      cpSync(dir, copy, { recursive: true, filter: (file) => !/(index|\.tmp)$/.test(file) })
    await write(600)
    expectExit(await sandbox.kdr(['backup', 'create', ...flags]), 0)
    expectExit(await sandbox.kdr(['lab', 'break', 'lose-everything', '--name', name]), 0)
    for (const { dir, copy } of disks) cpSync(copy, dir, { recursive: true })

    const grants = [...grantRecovery(name, 'lose-data'), '--accept-loss', 'all']
    expectExit(await sandbox.kdr(['recover', 'complete-loss', ...flags, ...grants]), 0)
    expect(await clients.kafka.offsets({ kind: 'high-watermark' }, [ORDERS], newDeadline())).toMatchObject([
      { offset: { value: 900n } },
    ])
    const kept = disks.flatMap(({ dir }) =>
      readdirSync(dir)
        .filter(isOldDiskFolder)
        .map((folder) => path.join(dir, folder)),
    )
    expect(kept.filter((folder) => existsSync(path.join(folder, 'kept-1', 'orders-0')))).toHaveLength(3)
  },
)
