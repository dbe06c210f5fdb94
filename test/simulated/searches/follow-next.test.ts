// From any state, following `Next:` ends healthy or at a named repair by hand, within four commands, and passes the
// judge of test/chaos. The states are those after every fault of the simulation: alone, in pairs, and with the second
// one in the middle of a run.
// Half of the cases are played at a terminal. Faults that need a person are repaired as kdr advises, and no refusal may
// outlive that repair.
// Of the pairs, a test run plays every 80th. KDR_PAIRS=all plays all of them.
import { describe, expect, it } from 'vitest'
import type { RunEvent } from '../../../src/engine/events.ts'
import { KdrError } from '../../../src/errors.ts'
import { type Fault, getFaultRecipe } from '../../../src/ports/faults.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { getDisasters } from '../disasters.ts'
import { type FollowedAdvice, followNext, openWithRecords } from '../follow-next.ts'
import { breakNode, type RepairableFault, repairAsAdvised } from '../hand-repairs.ts'
import { findEffectsWithoutIntent, openSimulation } from '../harness.ts'
import type { Simulation, SimulationOptions } from '../simulation.ts'

const PAIRS = process.env['KDR_PAIRS'] ?? '80'
const EVERY_NTH = PAIRS === 'all' ? 1 : Number(PAIRS)

const CLUSTERS: Readonly<Record<string, Partial<SimulationOptions>>> = {
  ZooKeeper: { mode: 'zookeeper' },
  KRaft: { mode: 'kraft' },
}
const SINGLE_FAULT_CLUSTERS: typeof CLUSTERS = {
  ...CLUSTERS,
  'combined nodes': { mode: 'kraft', combined: 3 },
  StatefulSets: { mode: 'zookeeper', set: true },
}

/** No diagnosis finds a deleted topic or a reset group. */
const listFaults = (options: Partial<SimulationOptions>): readonly Fault[] =>
  openSimulation({ registries: 2, ...options }).faults.supported.filter(
    (fault) => getFaultRecipe(fault).hits !== 'data',
  )

/** false: this cluster cannot have the fault now. */
const inject = (simulation: Simulation, fault: Fault, broker?: number): Promise<boolean> =>
  simulation.faults.inject(fault, broker === undefined ? {} : { broker }, NO_ABORT).then(
    () => true,
    (error: unknown) => {
      if (error instanceof KdrError) return false
      throw error
    },
  )

const describeProblems = (name: string, simulation: Simulation, { problems, story }: FollowedAdvice) => {
  const all = [...problems, ...findEffectsWithoutIntent(simulation)]
  return all.length === 0 ? [] : [[`${name}: ${all.join('; ')}`, ...story].join('\n    ')]
}

/** Moments of a run, by the event that begins them. */
const MOMENTS: readonly ((event: RunEvent) => boolean)[] = [
  ({ type }) => type === 'step.acted',
  (event) => event.type === 'step.started' && event.step === 'verify-recovery',
  (event) => event.type === 'step.started' && event.step === 'canary',
]

describe.each(Object.entries(SINGLE_FAULT_CLUSTERS))(
  'running the commands that kdr advises after "Next:" on %s',
  (name, options) => {
    it('leads to a healthy cluster or to a manual repair after every single fault', async () => {
      const found: string[] = []
      const ends = new Set<string>()
      for (const [at, fault] of listFaults(options).entries()) {
        const simulation = await openWithRecords(options)
        if (!(await inject(simulation, fault))) continue
        const isAtTerminal = (at + Object.keys(SINGLE_FAULT_CLUSTERS).indexOf(name)) % 2 === 0
        const followed = await followNext(simulation, { isAtTerminal })
        ends.add(followed.end)
        found.push(...describeProblems(fault, simulation, followed))
      }
      expect(found.join('\n')).toBe('')
      expect([...ends].sort()).toEqual(['by hand', 'healthy'])
    })
  },
)

/** The faults of the first brokers. A test run plays each case on one cluster, in turn, and only at a terminal. */
const REPAIRABLE_CASES: readonly (readonly (RepairableFault | 'kill')[])[] = [
  ['read-only-mount', 'read-only-mount'],
  ['kill', 'read-only-mount', 'kill'],
  ['kill', 'kill', 'read-only-mount'],
  ['bad-keystore', 'read-only-mount'],
  ['disk-full', 'read-only-mount'],
  ['read-only', 'bad-keystore'],
]
const REPAIRABLE_CLUSTERS = ['ZooKeeper', 'KRaft', 'combined nodes']

it.each(
  REPAIRABLE_CASES.flatMap((faults, row) =>
    REPAIRABLE_CLUSTERS.filter((_, column) => EVERY_NTH === 1 || row % REPAIRABLE_CLUSTERS.length === column).flatMap(
      (cluster) =>
        (EVERY_NTH === 1 ? [true, false] : [true]).map((isAtTerminal) => ({ faults, cluster, isAtTerminal })),
    ),
  ),
)(
  'heals $faults on $cluster once the named repairs are made (at a terminal: $isAtTerminal)',
  async ({ faults, cluster, isAtTerminal }) => {
    const simulation = await openWithRecords({ ...SINGLE_FAULT_CLUSTERS[cluster], registries: 0 })
    for (const [at, fault] of faults.entries())
      if (fault === 'kill') getDisasters(simulation).cutPower([`kafka${at + 1}`])
      else breakNode(simulation, `kafka${at + 1}`, fault)
    const repair = (advice: string, reason: string) => repairAsAdvised(simulation, advice, reason)
    const followed = await followNext(simulation, { isAtTerminal, repair })
    const story = followed.story.join('\n')
    expect(describeProblems(cluster, simulation, followed).join('\n')).toBe('')
    expect(followed.end, story).toBe('healthy')
    expect(story).toContain('repaired')
    // The command that follows the last repair must be enough.
    expect(story.slice(story.lastIndexOf('repaired'))).not.toMatch(/: (refused|stopped|failed|unknown),/)
  },
)

const followWithSecondFault = async (simulation: Simulation, second: Fault, moment: number, isAtTerminal = false) => {
  let injected: Promise<boolean> | undefined
  const meanwhile = (event: RunEvent) => {
    if (MOMENTS[moment]?.(event)) injected ??= inject(simulation, second, 2)
  }
  const followed = await followNext(simulation, { meanwhile, isAtTerminal })
  return {
    isInjected: await injected,
    problems: describeProblems(`${second} at moment ${moment}`, simulation, followed),
  }
}

it.each([
  ['zookeeper', 'damage-broker-files', 'lose-zookeeper', 0],
  ['zookeeper', 'leave-throttle', 'stall-controller', 0],
  ['zookeeper', 'damage-leader-copy', 'hang-broker', 0],
  ['kraft', 'damage-leader-copy', 'fill-disk', 0],
  ['kraft', 'isr-apart', 'exhaust-files', 0],
  ['kraft', 'stop-registry', 'stop-controllers', 0],
  ['kraft', 'stop-registry', 'hang-registry', 1],
  ['kraft', 'stop-registry', 'hang-registry', 2],
  ['kraft', 'stop-registry', 'kill-registry-reader', 1],
  ['kraft', 'stop-registry', 'kill-registry-reader', 2],
  ['kraft', 'kill-controller', 'stop-controllers', 1],
  ['kraft', 'kill-controller', 'reformat-controllers', 1],
] as const)(
  'leads to a healthy cluster or to a manual repair on a %s cluster if the recovery from the fault %s is interrupted by the second fault %s',
  async (mode, first, second, moment) => {
    const simulation = await openWithRecords({ mode })
    await inject(simulation, first)
    expect(await followWithSecondFault(simulation, second, moment)).toEqual({ isInjected: true, problems: [] })
  },
)

describe.each(Object.entries(CLUSTERS))(
  'running the commands that kdr advises after "Next:", after two faults on %s',
  (_, options) => {
    const faults = listFaults(options)

    const isDrawn = (row: number, column: number, shift: number) => (row * 7 + column + shift) % EVERY_NTH === 0
    const hasPair = (row: number) => faults.some((_, column) => isDrawn(row, column, 0) || isDrawn(row, column, 11))

    it.each(faults.map((fault, at) => [fault, at] as const).filter(([, row]) => hasPair(row)))(
      'leads to a healthy cluster or to a manual repair after %s and a second fault',
      async (first, row) => {
        const found: string[] = []
        for (const [column, second] of faults.entries()) {
          const isAtTerminal = row % 2 === 0
          const before = isDrawn(row, column, 0) ? await openWithRecords(options) : null
          if (before !== null && (await inject(before, first))) {
            await before.clock.sleep(seconds(15))
            if (await inject(before, second))
              found.push(...describeProblems(`then ${second}`, before, await followNext(before, { isAtTerminal })))
          }
          const during = isDrawn(row, column, 11) ? await openWithRecords(options) : null
          if (during === null || !(await inject(during, first))) continue
          const moment = (row + column) % MOMENTS.length
          found.push(...(await followWithSecondFault(during, second, moment, !isAtTerminal)).problems)
        }
        expect(found.join('\n')).toBe('')
      },
    )
  },
)
