// Brings a simulated cluster to the state in which an earlier release left its recovery from a complete loss.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'vitest'
import { parseInstant, seconds } from '../../src/units.ts'
import { onceAt, openLiveLoss } from '../simulated/live-clients-setup.ts'
import type { SimulationOptions } from '../simulated/simulation.ts'
import { fillStore, readLines, readRecordedWrites } from './samples.suite.ts'

interface RecordedWorld {
  readonly clusterId: string
  /** For each object of the store: how many lines the journal had when it was written. */
  readonly stored: Readonly<Record<string, number>>
  /** The records of clients, each with the number of writes up to it. */
  readonly acknowledged: readonly { readonly writes: number; readonly value: string }[]
}

/**
 * The cluster and the store as the old kdr left them after `count` lines of its journal, and at most `maxWrites` writes.
 * This kdr only builds the brokers.
 */
export const replayCompleteLoss = async (
  folder: string,
  cluster: Partial<SimulationOptions>,
  count: number,
  maxWrites?: number,
) => {
  const world: RecordedWorld = JSON.parse(readFileSync(join(folder, 'world.json'), 'utf8'))
  const loss = await openLiveLoss(cluster)
  loss.simulation.state.clusterId = world.clusterId
  await expect(loss.run({ client: onceAt('plan-fence', () => loss.simulation.kill()) })).rejects.toThrow('killed')
  loss.simulation = loss.simulation.reboot()
  const { state, write, clock } = loss.simulation

  const writes = readRecordedWrites(join(folder, 'writes.ndjson'))
    .filter((each) => each.lines <= count)
    .slice(0, maxWrites)
  for (const { call, args, ids = {} } of writes) {
    await Reflect.apply(write.restore[call], null, args)
    for (const [topic, topicId] of Object.entries(ids)) Object.assign(state.topics.get(topic)!, { id: topicId })
  }
  loss.acknowledged.push(...world.acknowledged.flatMap((each) => (each.writes <= writes.length ? [each.value] : [])))

  fillStore(loss.store, join(folder, 'store'))
  for (const [name, line] of Object.entries(world.stored)) if (line > count) loss.store.objects.delete(name)
  await clock.sleep(
    Math.max(0, parseInstant(JSON.parse(readLines(join(folder, 'journal.ndjson'))[count]!).at) - clock.now()) +
      seconds(1),
  )
  return loss
}
