// The disasters that only Kubernetes has, on the chart with combined nodes.
import { testDeployment } from './corpus.suite.ts'
import { buildChartRow } from './kubernetes/rows.ts'
import { USUAL_DISASTERS } from './kubernetes/usual-disasters.ts'

testDeployment(buildChartRow('bitnami-combined', { controllers: 3, brokers: 0 }), USUAL_DISASTERS)
