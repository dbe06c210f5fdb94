// The corpus in Docker. CI kills a broker of the runbook's deployment.
import {
  COMPLETE_LOSS,
  KILLED_BROKER,
  LOST_MAJORITY,
  LOST_QUORUM,
  selectDisasters,
  testDeployment,
} from './corpus.suite.ts'
import { APACHE_COMBINED, APACHE_ISOLATED, BITNAMI, CONFLUENT, RUNBOOK } from './docker/rows.ts'

testDeployment(RUNBOOK, selectDisasters(LOST_QUORUM, COMPLETE_LOSS))
testDeployment(APACHE_COMBINED, selectDisasters(LOST_MAJORITY, COMPLETE_LOSS))
testDeployment(APACHE_ISOLATED, selectDisasters(LOST_QUORUM))
testDeployment(BITNAMI, selectDisasters(KILLED_BROKER, COMPLETE_LOSS))
// Its only node is the majority and the quorum too. Complete loss: test/long/manual-getting-started-docker.
testDeployment(CONFLUENT, [KILLED_BROKER])
