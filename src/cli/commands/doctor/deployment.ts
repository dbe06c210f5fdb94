// The check of `kdr doctor` that a completely lost cluster could be rebuilt from its deployment files, such as
// manifests or a compose file. It plans the rebuild as the recovery would, but changes nothing.
import { existsSync } from 'node:fs'
import { compact } from '../../../collections.ts'
import { errorMessage, hasCode, KdrError } from '../../../errors.ts'
import { checkApplicationClaims } from '../../../judgement/guards/platform.ts'
import { joinAdvice, uniqueMessages } from '../../../model/advice.ts'
import { toEvidence } from '../../../model/evidence.ts'
import { describeLeftOut, isNamedBy, isSwitchedOffInPattern } from '../../../model/rebuild.ts'
import type { Survey } from '../../../model/survey.ts'
import type { World } from '../../../operations/world.ts'
import type { RebuildReader } from '../../../ports/platform.ts'
import { minutes, plural } from '../../../units.ts'
import { type DoctorFinding, defineDoctorCheck } from './machine.ts'

const DEPLOYMENT = defineDoctorCheck('loss-deployment', 'Deployment for a complete loss', 'optional')
const DEPLOYMENT_CHECK_TIMEOUT_MS = minutes(1)

/** Plans the rebuild and the start of the applications. The finding fails if anything would be in their way. */
const judgeRebuildPlan = async (
  reader: RebuildReader,
  { rebuild }: World['settings'],
  signal: AbortSignal,
): Promise<DoctorFinding> => {
  const files = rebuild?.deployment ?? []
  const configuredNames = (rebuild?.applications ?? []).map(({ name }) => name)
  const { source } = await reader.plan(files, signal)
  const applications = await reader.applications(configuredNames, signal)
  // Only Docker Compose has `services`. The forecast says which of them a rebuild would start.
  const forecast = await reader.services?.forecast({ applications: configuredNames, deployment: files }, signal)
  const toStart = forecast?.names ?? applications.filter((each) => !isSwitchedOffInPattern(each))

  const obstacles = [
    ...((await reader.findObstacles?.(files, signal)) ?? []),
    ...(forecast?.obstacles ?? []),
    ...compact(applications.map(checkApplicationClaims)).map(({ because, instead }) => ({
      why: because,
      fix: instead,
    })),
    ...configuredNames
      .filter((name) => !forecast?.names.includes(name) && !applications.some((each) => isNamedBy(name, each)))
      .map((name) => ({ why: `there is no application ${name}`, fix: 'correct applications in the configuration' })),
  ]
  if (obstacles.length > 0)
    return DEPLOYMENT.fail(
      obstacles.map(({ why }) => why).join('; '),
      joinAdvice(uniqueMessages(compact(obstacles.map(({ fix }) => fix))), '\n'),
    )

  const detail = [
    `kdr has planned the rebuild from ${source}, and would start ${plural(toStart.length, 'application')}`,
    ...describeLeftOut(applications),
  ]
  return DEPLOYMENT.pass(toEvidence(1, 'plan'), detail.join('; '))
}

/**
 * Checks that the cluster can be rebuilt from its deployment files. Returns no finding if kdr builds no cluster on this
 * platform, or builds it from the resources in a backup.
 */
export const checkRebuildPlan = async (
  { settings, ports, kind }: World,
  { members }: Survey,
  signal: AbortSignal,
): Promise<readonly DoctorFinding[]> => {
  const { platform } = settings
  const files = settings.rebuild?.deployment ?? []
  const missing = files.filter((path) => !existsSync(path)).join(', ')
  if (missing !== '') {
    const finding = DEPLOYMENT.fail(
      `${missing} does not exist`,
      'restore it, or change deployment in the configuration',
    )
    // A team may do without deployment files. One that names them relies on them.
    return [{ ...finding, required: true }]
  }

  // If the platform does not answer, its own check reports that.
  if (ports.platform.rebuild === null || !members.known) return []
  const hasOperator = members.value.some(
    ({ operator, owner }) => operator !== undefined || (owner.known && owner.value?.reconciles === 'restart'),
  )
  if (hasOperator) return []

  const needsFiles = platform.kind === 'kubernetes' || (platform.kind === 'docker' && platform.files.length === 0)
  if (needsFiles && files.length === 0 && kind !== 'lab')
    return [DEPLOYMENT.fail('no deployment files are configured', 'name them as deployment in the configuration')]

  try {
    return [
      await judgeRebuildPlan(
        ports.platform.rebuild,
        settings,
        ports.clock.deadline(DEPLOYMENT_CHECK_TIMEOUT_MS, signal),
      ),
    ]
  } catch (error) {
    signal.throwIfAborted()
    const toFinding = hasCode(error, 'bad-deployment', 'no-deployment') ? DEPLOYMENT.fail : DEPLOYMENT.unknown
    return [toFinding(errorMessage(error), error instanceof KdrError ? error.hint : null)]
  }
}
