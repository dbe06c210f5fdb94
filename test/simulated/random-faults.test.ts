// The episodes of test/long/random-faults.test.ts in the simulation: the same seeds, clients, operator and judge.
import { expect, it } from 'vitest'
import { unique } from '../../src/collections.ts'
import { playEpisode } from '../chaos/episode.ts'
import { drawPlan } from '../chaos/plan.ts'
import { openSimulatedCluster } from '../chaos/simulated-cluster.ts'
import { findEffectsWithoutIntent, openSimulation } from './harness.ts'

/** Each of these has found a fault in kdr. */
const KEPT_SEEDS = [98, 115, 136, 165, 199, 370, 479, 486, 600, 723, 825, 1432, 1845]
const SEEDS =
  process.env['KDR_SEED']?.split(',').map(Number) ??
  unique([...Array.from({ length: Number(process.env['KDR_SEEDS'] ?? 40) }, (_, at) => at + 1), ...KEPT_SEEDS])

/** Returns the summary of an episode that has passed the judge. */
const play = async (seed: number, plan: string): Promise<string> => {
  const simulation = openSimulation({ seed, mode: seed % 2 === 1 ? 'kraft' : 'zookeeper', partitions: 1 })
  const transcript: string[] = []
  const { problems, summary } = await playEpisode(openSimulatedCluster(simulation), seed, plan, (line) =>
    transcript.push(line),
  )
  expect(
    [...problems, ...simulation.world.harms, ...findEffectsWithoutIntent(simulation)],
    transcript.join('\n'),
  ).toEqual([])
  return summary
}

it.each(SEEDS.map((seed) => [seed, process.env['KDR_PLAN'] ?? drawPlan(seed)] as const))(
  'seed %i: %s',
  async (seed, plan) => {
    await play(seed, plan)
  },
)

// The judge allows `none` here: only other partitions show that a disk is an older copy.
it.each([
  [2, 'rollback:b3 wipe:b1', /stated unknown; lost [1-9]/],
  [39, 'rollback:b1 wait:11 rollback:b3 wait:11', /stated unknown; lost [1-9]/],
  [182, 'reassign rollback:b3 wait:11 rollback:b1 wait:1', /stated unknown; lost [1-9]/],
  [2, 'kill:b3 wipe:b1', /stated none; lost 0/],
  [39, 'kill:b1 wait:11 kill:b3 wait:11', /stated none; lost 0/],
])('takes no older disk as the witness of a partition: seed %i, %s', async (seed, plan, stated) => {
  expect(await play(seed, plan)).toMatch(stated)
})
