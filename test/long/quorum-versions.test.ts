// The quorum suite on ZooKeeper and KRaft, as processes.
import { describeProcessQuorum } from '../real/quorum.suite.ts'

for (const kafka of ['3.5', '4'] as const) describeProcessQuorum(kafka)
