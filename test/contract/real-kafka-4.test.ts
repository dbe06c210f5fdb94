// Every contract on a real Kafka 4, as processes of this machine.
import { describeProcessContracts } from './process.contract.ts'

describeProcessContracts('4')
