// What CI shows on one version of Kafka, on the others, as processes of this machine. One of them alone:
// npx vitest run --project long -t 'backups, Kafka 3.9'
import { describe } from 'vitest'
import type { LabVersion } from '../../src/model/lab.ts'
import { describeProcessContracts } from '../contract/process.contract.ts'
import { describeAcls } from '../real/acls.suite.ts'
import { describeBackups } from '../real/backup.suite.ts'
import { describeBackupEdgeCases } from '../real/backup-edge-cases.suite.ts'
import { describeBackupKills } from '../real/backup-kill.suite.ts'
import { describeProcessEmptiedReplica } from '../real/emptied-replica.suite.ts'
import { describeEveryScenario } from '../real/every-scenario.suite.ts'
import { describeGuards } from '../real/guards.suite.ts'
import { describeProcessLab } from '../real/lab.suite.ts'
import { describeMultiBroker } from '../real/multi-broker.suite.ts'
import { describeProcessQuorum } from '../real/quorum.suite.ts'
import { describeProcessRegistry } from '../real/schema-registry.suite.ts'
import { describeProcessSingleBroker } from '../real/single-broker.suite.ts'

const KILLS = process.env['KDR_KILLS'] === 'all' ? 20 : 5

const SUITES: readonly (readonly [what: string, versions: readonly LabVersion[], suite: (kafka: LabVersion) => void])[] = [
  ['every scenario', ['3.5'], (kafka) => describeEveryScenario(kafka, 'tidy')],
  ['single-broker', ['3.5', '3.9', '4'], describeProcessSingleBroker],
  ['multi-broker', ['3.5', '4'], describeMultiBroker],
  ['emptied-replica', ['4'], describeProcessEmptiedReplica],
  ['quorum', ['3.5', '4'], describeProcessQuorum],
  ['schema-registry', ['3.5', '4'], describeProcessRegistry],
  ['guards', ['3.5'], describeGuards],
  ['permissions', ['3.5'], describeAcls],
  ['contract', ['3.5', '3.9'], describeProcessContracts],
  ['labs', ['4'], describeProcessLab],
  ['backups', ['3.5', '3.9'], describeBackups],
  ['traps of backups', ['3.5', '3.9'], (kafka) => describeBackupEdgeCases(kafka, { thorough: true })],
  ['backups killed', ['3.5', '4'], (kafka) => describeBackupKills(kafka, { creates: KILLS, restores: KILLS, broker: true })],
]

for (const [what, versions, suite] of SUITES) for (const kafka of versions) describe(`${what}, Kafka ${kafka}`, () => suite(kafka))
