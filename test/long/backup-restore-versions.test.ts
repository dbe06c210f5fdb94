// Backups and restores on the older versions of Kafka, as processes. test/real has Kafka 4.
import { describeBackups } from '../real/backup.suite.ts'
import { describeBackupEdgeCases } from '../real/backup-edge-cases.suite.ts'

for (const kafka of ['3.5', '3.9'] as const) {
  describeBackups(kafka)
  describeBackupEdgeCases(kafka, { thorough: true })
}
