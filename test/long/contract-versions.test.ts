// The contracts of the adapters on the older versions of Kafka, as processes. test/contract has Kafka 4.
import { describeProcessContracts } from '../contract/process.contract.ts'

for (const kafka of ['3.5', '3.9'] as const) describeProcessContracts(kafka, { withRequests: true })
