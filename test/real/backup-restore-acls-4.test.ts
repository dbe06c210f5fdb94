// Rights on a real Kafka 4 with its own authorizer.
import { describeAcls } from './acls.suite.ts'

describeAcls('4')
