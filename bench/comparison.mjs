// Runs the closing comparison of a rebuild against the brokers of brokers.mjs, which cannot take a real restore.
// Started with their addresses and a store with their backup, it prints the seconds of processor time.

import { connect } from 'node:net'
import { openDirectoryStore } from '../src/adapters/directory/open-directory.ts'
import { openKafka } from '../src/adapters/kafka/open-kafka.ts'
import { systemClock as clock } from '../src/adapters/system/clock.ts'
import { scanBackupStore } from '../src/backup/read/catalog.ts'
import { openBackupChain } from '../src/backup/read/chain.ts'
import { DEFAULT_RESTORE_OPTIONS } from '../src/backup/restore/options.ts'
import { NO_EARLIER_LOADS } from '../src/backup/restore/plan.ts'
import { known } from '../src/model/known.ts'
import { createRestoreComparison } from '../src/steps/restore/comparison.ts'
import { joinGroupPlans } from '../src/steps/restore/plan-views.ts'
import { readAccessAndGroups, readClusterContents } from '../src/survey/contents.ts'

const [bootstrap, path] = process.argv.slice(2)
const { signal } = new AbortController()
const kafka = openKafka({
  bootstrap: bootstrap.split(','),
  clientId: 'kdr',
  tls: null,
  sasl: null,
  dial: (host, port) => connect(port, host),
  requestTimeout: 60_000,
})
const store = await openDirectoryStore({ path, create: false })
const [{ name, manifest }] = (await scanBackupStore(store, signal)).backups
const archives = await openBackupChain(store, name, null, signal)

const partitions = Array.from(archives[0].manifest.partitions, (row) => ({ ...row, target: row.topic, base: 0n }))
const plan = { earlier: NO_EARLIER_LOADS, topics: [], partitions, notRestored: [] }
const restore = {
  options: { ...DEFAULT_RESTORE_OPTIONS, store: path, name, topics: [] },
  open: async () => ({ archives, lossy: null }),
  chosen: { value: () => ({ archives: [{ name, sha256: manifest.sha256 }] }) },
  plan: { value: () => plan },
}
const ports = { kafka, backup: kafka, clock, platform: {} }
const survey = async () => ({
  ...Object.fromEntries(['brokers', 'coordination', 'partitions'].map((unused) => [unused, { known: false }])),
  contents: known(await readClusterContents(ports, null, signal, () => {}), 'Metadata'),
  rights: known(await readAccessAndGroups(ports, signal), 'DescribeAcls'),
})
const world = { ...ports, survey, hasSettled: () => true, listOpened: () => [] }
const comparison = createRestoreComparison(restore, { value: () => joinGroupPlans([]) }, { isRebuild: true })

// A rebuild compares twice: for its report, which has a survey anyway, and at its end.
const ofReport = await survey()
const before = process.cpuUsage()
await comparison.getLatest(world, ofReport)
const { target } = await comparison.step.resolve(world)
const { user, system } = process.cpuUsage(before)
await kafka.close()
if (target.shortfalls.length > 0) throw new Error(target.shortfalls[0].what)
process.stdout.write(`${(user + system) / 1e6}\n`)
