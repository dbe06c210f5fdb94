// Puts a deletion of the namespace or of volume claims before everything else in a diagnosis. The volumes can be kept
// only until their pods have ended, whereas any other failure can wait for a minute.

import { compact } from '../../collections.ts'
import { joinAdvice } from '../../model/advice.ts'
import { NO_RECOVERY, PLAIN_RECOVER_WORDS } from '../../model/recovery.ts'
import { type Diagnosis, type ProblemVerdict, type Survey, withDiagnosisReason } from '../../model/survey.ts'
import {
  adviseOnDeletion,
  describeVolumeDeletion,
  hasOnlyReleasedVolumes,
  needsRetain,
  type VolumeDeletion,
} from '../../model/volume-deletion.ts'
import { evidenceFor } from '../findings.ts'

const PODS_WARNING = 'do not delete or restart pods, and remove no finalizer: they are all that holds the volumes'

/** Builds the diagnosis in which the deletion is the only problem. */
const diagnoseDeletion = (verdict: ProblemVerdict, deletion: VolumeDeletion): Diagnosis => {
  const because = describeVolumeDeletion(deletion)
  const problem = { verdict, brokers: [], because, ...NO_RECOVERY, instead: adviseOnDeletion(deletion) }
  return {
    ...problem,
    evidence: [evidenceFor(verdict, because, 'platform')],
    compound: [verdict],
    incidents: [{ ...problem, layer: 'brokers', consequenceOf: null }],
    mainLayer: 'brokers',
    notSeen: [],
    doNot: [],
  }
}

/** Other failures keep their verdict and their recovery, which a deleted claim must not block. */
const addDeletedClaims = (diagnosis: Diagnosis, deletion: VolumeDeletion): Diagnosis => {
  if (diagnosis.verdict === 'healthy')
    return { ...diagnosis, ...diagnoseDeletion('at-risk', deletion), notSeen: diagnosis.notSeen }
  const because = joinAdvice([describeVolumeDeletion(deletion), diagnosis.because], '. Also: ')
  const instead = needsRetain(deletion) ? adviseOnDeletion(deletion) : diagnosis.instead
  return { ...withDiagnosisReason(diagnosis, because), instead }
}

/** In a namespace that is being deleted, every other failure only follows from that, and no recovery can start a pod. */
export const putDeletionFirst = (diagnosis: Diagnosis, { volumeDeletion: deletion }: Survey): Diagnosis => {
  if (deletion === undefined) return diagnosis
  const judged =
    deletion.namespace === null ? addDeletedClaims(diagnosis, deletion) : diagnoseDeletion('complete-loss', deletion)
  return {
    ...judged,
    volumeDeletion: deletion,
    doNot: compact([needsRetain(deletion) && !hasOnlyReleasedVolumes(deletion) && PODS_WARNING, ...judged.doNot]),
    // `kdr recover` keeps the volumes before it starts any recovery.
    ...(needsRetain(deletion) && { next: PLAIN_RECOVER_WORDS }),
  }
}
