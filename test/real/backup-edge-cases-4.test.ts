// What goes wrong around backups, on the newest Kafka.
import { describeBackupEdgeCases } from './backup-edge-cases.suite.ts'

describeBackupEdgeCases('4')
