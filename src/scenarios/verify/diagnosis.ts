// Keeps `kdr verify` from passing a cluster for which `kdr diagnose` asks for a repair.

import { addClientReport } from '../../judgement/diagnosis/client-findings.ts'
import { NO_TRIMMED_LEADER } from '../../judgement/diagnosis/warnings.ts'
import { failCheck, type GradedCheck, type GradedOutcome, inconclusiveCheck } from '../../judgement/findings.ts'
import { DIAGNOSIS_ASPECTS, type Survey } from '../../model/survey.ts'
import { poll } from '../../ports/retry.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { seconds } from '../../units.ts'
import type { ClusterFindings } from '../shared/diagnose.ts'

const hasFailure = (checks: readonly GradedCheck[]): boolean => checks.some(({ result }) => result === 'FAIL')

/** Applications may be stopped while the system is verified, so only their own part fails for them. */
const gradeFindings = ({ diagnosis, clients, trimmed }: ClusterFindings): GradedOutcome | null => {
  const { verdict, because, mainLayer } = addClientReport(diagnosis, clients)
  const hasProblem = verdict !== 'healthy' && verdict !== 'unknown' && mainLayer !== 'applications'
  if (hasProblem || trimmed?.known) return failCheck(because)
  const unresponsive = clients.findings.find(({ kind }) => kind === 'unresponsive-broker')
  if (unresponsive) return failCheck(unresponsive.text)
  return mainLayer === 'applications' ? inconclusiveCheck(because) : null
}

/** Diagnoses the cluster. A problem that no check has seen must last, because a topic may just be changing. */
export const diagnoseLasting = (
  world: ReadWorld,
  diagnose: (now: Survey) => Promise<ClusterFindings>,
  checks: readonly GradedCheck[],
): Promise<ClusterFindings> =>
  poll(world.clock, () => world.survey([...DIAGNOSIS_ASPECTS, 'schemas']).then(diagnose), {
    until: (found) => hasFailure(checks) || gradeFindings(found)?.result !== 'FAIL',
    every: seconds(2),
    attempts: 2,
  })

/** Adds the problem of the diagnosis, unless a failed check already leads there. */
export const addDiagnosis = (checks: readonly GradedCheck[], found: ClusterFindings): readonly GradedCheck[] => {
  const outcome = gradeFindings(found)
  const isTrimmed = found.trimmed?.known === true
  if (outcome === null || (hasFailure(checks) && !isTrimmed)) return checks
  // A failed balance would invite the very election that deletes the old records.
  const unbalanced = inconclusiveCheck(NO_TRIMMED_LEADER.text)
  return [
    ...checks.map((check) => (isTrimmed && check.id === 'leader-balance' ? { ...check, ...unbalanced } : check)),
    { id: 'diagnosis', title: 'The diagnosis finds nothing to repair', source: 'diagnosis', ...outcome },
  ]
}
