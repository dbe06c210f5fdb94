// With KRaft: npm run test:long.
import { describeProcessEmptiedReplica } from './emptied-replica.suite.ts'

describeProcessEmptiedReplica('3.5')
