// Twenty backups under transactions. Kafka 4 gives each transaction its own epoch, and Kafka 3.9 does not.
import { describeTransactionalBackups } from '../real/transactions.suite.ts'

for (const kafka of ['3.9', '4'] as const) describeTransactionalBackups(kafka, 20)
