// With KRaft: npm run test:long.
import { emptiedProcessOn } from './emptied-replica.suite.ts'

emptiedProcessOn('3.5')
