// The table of the runs that can be resumed. A start and a resume differ only in where their plan comes from, and
// are prepared by the same function. The large preparations are loaded only when they are needed.
import { pick } from '../collections.ts'
import type { RunResult } from '../engine/interaction.ts'
import { prepareKeepVolumes } from './keep-volumes.ts'
import type { OperationPorts } from './ports.ts'
import type { RunPlan } from './requests.ts'
import { type PreparedRun, performRun, type RunBasis, type RunScope } from './run.ts'

type ResumablePlan = Exclude<RunPlan, { kind: 'verification' }>
type Preparation<Plan> = (scope: RunScope, plan: Plan) => Promise<unknown>

const PREPARATIONS: { [Kind in ResumablePlan['kind']]: () => Promise<Preparation<ResumablePlan & { kind: Kind }>> } = {
  recovery: async () => (await import('./recover/prepare.ts')).prepareRecovery,
  restore: async () => (await import('./restore/prepare.ts')).prepareRestore,
  retention: async () => (await import('./restore/prepare.ts')).prepareRetention,
  move: async () => (await import('./move/prepare.ts')).prepareMove,
  'keep-volumes': async () => prepareKeepVolumes,
  abandon: async () => (await import('./abandon/prepare.ts')).prepareAbandon,
}

export const runPlan = async (ports: OperationPorts, plan: ResumablePlan, basis: RunBasis): Promise<RunResult> => {
  const prepare = (await PREPARATIONS[plan.kind]()) as Preparation<ResumablePlan>
  const own = pick(basis, ['dryRun', 'takeOver', 'onEvent', 'faultAt', 'resumed'])
  return performRun(ports, own, (scope) => prepare(scope, plan) as Promise<PreparedRun<unknown>>)
}
