// A lab of processes on Kafka 4. test/real has Kafka 3.5.
import { describeProcessLab } from '../real/lab.suite.ts'

describeProcessLab('4')
