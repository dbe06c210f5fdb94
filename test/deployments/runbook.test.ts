// A short part of the corpus.
import { KILLED_BROKER, testDeployment } from './corpus.suite.ts'
import { RUNBOOK } from './docker/rows.ts'

testDeployment(RUNBOOK, [KILLED_BROKER])
