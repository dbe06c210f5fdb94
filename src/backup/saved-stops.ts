// Records in the backup store when kdr protect found every broker stopped, and when one ran again. A rebuild from any
// machine can then end the lost period there.
import * as v from 'valibot'
import type { BrokerFinding } from '../model/broker-stop.ts'
import type { BackupStore, BackupStoreReader } from '../ports/backup-store.ts'
import { parseInstant } from '../units.ts'
import { parseBackupNameTime } from './choose/history.ts'
import { scanBackupStore } from './read/catalog.ts'
import { findFormerClusterId } from './read/chain-ids.ts'
import { loadManifestPair } from './read/read-archive.ts'
import { brokerFindingSchema, toClusterFilePrefix } from './saved-location.ts'
import { canBelongToCluster, listSavedSurveys } from './saved-surveys.ts'
import { listStoredNames, putIfAbsent, readSmallObject } from './small-objects.ts'

export const writeBrokerFinding = async (
  store: BackupStore,
  clusterId: string,
  finding: BrokerFinding,
  signal: AbortSignal,
): Promise<void> => {
  const text = `${JSON.stringify({ schema: 'kdr/brokers/1', ...v.parse(brokerFindingSchema, finding) })}\n`
  await putIfAbsent(store, `${toClusterFilePrefix('brokers', clusterId)}${Math.floor(finding.at)}.json`, text, signal)
}

/** Reads a cluster's last sign of life in the store, and the findings since. Throws if any of that is unreadable. */
export const readSavedStops = async (
  store: BackupStoreReader,
  cluster: { readonly id: string; readonly name: string },
  signal: AbortSignal,
) => {
  const { backups, damaged } = await scanBackupStore(store, signal)
  const own = backups.filter((one) => one.cluster_id === cluster.id || findFormerClusterId([one]) === cluster.id)
  const surveys = (await listSavedSurveys(store, signal)).filter((one) => canBelongToCluster(one, cluster.name))
  const at = [
    ...own.map(({ date }) => parseInstant(date)),
    ...damaged.map(({ name }) => parseBackupNameTime(name) || 0),
    ...surveys.map(({ takenAt }) => takenAt),
  ].reduce((latest, one) => Math.max(latest, one), 0)
  const last = own.findLast(({ name }) => !damaged.some((one) => one.name === name))
  const addresses = last ? (await loadManifestPair(store, last.name, signal)).manifest.kafka_brokers.split(',') : []

  const prefix = toClusterFilePrefix('brokers', cluster.id)
  const findings: BrokerFinding[] = []
  for (const name of await listStoredNames(store, prefix, signal))
    if (Number.parseInt(name.slice(prefix.length), 10) > at)
      findings.push(v.parse(brokerFindingSchema, JSON.parse(String(await readSmallObject(store, name, signal)))))
  return { at, addresses, findings }
}
