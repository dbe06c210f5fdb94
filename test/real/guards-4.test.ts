// With ZooKeeper: npm run test:long.
import { describeGuards } from './guards.suite.ts'

describeGuards('4')
