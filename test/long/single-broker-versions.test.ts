// The single-broker suite on every version of Kafka, as processes.
import { describeProcessSingleBroker } from '../real/single-broker.suite.ts'

for (const kafka of ['3.5', '3.9', '4'] as const) describeProcessSingleBroker(kafka)
