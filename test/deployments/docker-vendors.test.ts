// Bitnami's and Confluent's deployments in Docker.
import { COMPLETE_LOSS, KILLED_BROKER, selectDisasters, testDeployment } from './corpus.suite.ts'
import { BITNAMI, CONFLUENT } from './docker/rows.ts'

testDeployment(BITNAMI, selectDisasters(KILLED_BROKER, COMPLETE_LOSS))
// Its only node is the majority and the quorum too.
testDeployment(CONFLUENT, [KILLED_BROKER, COMPLETE_LOSS])
