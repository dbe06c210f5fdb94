// Backups on the newest Kafka.
import { describeBackups } from './backup.suite.ts'

describeBackups('4')
