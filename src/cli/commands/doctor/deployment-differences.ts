// The check of `kdr doctor` that the deployment files match the cluster that runs. `kdr readiness` judges it alike.
import { judgeDeployment } from '../../../judgement/readiness/deployment.ts'
import { advise, joinAdvice } from '../../../model/advice.ts'
import { compareRunningDeployment } from '../../../operations/compare-deployment.ts'
import type { World } from '../../../operations/world.ts'
import type { DoctorFinding } from './machine.ts'

export const checkDeploymentDifferences = async (
  world: World,
  signal: AbortSignal,
): Promise<readonly DoctorFinding[]> => {
  const { rebuild, readiness } = world.settings
  const compared = await compareRunningDeployment(world, rebuild?.deployment ?? [], signal)
  const outcome = compared && judgeDeployment(compared, readiness?.accept ?? [])
  if (outcome === null) return []
  const { result, detail, fix = null, commands = [] } = outcome
  const advice = fix !== null && commands.length > 0 ? joinAdvice([advise`${fix}:`, ...commands], '\n') : fix
  return [{ id: 'deployment-current', title: 'Deployment files', required: false, result, detail, fix: advice }]
}
