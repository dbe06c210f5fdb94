// The runbook's deployment in Docker. CI kills one of its brokers.
import { COMPLETE_LOSS, LOST_QUORUM, selectDisasters, testDeployment } from './corpus.suite.ts'
import { RUNBOOK } from './docker/rows.ts'

testDeployment(RUNBOOK, selectDisasters(LOST_QUORUM, COMPLETE_LOSS))
