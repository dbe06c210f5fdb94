// Failed nodes under the stand-in for Strimzi. Each test also runs alone: `-t 'volume lost'`.
import {
  testFullDisks,
  testHealthyCluster,
  testHungBroker,
  testNodeDisasters,
  useStrimziCluster,
} from '../lab/strimzi/disasters.suite.ts'

useStrimziCluster()
testHealthyCluster()
testHungBroker()
testNodeDisasters()
testFullDisks()
