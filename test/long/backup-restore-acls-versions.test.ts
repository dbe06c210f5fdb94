// Backups and restores with ACLs on Kafka 3.5, as processes. test/real has Kafka 4.
import { describeAcls } from '../real/acls.suite.ts'

describeAcls('3.5')
