// One backup of the corpus and its restore. The long test backup-4.test.ts has the whole suite.
import { describeBackups } from './backup.suite.ts'

describeBackups('4', 'round-trip')
