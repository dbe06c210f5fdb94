// A broker that dies within a minute of a deletion forgets it, if no other replica knows it (UnifiedLog: the log start
// offset is saved once a minute). The empty records that moved a partition to its offset are then back, and must not
// count as restored ones.
import { describe, expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { openSimulation } from '../harness.ts'
import {
  backUpSimulation,
  composeRestore,
  dumpAllPartitions,
  dumpPartition,
  openSourceCluster,
  produceSampleRecords,
} from '../restore-setup.ts'
import type { Simulation } from '../simulation.ts'

/** As `openSourceCluster`, and empty-0 goes on at 15, with no record. */
const emptied = async (): Promise<Simulation> => {
  const simulation = await openSourceCluster()
  await produceSampleRecords(simulation, 'empty', 0, 0, 15, 5)
  await simulation.write.restore.deleteRecords([{ topic: 'empty', partition: 0, before: 15n }], NO_ABORT)
  return simulation
}

const ends = (simulation: Simulation) =>
  Promise.all(
    ['orders', 'empty'].map((topic) =>
      simulation.ports.kafka.offsets({ kind: 'high-watermark' }, [{ topic, partition: 0 }], NO_ABORT),
    ),
  )

/** Every broker is killed and comes back. */
const die = async (simulation: Simulation): Promise<void> => {
  for (const broker of [1, 2, 3]) await simulation.faults.inject('kill-broker', { broker }, NO_ABORT)
  do await simulation.clock.sleep(5000, NO_ABORT)
  while ((await ends(simulation)).flat().some(({ offset }) => !offset.known))
}

const once = { replicationFactor: 1 }

describe('a restore that preserves offsets with temporary filler records, when a broker crash undoes their deletion', () => {
  it('deletes the filler records again when it is run a second time, and loads no record again', async () => {
    const store = createMemoryStore()
    const first = await emptied()
    const wanted = await dumpAllPartitions(first)
    const name = await backUpSimulation(first, store)
    const second = openSimulation({ topics: [], restartPolicy: 'always' })
    expect((await executeRun(composeRestore(second, store, { ...once, name }).deps)).exit).toBe('ok')
    expect(await dumpAllPartitions(second)).toEqual(wanted)
    await die(second)
    expect((await dumpPartition(second, 'orders', 1))[0]).toBe('0 to 120')
    expect((await dumpPartition(second, 'empty', 0))[0]).toBe('0 to 15')
    const { deps, events } = composeRestore(second, store, { ...once, name })
    expect((await executeRun(deps)).why).toBe('recovered and verified')
    expect(await dumpAllPartitions(second)).toEqual(wanted)
    expect(events.flatMap((event) => (event.type === 'step.intent' ? [event.step] : []))).not.toContain('load-data')
  })

  it('is not reported as verified if the crash happens during the restore, and deletes the filler records on resume', async () => {
    const store = createMemoryStore()
    const first = await emptied()
    const wanted = await dumpAllPartitions(first)
    const name = await backUpSimulation(first, store)
    const second = openSimulation({ topics: [], restartPolicy: 'always' })
    const { deps } = composeRestore(second, store, { ...once, name })
    const { restore } = deps.write
    const commitOffsets: typeof restore.commitOffsets = async (...args) => {
      await restore.commitOffsets(...args)
      await die(second)
    }
    const ended = await executeRun({ ...deps, write: { ...deps.write, restore: { ...restore, commitOffsets } } })
    expect(ended).toMatchObject({
      exit: expect.not.stringMatching(/^ok$/),
      why: expect.stringContaining('begins with empty records again'),
    })
    expect((await dumpPartition(second, 'orders', 1))[0]).toBe('0 to 120')
    const [id = ''] = second.store.list()
    expect((await executeRun({ ...composeRestore(second, store, { ...once, name }).deps, takeOver: id }, id)).why).toBe(
      'recovered and verified',
    )
    expect(await dumpAllPartitions(second)).toEqual(wanted)
  })

  it("does not mistake real records below the backup's first offset for filler records, and refuses that partition", async () => {
    const store = createMemoryStore()
    const first = await emptied()
    const name = await backUpSimulation(first, store)
    // The same records, but what lies before them was never deleted here.
    const second = openSimulation({ topics: [{ name: 'orders', partitions: 3, configs: {} }], restartPolicy: 'always' })
    for (const partition of [0, 1, 2])
      await produceSampleRecords(second, 'orders', partition, 0, 100 + partition * 20, 10)
    const refused = await executeRun(composeRestore(second, store, { ...once, name, topics: ['orders'] }).deps)
    expect(refused).toMatchObject({
      exit: 'refused',
      why: expect.stringContaining('its records from offset 0 to 40 do not come from this backup'),
    })
    expect((await dumpPartition(second, 'orders', 1))[0]).toBe('0 to 120')
  })
})
