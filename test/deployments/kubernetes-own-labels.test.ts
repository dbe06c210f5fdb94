// The corpus on Kubernetes: a cluster that no label and no variable gives away.
import { COMPLETE_LOSS, LOST_QUORUM, testDeployment } from './corpus.suite.ts'
import { OWN_LABELS } from './kubernetes/rows.ts'

testDeployment(OWN_LABELS, [LOST_QUORUM, COMPLETE_LOSS])
