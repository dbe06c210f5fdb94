// Every disaster on every Docker deployment of the corpus.
import { DISASTERS, KILLED_BROKER, testDeployment } from './corpus.suite.ts'
import { APACHE_COMBINED, APACHE_ISOLATED, BITNAMI, CONFLUENT, RUNBOOK } from './docker/rows.ts'

for (const deployment of [RUNBOOK, APACHE_COMBINED, APACHE_ISOLATED, BITNAMI]) testDeployment(deployment)

// Its only node is the majority and the quorum too.
testDeployment(
  CONFLUENT,
  DISASTERS.filter((disaster) => disaster === KILLED_BROKER || disaster.needsBackup),
)
