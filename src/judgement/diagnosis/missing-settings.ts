// Explains an `unknown` diagnosis that comes from what kdr was not told, as when the operator gives only `--bootstrap`.
// Without this, the diagnosis would begin with the first fact that its rules happen to need.

import { advise, getReferral, type Message } from '../../model/advice.ts'
import { isDenied, isUnknownBecause } from '../../model/known.ts'
import { type Diagnosis, isQuorumHidden, type Survey, withDiagnosisReason } from '../../model/survey.ts'
import type { DiagnosisFacts } from './rules.ts'

const PLATFORM_SETTINGS = '--namespace, --project or the key platform'

const lacksPlatform = ({ members: nodes }: Survey): boolean =>
  nodes.known && nodes.value.some(({ state }) => isUnknownBecause(state, 'not-configured'))

/** Whether a broker has answered that it has no KRaft quorum, and kdr knows no ZooKeeper server to ask instead. */
export const lacksZooKeeperAddress = (survey: Survey): boolean =>
  isUnknownBecause(survey.coordination, 'not-offered') && !isQuorumHidden(survey)

/** Advises how to tell kdr where ZooKeeper is. */
export const adviseOnZooKeeperAddress = (survey: Survey): Message =>
  lacksPlatform(survey)
    ? 'add --namespace or --project, so that kdr finds the nodes, or set zookeeper.servers in the configuration'
    : 'set zookeeper.servers in the configuration'

/** Puts the missing flag or key first, if kdr needs it to tell whether the brokers serve. */
export const explainMissingSetting = (diagnosis: Diagnosis, { survey, status }: DiagnosisFacts): Diagnosis => {
  if (lacksZooKeeperAddress(survey)) {
    const flags = lacksPlatform(survey) ? ', --namespace or --project' : ''
    const because = `kdr lacks zookeeper.servers${flags}: this cluster has ZooKeeper, and only ZooKeeper shows whether the brokers' answers are current`
    return { ...withDiagnosisReason(diagnosis, because), instead: adviseOnZooKeeperAddress(survey) }
  }

  const undecided = [...status.values()].find((broker) => broker.status === 'unknown')
  if (undecided === undefined || !lacksPlatform(survey) || isQuorumHidden(survey)) return diagnosis
  const quorum = survey.coordination.known ? survey.coordination.value.quorum : survey.coordination
  // A platform would not help a login that may not see the quorum.
  if (isDenied(quorum)) return diagnosis
  const question = quorum.known ? undecided.because : `not known: the quorum: ${quorum.why}`
  return {
    ...withDiagnosisReason(diagnosis, `kdr lacks ${PLATFORM_SETTINGS}, so it cannot see which nodes run; ${question}`),
    instead:
      diagnosis.instead === null || getReferral(diagnosis.instead) === 'doctor'
        ? advise`say where the nodes run, with ${PLATFORM_SETTINGS} in the configuration`
        : diagnosis.instead,
  }
}
