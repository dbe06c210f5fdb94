// The episodes of test/long/random-faults.test.ts in the simulation: the same seeds, clients, operator and judge.

import { expect, it } from 'vitest'
import { playEpisode } from '../../chaos/episode.ts'
import { chooseEpisodes, drawPlan, type SeededPlan } from '../../chaos/plan.ts'
import { openSimulatedCluster } from '../../chaos/simulated-cluster.ts'
import { countSeeds } from '../../helpers/repetitions.ts'
import { findEffectsWithoutIntent, openSimulation } from '../harness.ts'

/** Each of these has found a fault in kdr. */
const KEPT_EPISODES: readonly SeededPlan[] = [
  [98, 'blackout:all wait:1 rollback:q3 wait:1 @8:kill:q1'],
  [115, 'reassign kill:b1 wait:11 hang:b2 wait:11 wipe:b3 wait:1'],
  [136, 'wipe:b1 wait:11 wipe:b2 wait:11'],
  [165, 'reassign rollback:b3 wait:1 @5:kill:b3'],
  [199, 'kill:b2 wait:1 @8:hang:b2'],
  [370, 'readonly:b2 wait:1 wipe:b3 wait:11 @5:kill:b1'],
  [479, 'readonly:b3 wait:1 @0:kill:q2'],
  [486, 'reassign powercut:all wait:1 wipe:b2 wait:11 @0:start'],
  [505, 'readonly:b1 wait:11 wipe:b2 wait:1 @5:killkdr'],
  [600, 'reassign blackout:all wait:1 rollback:b2 wait:11 kill:b3 wait:1'],
  [723, 'reassign wipe:q3 wait:1 @5:killkdr'],
  [761, 'transact reassign kill:b3 wait:1 isolate:b2 wait:11 readonly:b1 wait:11 @diagnosed:restart:b3'],
  [788, 'powercut:b1 wait:1 rollback:b3 wait:11'],
  [825, 'hang:q2 wait:1 wipe:q3 wait:1 @5:kill:b2'],
  [1432, 'reassign readonly:b1 wait:11 readonly:b3 wait:1 @6:killkdr'],
  [1845, 'kill:q1,q2 wait:11 wipe:q3 wait:11 @4:killkdr'],
  [100, 'reassign kill:b2 wait:1 isolate:b3 wait:11 @2:killkdr'],
  [208, 'unclean:b2 transact hang:b1 wait:11 hang:b3 wait:11 rollback:b2 wait:11'],
  [734, 'unclean:b3 kill:q1 wait:11 hang:b2 wait:11 blackout:all wait:1'],
  [12, 'recopy:b2,b1 wipe:b1 wait:11'],
  [23, 'raise:b2,b1 wipe:b1 wait:11'],
  [52, 'save recopy:b2,b3 save wipe:b3 wait:11 @4:killkdr'],
  [1429, 'transact stop:b3 wait:1 rollback:b2 wait:11 minisr:cluster @1:kill:q2'],
  [204, 'blackout:b1 wait:11 save rollback:b3 wait:11 save wipe:b2 wait:11'],
  [23, 'raise:b2,b1 wipe:b1 wait:1'],
  [1702, 'isolate:b3 wait:11 wipe:b2 wait:1 minisr:topics'],
]
const DRAWN_EPISODES = Array.from({ length: countSeeds(28) }, (_, at): SeededPlan => [at + 1, drawPlan(at + 1)])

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

it.each(chooseEpisodes([...DRAWN_EPISODES, ...KEPT_EPISODES]))(
  'diagnoses and recovers the cluster correctly with the random seed %i and the faults %s',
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
])('reports "no loss" only if no disk was rolled back to an older copy: seed %i, %s', async (seed, plan, stated) => {
  expect(await play(seed, plan)).toMatch(stated)
})
