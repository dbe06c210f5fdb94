// kdr is killed in one backup and in one restore, and a broker in another restore.
import { describeBackupKills } from '../real/backup-kill.suite.ts'

describeBackupKills('4', { creates: 1, restores: 1, broker: true })
