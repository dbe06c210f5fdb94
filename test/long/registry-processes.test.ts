// The Schema Registry suite on KRaft, as processes.
import { describeProcessRegistry } from '../real/schema-registry.suite.ts'

describeProcessRegistry('4')
