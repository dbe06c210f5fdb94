// Builds with a safeguard taken out, wherever their steps have it: to see whether the nights would notice.
import { isAct, type Part, type Runbook, type Step } from '../../src/engine/step.ts'
import { mapKnown } from '../../src/model/known.ts'

/** `change` returns no step to take it out. */
const changed =
  (change: (step: Step) => readonly Step[]) =>
  <Options>(scenario: Runbook<Options>): Runbook<Options> => {
    const all = (parts: readonly Part[]): readonly Part[] => parts.flatMap(one)
    const one = (part: Part): readonly Part[] => {
      switch (part.kind) {
        case 'step':
          return change(part)
        case 'phase':
          return [{ ...part, parts: all(part.parts) }]
        case 'choose':
          return [{ ...part, branches: part.branches.map((branch) => ({ ...branch, parts: all(branch.parts) })) }]
        case 'forEach':
          return [{ ...part, items: (now) => part.items(now).map((item) => ({ ...item, parts: all(item.parts) })) }]
      }
    }
    return { ...scenario, steps: (options) => all(scenario.steps(options)) }
  }

export const withoutGuards = (guards: readonly string[]) =>
  changed((step) => [isAct(step) ? { ...step, guards: step.guards.filter(({ name }) => !guards.includes(name)) } : step])

/** Starts a broker whatever its partitions are on the disks. That guard is the last one of a start; all others stay. */
export const withoutDiskComparison = changed((step) => {
  if (step.id === 'elect-whole' || step.id === 'elect-furthest') return []
  return [isAct(step) && (step.id === 'start-broker' || step.id === 'start-member') ? { ...step, guards: step.guards.slice(0, -1) } : step]
})

/** Says 0 wherever it has a figure, as if the ISRs proved that. */
export const withoutSubtraction = changed((step) => {
  const { loss } = step
  return [loss === undefined ? step : { ...step, loss: (now, target) => mapKnown(loss(now, target), () => 0) }]
})
