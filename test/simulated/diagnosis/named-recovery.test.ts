// A diagnosis never names a recovery that refuses as not applicable. The states are those after every fault of the
// simulation, also as a platform shows them that has lost sight of a failed node.
import { describe, expect, it } from 'vitest'
import type { RunbookPart, Task } from '../../../src/engine/task.ts'
import { KdrError } from '../../../src/errors.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { mapKnown } from '../../../src/model/known.ts'
import { isNodeDown } from '../../../src/model/node.ts'
import { DIAGNOSIS_ASPECTS, type Survey } from '../../../src/model/survey.ts'
import { type Fault, getFaultRecipe } from '../../../src/ports/faults.ts'
import type { ReadWorld } from '../../../src/ports/world.ts'
import { SCENARIOS } from '../../../src/scenarios/index.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { loadRunbook } from '../../../src/scenarios/shared/scenario.ts'
import { seconds } from '../../../src/units.ts'
import { valueOr } from '../../helpers/facts.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { asKnown, changeNode, UNKNOWN_VALUE } from '../../helpers/survey.ts'
import { composeRun, openSimulation } from '../harness.ts'
import type { Simulation, SimulationOptions } from '../simulation.ts'

const COMBINED = { mode: 'kraft', combined: 3 } as const
const CLUSTERS: readonly Partial<SimulationOptions>[] = [{ mode: 'zookeeper' }, { mode: 'kraft' }, COMBINED]
const DECIDING_STEPS = ['check-status', 'check-outage', 'check-quorum', 'check-loss', 'find-stuck', 'check-registry']

const withoutNode = (now: Survey, name: string): Survey => ({
  ...now,
  members: mapKnown(now.members, (all) => all.filter((node) => node.name !== name)),
  brokers: mapKnown(now.brokers, (all) =>
    all.map((broker) => (valueOr(broker.member, '') === name ? { ...broker, member: UNKNOWN_VALUE } : broker)),
  ),
})

/** How a platform may show a node that is down. */
const VIEWS = {
  'as it is': (now) => now,
  'pending without an id': (now, name) => changeNode(now, name, { id: UNKNOWN_VALUE, state: asKnown('pending') }),
  'on a dead machine': (now, name) => changeNode(now, name, { state: UNKNOWN_VALUE, uid: UNKNOWN_VALUE }),
  'started again and again': (now, name) =>
    changeNode(now, name, { state: asKnown('running'), startedAt: asKnown(now.takenAt), restarts: asKnown(5) }),
  removed: withoutNode,
} satisfies Record<string, (now: Survey, name: string) => Survey>

/** null: this cluster cannot have the fault. */
const surveyAfter = async (options: Partial<SimulationOptions>, fault: Fault) => {
  const simulation = openSimulation({ registries: 2, partitions: 3, ...options })
  try {
    await simulation.faults.inject(fault, {}, NO_ABORT)
  } catch (error) {
    if (error instanceof KdrError) return null
    throw error
  }
  await simulation.clock.sleep(seconds(40))
  const now = await composeRun(simulation).deps.observe([...DIAGNOSIS_ASPECTS, 'volumes'], null, NO_ABORT)
  return { simulation, now, failed: valueOr(now.members, []).find(isNodeDown)?.name ?? '' }
}

const listSteps = (part: RunbookPart): readonly Task[] => {
  if ('resolve' in part) return [part]
  return part.kind === 'phase' ? part.parts.flatMap(listSteps) : []
}

/** What the real step of the command answers on this survey. */
const resolveFirstStep = async (simulation: Simulation, now: Survey, [, id, flag, value]: readonly string[]) => {
  const scenario = SCENARIOS.find((each) => each.id === id) ?? expect.unreachable(id)
  const { options } = composeRun(simulation, flag === '--broker' ? { broker: Number(value) } : {}).deps
  const steps = (await loadRunbook(scenario)).steps(options).flatMap(listSteps)
  const step = steps.find((each) => DECIDING_STEPS.includes(each.id)) ?? expect.unreachable(id)
  const world = { ...simulation.ports, survey: async () => now, diagnose: diagnoseCluster, reportProgress: () => {} }
  return step.resolve(world as unknown as ReadWorld)
}

it("advises only a recovery whose first step would not refuse the cluster's current state", async () => {
  const [refusals, named] = [[] as string[], new Set<string>()]
  for (const options of CLUSTERS)
    for (const fault of openSimulation({ registries: 2, ...options }).faults.supported) {
      const state = getFaultRecipe(fault).hits === 'data' ? null : await surveyAfter(options, fault)
      if (state === null) continue
      for (const [view, show] of Object.entries(VIEWS)) {
        const now = show(state.now, state.failed)
        const { next } = diagnoseCluster(now)
        if (next[1] === undefined) continue
        named.add(next[1])
        const answer = await resolveFirstStep(state.simulation, now, next)
        if ('blocked' in answer)
          refusals.push(`${JSON.stringify(options)}, ${fault}, ${view}: ${next[1]}: ${spellCommands(answer.blocked)}`)
      }
    }
  expect(refusals).toEqual([])
  expect([...named].sort()).toEqual(SCENARIOS.map(({ id }) => id).sort())
})

describe('a combined node that is down', () => {
  const { removed, ...present } = VIEWS
  const kill = async () => (await surveyAfter(COMBINED, 'kill-broker')) ?? expect.unreachable()

  it.each(Object.entries(present))(
    'gets the advice to recover a single broker when the platform shows it %s',
    async (_, show) => {
      const { now, failed } = await kill()
      expect(diagnoseCluster(show(now, failed)).next.slice(0, 2)).toEqual(['recover', 'single-broker'])
    },
  )

  it('is not reported as serving after its container was removed', async () => {
    const { simulation, now, failed } = await kill()
    expect(diagnoseCluster(removed(now, failed))).toMatchObject({ verdict: 'single-broker', next: [] })
    expect(await resolveFirstStep(simulation, removed(now, failed), ['recover', 'zookeeper'])).toMatchObject({
      blocked: expect.stringContaining('no node runs voter'),
    })
  })
})
