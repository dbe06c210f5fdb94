// Every scenario on the newest Kafka, and on a cluster as production has them: nodes that are broker and controller at
// once.
import { describeEveryScenario } from './every-scenario.suite.ts'

describeEveryScenario('4', 'messy')
