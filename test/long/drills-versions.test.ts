// Every scenario in turn on Kafka 3.5, as processes. test/real has Kafka 4.
import { describeEveryScenario } from '../real/every-scenario.suite.ts'

describeEveryScenario('3.5', 'tidy')
