// A killed run reaches the same end if a kdr with other steps resumes it. It is killed around each effect and at a
// sample of the other lines that record a step; with KDR_KILLS=all, at all of them.

import { describe, expect, it } from 'vitest'
import { readJournal } from '../../../src/engine/journal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import type { Runbook, RunbookPart, Task } from '../../../src/engine/task.ts'
import type { RecoveryOptions } from '../../../src/scenarios/shared/scenario.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { KILLS_ALL } from '../../helpers/repetitions.ts'
import { multiBrokerRunbook, singleBrokerRunbook } from '../../helpers/runbooks.ts'
import { composeRun, listViolations, openSimulation } from '../harness.ts'
import { setVersions } from '../journal-versions.ts'
import type { Simulation } from '../simulation.ts'

/** Lines that change what the next life knows of a step. */
const TOLD: ReadonlySet<string> = new Set(['choice.made', 'step.intent', 'step.acted', 'step.settled', 'step.nothing'])
const PACE = { poll: seconds(2), heartbeat: seconds(15) }

type Change = (step: Task) => readonly RunbookPart[]

const mapped = (parts: readonly RunbookPart[], change: Change): readonly RunbookPart[] =>
  parts.flatMap((part): readonly RunbookPart[] => {
    if (part.kind === 'step') return change(part)
    if (part.kind === 'phase') return [{ ...part, parts: mapped(part.parts, change) }]
    if (part.kind === 'choose')
      return [
        { ...part, branches: part.branches.map((branch) => ({ ...branch, parts: mapped(branch.parts, change) })) },
      ]
    return [
      { ...part, items: (now) => part.items(now).map((item) => ({ ...item, parts: mapped(item.parts, change) })) },
    ]
  })

const withSteps = (change: Change, scenario = singleBrokerRunbook): Runbook<RecoveryOptions> => ({
  ...scenario,
  steps: (options) => mapped(scenario.steps(options), change),
})

/** Journals its decision as a kdr would that did not know this field yet. */
const lacking = (step: Task, field: string): Task => {
  const resolve = async (world: Parameters<Task['resolve']>[0]) => {
    const found = await step.resolve(world)
    if (!('target' in found)) return found
    const target = { ...(found.target as object) }
    const journalled = Object.fromEntries(Object.entries(target).filter(([name]) => name !== field))
    return { target: Object.defineProperty(target, 'toJSON', { value: () => journalled }) }
  }
  return { ...step, resolve }
}

const titled = (step: Task): Task => ({ ...step, title: `Once: ${step.title}` })
const without = (ids: readonly string[], scenario = singleBrokerRunbook) =>
  withSteps((step) => (ids.includes(step.id) ? [] : [titled(step)]), scenario)

const VARIANTS: readonly (readonly [
  name: string,
  first: Runbook<RecoveryOptions>,
  second: Runbook<RecoveryOptions>,
])[] = [
  ['steps were added', without(['classify-failure', 'await-expiry', 'elect-preferred']), singleBrokerRunbook],
  ['steps were removed', singleBrokerRunbook, without(['capture-evidence', 'await-isr', 'elect-preferred'])],
  [
    'a journalled decision has gained a field, with a migration',
    withSteps((step) => [step.id === 'check-status' ? lacking(step, 'restarts') : step]),
    withSteps((step) => [step.id === 'check-status' ? { ...step, migrate: (old) => ({ restarts: 0, ...old }) } : step]),
  ],
  [
    'a repeatable decision has changed its form',
    withSteps((step) => [step.id === 'capture-evidence' ? lacking(step, 'files') : step]),
    singleBrokerRunbook,
  ],
  [
    'steps were added, including steps for each broker',
    without(['await-rejoin', 'await-replicas', 'look-for-hanging'], multiBrokerRunbook),
    multiBrokerRunbook,
  ],
  [
    'steps were removed, including steps for each broker',
    multiBrokerRunbook,
    without(['await-rejoin', 'await-replicas', 'look-for-hanging'], multiBrokerRunbook),
  ],
]

const broken = async ({ id }: Runbook<RecoveryOptions>): Promise<Simulation> => {
  const simulation = openSimulation()
  if (id === 'multi-broker') await simulation.faults.inject('kill-two', {}, NO_ABORT)
  else await simulation.faults.inject('hang-broker', { broker: 2 }, NO_ABORT)
  return simulation
}

const endOf = ({ world }: Simulation) => ({
  isr: world.partitions().map(({ topic, index, isr }) => `${topic.name}-${index} [${[...isr].sort().join()}]`),
  registered: world.registered(),
  kdr: world.effects
    .filter(({ by, what }) => by === 'kdr' && (what === 'start' || what === 'stop'))
    .map(({ what, target }) => `${what} ${target}`),
})

/** Resumes it as its operator would: what it ends with is told, and looked at, before it is resumed once more. */
const goOn = async (simulation: Simulation, scenario: Runbook<RecoveryOptions>) => {
  const { deps } = composeRun(simulation, { pace: PACE, scenario })
  const [run = ''] = simulation.store.list()
  const first = await executeRun(deps, run)
  return first.why.includes('no such step')
    ? { told: true, result: await executeRun(composeRun(simulation, { pace: PACE, scenario }).deps, run) }
    : { told: false, result: first }
}

describe('a run that is killed and resumed by a kdr version with different steps', () => {
  it.each(VARIANTS)(
    'ends in the same state if %s',
    async (_, first, second) => {
      const whole = await broken(first)
      const { run, outcome, why } = await executeRun(composeRun(whole, { pace: PACE, scenario: first }).deps)
      expect(outcome, why).toBe('recovered')
      const lines = readJournal(whole.store.find(run)).lines
      for (const [at, { type }] of lines.entries()) {
        const isSampled = KILLS_ALL || type === 'step.intent' || type === 'step.acted' || at % 5 === 0
        if (!TOLD.has(type) || !isSampled) continue
        const killed = await broken(first)
        killed.crashAfterLine(at + 1)
        await executeRun(composeRun(killed, { pace: PACE, scenario: first }).deps).catch(() => {})
        setVersions(killed, '0.0.1')
        const next = killed.reboot()
        const { told, result } = await goOn(next, second)
        expect(result.outcome, `line ${at + 1} (${type}): ${result.why}`).toBe('recovered')
        expect(endOf(next), `line ${at + 1}`).toEqual(endOf(whole))
        expect(listViolations(next), `line ${at + 1}`).toEqual([])
        if (told)
          expect(
            lines.slice(0, at + 1).some((line) => line.type === 'step.intent' && line.step === 'elect-preferred'),
          ).toBe(true)
      }
    },
    3_600_000,
  )
})
