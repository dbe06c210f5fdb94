// Diagnoses a cluster: applies the rules of all scenarios to a survey, and finds the scenario that fits.
import { createDiagnoser } from '../judgement/diagnosis/diagnose.ts'
import type { DiagnosisContext } from '../judgement/diagnosis/rules.ts'
import { buildDiagnosisTable } from '../judgement/diagnosis/table.ts'
import { addStoreFinding, judgeStoreEvidence, type StoreEvidence } from '../judgement/store-evidence.ts'
import type { Diagnosis, Survey } from '../model/survey.ts'
import { SCENARIOS } from './index.ts'

const applyRules = createDiagnoser(buildDiagnosisTable(SCENARIOS))

interface ClusterContext extends DiagnosisContext {
  /** What the backup store shows. Without it, the diagnosis is only about the servers. */
  readonly store?: StoreEvidence | null
}

export const diagnoseCluster = (survey: Survey, { store = null, ...context }: ClusterContext = {}): Diagnosis => {
  if (store === null) return applyRules(survey, context)
  const finding = judgeStoreEvidence(store)
  const lostSchemas = finding.kind === 'lost-schemas' ? finding.lost : undefined
  return addStoreFinding(applyRules(survey, { ...context, lostSchemas }), finding)
}
