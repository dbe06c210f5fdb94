// A short round of backups under transactions. test/long has twenty for each version of Kafka.
import { describeTransactionalBackups } from './transactions.suite.ts'

describeTransactionalBackups('4', 2)
