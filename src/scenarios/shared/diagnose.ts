// Diagnoses a cluster: applies the rules of all scenarios to a survey, and finds the scenario that fits.

import type { ClientReport } from '../../judgement/diagnosis/client-findings.ts'
import { createDiagnoser } from '../../judgement/diagnosis/diagnose.ts'
import type { DiagnosisContext } from '../../judgement/diagnosis/rules.ts'
import { buildDiagnosisTable } from '../../judgement/diagnosis/table.ts'
import { addTrimmedReplicas } from '../../judgement/diagnosis/trimmed-replicas.ts'
import { putDeletionFirst } from '../../judgement/diagnosis/volume-deletion.ts'
import { adviseExportFirst, mayHoldLastSchemas } from '../../judgement/schema-registry.ts'
import {
  addLostRecordsLine,
  addStoreFinding,
  judgeStoreEvidence,
  type StoreEvidence,
} from '../../judgement/store-evidence.ts'
import { advise } from '../../model/advice.ts'
import type { ClientView } from '../../model/client-view.ts'
import { type Diagnosis, type Survey, withDiagnosisReason } from '../../model/survey.ts'
import { SCENARIOS } from '../index.ts'

const applyRules = createDiagnoser(buildDiagnosisTable(SCENARIOS))

interface ClusterContext extends DiagnosisContext {
  /** What the backup store shows. Without it, the diagnosis is only about the servers. */
  readonly store?: StoreEvidence | null
}

/** What the operation `diagnose` has found, with its evidence. */
export interface ClusterFindings extends Required<Pick<ClusterContext, 'store' | 'trimmed'>> {
  readonly survey: Survey
  /** The diagnosis of the servers and their data, by which kdr chooses recoveries. */
  readonly diagnosis: Diagnosis
  readonly clients: ClientReport
  readonly clientView?: ClientView
}

const diagnoseWithEvidence = (survey: Survey, { store = null, ...context }: ClusterContext): Diagnosis => {
  if (store === null) return applyRules(survey, context)
  const finding = judgeStoreEvidence(store)
  const lostSchemas = finding.kind === 'lost-schemas' ? finding.lost : undefined
  return addLostRecordsLine(addStoreFinding(applyRules(survey, { ...context, lostSchemas }), finding), store)
}

/**
 * A restore stops the registry, which erases the schemas that are newer than the backup. So their export comes first.
 */
const putExportFirst = (diagnosis: Diagnosis, survey: Survey): Diagnosis => {
  const { verdict, isStoreVerdict, storedData, recovery, because, instead } = diagnosis
  const hasLostData = verdict === 'complete-loss' || (isStoreVerdict === true && storedData === 'missing')
  if (!hasLostData || !mayHoldLastSchemas(survey)) return diagnosis
  // Beside a next command, the screen does not show `instead`.
  return recovery !== null || instead === null
    ? withDiagnosisReason(diagnosis, advise`${adviseExportFirst()}; ${because}`)
    : { ...diagnosis, instead: advise`${adviseExportFirst()}. Then: ${instead}` }
}

export const diagnoseCluster = (survey: Survey, context: ClusterContext = {}): Diagnosis =>
  putDeletionFirst(addTrimmedReplicas(putExportFirst(diagnoseWithEvidence(survey, context), survey), context), survey)
