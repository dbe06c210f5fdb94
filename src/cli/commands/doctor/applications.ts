// The check of `kdr doctor` that a rebuild would stop every workload that uses the cluster, also in other namespaces.
import { compact } from '../../../collections.ts'
import { errorMessage, KdrError } from '../../../errors.ts'
import { describeOtherApplication, describeUnsearched } from '../../../judgement/other-applications.ts'
import { toEvidence } from '../../../model/evidence.ts'
import type { ApplicationSearch } from '../../../model/rebuild.ts'
import type { Survey } from '../../../model/survey.ts'
import type { World } from '../../../operations/world.ts'
import { minutes } from '../../../units.ts'
import { type DoctorFinding, defineDoctorCheck } from './machine.ts'

const APPLICATIONS = defineDoctorCheck('loss-applications', 'Applications for a complete loss', 'optional')
const APPLICATION_CHECK_TIMEOUT_MS = minutes(1)

export const judgeApplicationSearch = (search: ApplicationSearch): DoctorFinding => {
  const { applications } = search
  const unsearched = describeUnsearched(search)
  const permit = unsearched !== null && 'to let kdr search every namespace, apply deploy/rbac-find-applications.yaml'
  if (applications.length === 0)
    return unsearched === null
      ? APPLICATIONS.pass(toEvidence(1, 'search'), 'kdr has searched all namespaces, and found no further workload')
      : APPLICATIONS.unknown(unsearched, permit || null)

  const names = applications.map(({ name }) => name).join(', ')
  const scalable = applications.filter(({ isScalable }) => isScalable).map(({ name }) => name)
  const advice = compact([
    scalable.length > 0 &&
      `to let kdr stop and start them, add to applications in the configuration: ${scalable.join(', ')}`,
    permit,
    'after a complete loss, these commands stop them by hand:',
  ])
  const commands = applications.flatMap((each) => compact([`# ${describeOtherApplication(each)}`, each.stop]))
  const detail = compact([
    `a rebuild would not stop these by itself, although they use this cluster: ${names}`,
    unsearched,
  ])
  return APPLICATIONS.fail(detail.join('; '), [advice.join('; '), ...commands].join('\n'))
}

/** Returns no finding on a platform that has no such search. If the platform does not answer, its own check says so. */
export const checkOtherApplications = async (
  { settings, ports }: World,
  { members }: Survey,
  signal: AbortSignal,
): Promise<readonly DoctorFinding[]> => {
  const { rebuild } = ports.platform
  if (rebuild?.others === undefined || !members.known) return []
  const deadline = ports.clock.deadline(APPLICATION_CHECK_TIMEOUT_MS, signal)
  try {
    const configured = (settings.rebuild?.applications ?? []).map(({ name }) => name)
    const known = (await rebuild.applications(configured, deadline)).map(({ name }) => name)
    return [judgeApplicationSearch(await rebuild.others.search(known, deadline))]
  } catch (error) {
    signal.throwIfAborted()
    return [APPLICATIONS.unknown(errorMessage(error), error instanceof KdrError ? error.hint : null)]
  }
}
