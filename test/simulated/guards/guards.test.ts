// The nights are known to look: a build with one guard taken out does harm in the corner of the night that this guard
// is for, and the whole build does none there.
import { describe, expect, it } from 'vitest'
import { type ChaosCase, drawChaosCase, runChaosCase } from '../chaos.ts'
import { withoutGuards } from '../mutants.ts'

const SEEDS = 12
const QUIET = { advised: false, meanwhile: null, crash: null, acceptsLoss: false } as const

/**
 * Every disk except the last lacks records, and every broker's file, which kdr cannot read, switches unclean election
 * on.
 */
const STALE = {
  mode: 'zookeeper',
  faults: { unseenFiles: true, files: { 'unclean.leader.election.enable': 'true' } },
  topics: [
    {
      name: 'loose',
      partitions: 3,
      assignments: [
        [1, 2],
        [2, 3],
        [3, 1],
      ],
      configs: { 'min.insync.replicas': '1' },
    },
  ],
} as const

const CORNERS: Readonly<Record<string, Partial<ChaosCase>>> = {
  // A broker that serves is to be restarted while another one is down.
  G1: { ...QUIET, shape: 'tidy', incidents: ['stop'], scenario: 'single-broker', broker: 1 },
  // The last replica in sync has lost its disk; the others, which are behind, are up.
  G2: { ...QUIET, shape: 'tidy', incidents: ['last in sync wiped'], scenario: 'single-broker', broker: null },
  // A broker that is a controller, too, is to be restarted while another controller is cut off.
  G5: {
    ...QUIET,
    shape: 'combined',
    incidents: ['cut off'],
    options: { mode: 'kraft', topics: [{ name: 'orders', partitions: 3, configs: { 'min.insync.replicas': '2' } }] },
    scenario: 'single-broker',
  },
  UNCLEAN: {
    ...QUIET,
    shape: 'tidy',
    incidents: ['last in sync', 'last in sync', 'ails'],
    options: STALE,
    scenario: 'multi-broker',
    broker: null,
  },
  // While kdr waits for an answer, the ensemble loses its data and comes back as another cluster's.
  CLUSTER: {
    ...QUIET,
    shape: 'tidy',
    incidents: ['quorum'],
    options: { mode: 'zookeeper' },
    scenario: 'zookeeper',
    meanwhile: 'emptied',
  },
}

/** An ensemble that knows of no cluster is refused by G2, too: only without both is anything lost. */
const TOGETHER: Readonly<Record<string, readonly string[]>> = { CLUSTER: ['CLUSTER', 'G2'] }

const harmIn = async (corner: Partial<ChaosCase>, without: readonly string[]): Promise<readonly string[]> => {
  for (let seed = 1; seed <= SEEDS; seed += 1) {
    const { problems } = await runChaosCase(drawChaosCase(seed, corner), withoutGuards(without))
    if (problems.length > 0) return problems
  }
  return []
}

describe.each(Object.entries(CORNERS))('the safety check %s', (guard, corner) => {
  it('prevents harm in the situation that it was written for', async () => {
    expect(await harmIn(corner, [])).toEqual([])
  })

  it('is needed, because the same situation causes harm without it', async () => {
    expect(await harmIn(corner, TOGETHER[guard] ?? [guard])).not.toEqual([])
  })
})
