// Two chains of backups under transactions on Kafka 3.9, and one on Kafka 4, where each transaction has its own epoch.
import { describeTransactionalBackups } from '../real/transactions.suite.ts'

describeTransactionalBackups('3.9', 4)
describeTransactionalBackups('4', 2)
