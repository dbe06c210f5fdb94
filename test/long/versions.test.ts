// What CI shows on one version of Kafka, on the others, as processes of this machine. One of them alone:
// npx vitest run --project long -t 'backups, Kafka 3.9'

import { describe } from 'vitest'
import type { LabVersion } from '../../src/model/lab.ts'
import { processContract } from '../contract/process.contract.ts'
import { backupSuite } from '../real/backup.suite.ts'
import { killingBackups } from '../real/backup-kill.suite.ts'
import { trapsSuite } from '../real/backup-traps.suite.ts'
import { emptiedProcessOn } from '../real/emptied-replica.suite.ts'
import { everyScenarioOn } from '../real/every-scenario.suite.ts'
import { guardsOn } from '../real/guards.suite.ts'
import { labOn } from '../real/lab.suite.ts'
import { multiBrokerSuite } from '../real/multi-broker.suite.ts'
import { quorumSuite } from '../real/quorum.suite.ts'
import { rightsSuite } from '../real/rights.suite.ts'
import { schemaRegistrySuite } from '../real/schema-registry.suite.ts'
import { singleBrokerOn } from '../real/single-broker.suite.ts'

const KILLS = process.env['KDR_KILLS'] === 'all' ? 20 : 5

const SUITES: readonly (readonly [what: string, versions: readonly LabVersion[], suite: (kafka: LabVersion) => void])[] = [
  ['every scenario', ['3.5'], (kafka) => everyScenarioOn(kafka, 'tidy')],
  ['single-broker', ['3.5', '3.9', '4'], singleBrokerOn],
  ['multi-broker', ['3.5', '4'], multiBrokerSuite],
  ['emptied-replica', ['4'], emptiedProcessOn],
  ['quorum', ['3.5', '4'], quorumSuite],
  ['schema-registry', ['3.5', '4'], schemaRegistrySuite],
  ['guards', ['3.5'], guardsOn],
  ['permissions', ['3.5'], rightsSuite],
  ['contract', ['3.5', '3.9'], processContract],
  ['labs', ['4'], labOn],
  ['backups', ['3.5', '3.9'], backupSuite],
  ['traps of backups', ['3.5', '3.9'], (kafka) => trapsSuite(kafka, { thorough: true })],
  ['backups killed', ['3.5', '4'], (kafka) => killingBackups(kafka, { creates: KILLS, restores: KILLS, broker: true })],
]

for (const [what, versions, suite] of SUITES) for (const kafka of versions) describe(`${what}, Kafka ${kafka}`, () => suite(kafka))
