// The contracts that stop nodes, on a real Kafka 4 of processes. real-kafka-requests.test.ts has the others.
import { describeProcessContracts } from './process.contract.ts'

describeProcessContracts('4')
