// Two chains of backups under transactions on Kafka 3.9. test/real has Kafka 4, where each transaction has its own epoch.
import { describeTransactionalBackups } from '../real/transactions.suite.ts'

describeTransactionalBackups('3.9', 8)
