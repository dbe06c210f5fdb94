// The guards on Kafka 3.5, as processes. test/real has Kafka 4.
import { describeGuards } from '../real/guards.suite.ts'

describeGuards('3.5')
