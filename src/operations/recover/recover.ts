// The operation `recover`: runs the recovery of one scenario, or its dry run.
import { pick } from '../../collections.ts'
import type { RunResult } from '../../engine/interaction.ts'
import { runPlan } from '../plans.ts'
import type { OperationPorts } from '../ports.ts'
import type { RecoveryPlan, RunRequest } from '../requests.ts'

export interface RecoverRequest
  extends RunRequest,
    Pick<RecoveryPlan, 'scenario' | 'choices' | 'assumesFailure' | 'stateBeforeFault'> {}

export const recover = (request: RecoverRequest, ports: OperationPorts): Promise<RunResult> =>
  runPlan(
    ports,
    { kind: 'recovery', ...pick(request, ['scenario', 'choices', 'assumesFailure', 'stateBeforeFault']) },
    request,
  )
