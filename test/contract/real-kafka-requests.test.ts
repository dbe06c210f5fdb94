// kdr's requests on a healthy Kafka 4. The long test real-kafka-4.test.ts adds the contracts that stop nodes.
import { describeRequestContracts } from './process.contract.ts'

describeRequestContracts('4')
