// Apache's deployments in Docker.
import { COMPLETE_LOSS, LOST_MAJORITY, LOST_QUORUM, selectDisasters, testDeployment } from './corpus.suite.ts'
import { APACHE_COMBINED, APACHE_ISOLATED } from './docker/rows.ts'

testDeployment(APACHE_ISOLATED, selectDisasters(LOST_QUORUM))
testDeployment(APACHE_COMBINED, selectDisasters(LOST_MAJORITY, COMPLETE_LOSS))
