// Finds the scenario that fits a cluster.
import { createDiagnoser } from '../judgement/diagnosis/diagnose.ts'
import { buildDiagnosisTable } from '../judgement/diagnosis/table.ts'
import { SCENARIOS } from './index.ts'

export const diagnoseCluster = createDiagnoser(buildDiagnosisTable(SCENARIOS))
