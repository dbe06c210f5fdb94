// The corpus on Kubernetes.
import { testDeployment } from './corpus.suite.ts'
import { buildChartRow, RUNBOOK } from './kubernetes/rows.ts'

testDeployment(buildChartRow('bitnami-combined', { controllers: 3, brokers: 0 }))
testDeployment(buildChartRow('bitnami-dedicated', { controllers: 3, brokers: 3 }))
testDeployment(RUNBOOK)
