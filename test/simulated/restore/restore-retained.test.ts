// Records that Kafka deleted after the full backup: they stay out, or come back with --restore-purged.
// And records that --to-time cannot reach after a merge.
import { expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import { minutes, seconds } from '../../../src/units.ts'
import { makeFakePartition } from '../../helpers/fake-cluster.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { ProtectProcess } from '../../helpers/protect-process.ts'
import { appendBatch } from '../../helpers/protected-store.ts'
import { openSimulation } from '../harness.ts'
import {
  backUpSimulation,
  composeRestore,
  dumpPartition,
  openSourceCluster,
  produceSampleRecords,
} from '../restore-setup.ts'

it.each([
  [{ retainedOnly: false }, '0 to 110', 55n],
  [{}, '25 to 110', 55n],
  [{ offsets: 'mapped' }, '0 to 85', 30n],
] as const)(
  'a restore counts the backed-up records that Kafka has since deleted, and with the options %o restores the offsets %s',
  async (options, range, position) => {
    const [store, source, target] = [createMemoryStore(), await openSourceCluster(), openSimulation({ topics: [] })]
    await backUpSimulation(source, store)
    // In the middle of a batch.
    await source.write.restore.deleteRecords([{ topic: 'orders', partition: 0, before: 25n }], NO_ABORT)
    await produceSampleRecords(source, 'orders', 0, 100, 10, 10)
    const name = await backUpSimulation(source, store, 'incremental')
    const { deps, events } = composeRestore(target, store, { name, ...options })
    expect((await executeRun(deps)).exit).toBe('ok')
    expect(JSON.stringify(events)).toMatch(/Kafka had already deleted 25 records \(.*?\) of orders/)
    const [restored, kept] = [await dumpPartition(target, 'orders', 0), await dumpPartition(source, 'orders', 0)]
    const listLastContents = (lines: readonly string[]) => lines.slice(-85).map((line) => line.replace(/^\d+/, ''))
    expect([restored[0], listLastContents(restored)]).toEqual([range, listLastContents(kept)])
    const [group] = await target.ports.backup.groupOffsets(['billing'], NO_ABORT)
    expect(group?.offsets[0]?.offset).toBe(position)
  },
)

it('reports a restore as incomplete if merging backups has removed the restore point that --to-time needs', async () => {
  const [kdr, compacted] = [new ProtectProcess({ keepDays: 1 }), makeFakePartition()]
  kdr.cluster.topic('orders', compacted)
  for (let round = 0; round < 4; round += 1) {
    appendBatch(compacted, 10, 1, kdr.now + seconds(10))
    await kdr.round()
  }
  const toTime = kdr.now - seconds(5)
  kdr.now += minutes(5)
  await kdr.tidy()
  const { name } = (await kdr.restoreLatest()).backup
  const result = await executeRun(composeRestore(openSimulation({ topics: [] }), kdr.store, { name, toTime }).deps)
  expect(result).toMatchObject({ exit: 'backupIncomplete', verdict: { shortfalls: [{ records: 20 }] } })
})
