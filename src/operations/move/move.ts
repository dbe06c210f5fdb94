// The operation `move`: a failover, planned or not, or a failback.
import { pick } from '../../collections.ts'
import type { RunResult } from '../../engine/interaction.ts'
import { runPlan } from '../plans.ts'
import type { OperationPorts } from '../ports.ts'
import type { MoveRunPlan, RunRequest } from '../requests.ts'

export const move = (request: RunRequest & Omit<MoveRunPlan, 'kind'>, ports: OperationPorts): Promise<RunResult> =>
  runPlan(ports, { kind: 'move', ...pick(request, ['move', 'pair', 'replay', 'store']) }, request)
