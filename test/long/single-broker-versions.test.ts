// The single-broker suite on ZooKeeper and KRaft, as processes.
import { describeProcessSingleBroker } from '../real/single-broker.suite.ts'

for (const kafka of ['3.5', '4'] as const) describeProcessSingleBroker(kafka)
