// Backups and restores in which kdr is killed at random moments; more often with KDR_KILLS=all.
import { KILLS_ALL } from '../helpers/repetitions.ts'
import { describeBackupKills } from '../real/backup-kill.suite.ts'

const KILLS = KILLS_ALL ? 20 : 5

describeBackupKills('4', { creates: KILLS, restores: KILLS, broker: true })
