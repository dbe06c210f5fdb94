// Runbooks with one safeguard removed from all their steps, to check that the chaos tests would notice.
import { isWriteTask, type Runbook, type RunbookPart, type Task } from '../../src/engine/task.ts'

/** `change` removes a step by returning an empty list. */
const mutateSteps =
  (change: (step: Task) => readonly Task[]) =>
  <Options>(scenario: Runbook<Options>): Runbook<Options> => {
    const mutateParts = (parts: readonly RunbookPart[]): readonly RunbookPart[] => parts.flatMap(mutatePart)
    const mutatePart = (part: RunbookPart): readonly RunbookPart[] => {
      switch (part.kind) {
        case 'step':
          return change(part)
        case 'phase':
          return [{ ...part, parts: mutateParts(part.parts) }]
        case 'choose':
          return [
            { ...part, branches: part.branches.map((branch) => ({ ...branch, parts: mutateParts(branch.parts) })) },
          ]
        case 'forEach':
          return [
            { ...part, items: (now) => part.items(now).map((item) => ({ ...item, parts: mutateParts(item.parts) })) },
          ]
      }
    }
    return { ...scenario, steps: (options) => mutateParts(scenario.steps(options)) }
  }

export const withoutGuards = (guards: readonly string[]) =>
  mutateSteps((step) => [
    isWriteTask(step) ? { ...step, guards: step.guards.filter(({ name }) => !guards.includes(name)) } : step,
  ])

/**
 * Starts a broker without comparing the replicas on the disks. That guard is the last one of a start; all others stay.
 */
export const withoutDiskComparison = mutateSteps((step) => {
  if (['elect-whole', 'elect-furthest', 'elect-longer', 'copy-replicas', 'copy-longer-replicas'].includes(step.id))
    return []
  return [
    isWriteTask(step) && (step.id === 'start-broker' || step.id === 'start-member')
      ? { ...step, guards: step.guards.slice(0, -1) }
      : step,
  ]
})

/** Reports a loss of 0 wherever a step counts one, as if the ISRs proved that. */
export const withoutLossCounting = mutateSteps((step) => {
  const loss: typeof step.loss = (now, target) => {
    const counted = step.loss?.(now, target)
    return counted && { ...counted, partitions: {}, doubts: [] }
  }
  return [step.loss === undefined ? step : { ...step, loss }]
})
