// The multi-broker suites on ZooKeeper and KRaft, as processes. test/real has the emptied replica on ZooKeeper.
import { describeProcessEmptiedReplica } from '../real/emptied-replica.suite.ts'
import { describeProcessMultiBroker } from '../real/multi-broker.suite.ts'

for (const kafka of ['3.5', '4'] as const) describeProcessMultiBroker(kafka)
describeProcessEmptiedReplica('4')
