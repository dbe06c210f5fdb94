// Backups and restores on Kafka 3.5, as processes. test/real has Kafka 4.
import { describeBackups } from '../real/backup.suite.ts'

describeBackups('3.5')
