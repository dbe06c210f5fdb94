// The Schema Registry suite on ZooKeeper and KRaft, as processes.
import { describeProcessRegistry } from '../real/schema-registry.suite.ts'

for (const kafka of ['3.5', '4'] as const) describeProcessRegistry(kafka)
