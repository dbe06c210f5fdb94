// The contracts of a Schema Registry, on the lab's own two, and of a cluster that is built again, over a real Kafka 4.
import { describeServiceContracts } from './process.contract.ts'

describeServiceContracts('4')
