// Compares the inventory of the cluster with that of a baseline, for `kdr assess`. Lost records are left to the
// assessment of each partition, which also knows leader epochs and earlier restores, and gets the rollbacks from here.

import type { BackupManifest } from '../../../backup/format/manifest.ts'
import { backupToInventory } from '../../../backup/read/backup-inventory.ts'
import { scanStoreFor } from '../../../backup/read/catalog.ts'
import { isSavedCopy } from '../../../backup/read/chain-ids.ts'
import { openArchive } from '../../../backup/read/read-archive.ts'
import { findRolledBackLogs, type RolledBackOffsets } from '../../../backup/resets/rolled-back-logs.ts'
import { onCode } from '../../../errors.ts'
import { isDataTopic } from '../../../judgement/loss/assess.ts'
import type { AssessBaseline } from '../../../judgement/loss/partition.ts'
import { compareInventories, type InventoryComparison, type MissingKind } from '../../../model/inventory/compare.ts'
import {
  filterInventoryTopics,
  type Inventory,
  savedSurveyToInventory,
  toUnknownInventory,
} from '../../../model/inventory/inventory.ts'
import { type Known, toKnown, unknown } from '../../../model/known.ts'
import { isMirrorOwnTopic } from '../../../model/pair/mirror.ts'
import type { SavedSurvey } from '../../../model/saved-survey.ts'
import type { World } from '../../../operations/world.ts'
import type { BackupStoreReader } from '../../../ports/backup-store.ts'
import type { ReadPorts } from '../../../ports/world.ts'
import { readClusterInventory } from '../../../survey/inventory.ts'
import { readReporterTopics } from '../../../survey/reporter-topics.ts'
import { minutes, parseInstant } from '../../../units.ts'
import type { Invocation } from '../../invocation.ts'
import {
  chooseBackupStore,
  findBackupStore,
  loadDecryptionKeys,
  withoutOutageWait,
  withStore,
} from '../../wiring/backup-store.ts'
import { isArchiveFileName, parseAgainstFlag } from './baseline.ts'

export interface BaselineComparison extends InventoryComparison {
  /** The backup whose metadata was compared, or null. */
  readonly backup: string | null
}

const ASSESS_READ_TIMEOUT_MS = minutes(2)

const findBackupBefore = (backups: readonly BackupManifest[], { clusterId, takenAt }: SavedSurvey) =>
  backups.findLast(
    (backup) => backup.cluster_id === clusterId && !isSavedCopy(backup) && parseInstant(backup.date) <= takenAt,
  )

const chooseBaselineStore = (invocation: Invocation) => {
  const given = parseAgainstFlag(invocation).name ?? ''
  return isArchiveFileName(given) ? chooseBackupStore(invocation, given) : findBackupStore(invocation)
}

const listBackupsNearBaseline = async (store: BackupStoreReader, against: AssessBaseline, signal: AbortSignal) => {
  const around = [against.kind === 'backup' ? against.name : against.survey.takenAt]
  return (await scanStoreFor(store, { around }, signal)).backups
}

/** Reads the baseline if it is a backup, and otherwise the last backup before it. Returns null if there is none. */
const readBaselineBackup = async (invocation: Invocation, against: AssessBaseline) => {
  const { signal } = invocation.interruption
  const chosen = chooseBaselineStore(invocation)
  if (chosen === null) return null
  return withStore(withoutOutageWait(chosen), async (store) => {
    const name =
      against.kind === 'backup'
        ? against.name
        : findBackupBefore(await listBackupsNearBaseline(store, against, signal), against.survey)?.name
    if (name === undefined) return null
    const archive = await openArchive(store, name, await loadDecryptionKeys(chosen), signal)
    return {
      name,
      inventory: backupToInventory(archive.manifest, await toKnown(archive.metadata(signal), name, signal)),
    }
  })
}

/** Compares the logs with the records of the same backup. Without such a backup, it finds no rollback. */
export const findRollbacksSince = async (
  invocation: Invocation,
  ports: ReadPorts,
  against: AssessBaseline,
  now: SavedSurvey,
): Promise<ReadonlyMap<string, RolledBackOffsets>> => {
  const { signal } = invocation.interruption
  const chosen = against.kind === 'cluster' ? null : chooseBaselineStore(invocation)
  if (chosen === null) return new Map()
  return withStore(withoutOutageWait(chosen), async (store) => {
    const backups = await listBackupsNearBaseline(store, against, signal)
    const backup =
      against.kind === 'backup'
        ? backups.find(({ name }) => name === against.name)
        : findBackupBefore(backups, against.survey)
    return backup === undefined ? new Map() : findRolledBackLogs({ ...ports, store }, { backup, backups }, now, signal)
  }).catch(onCode(new Map(), 'no-such-store'))
}

/** Gives a saved state the parts that only a backup has. `lack` stands for the settings of the other topics. */
const addMetadata = (saved: Inventory, backup: Inventory, lack: Known<never>): Inventory => {
  const topics = Array.from(saved.topics, ([name, topic]) => {
    const backedUp = backup.topics.get(name)
    return [name, { ...topic, overrides: backedUp && backedUp.id === topic.id ? backedUp.overrides : lack }] as const
  })
  return { ...backup, topics: new Map(topics), complete: saved.complete, groups: saved.groups }
}

/** A mirror may put the alias of its source before the name of each copy. */
const addOriginalNames = (standby: Inventory): Inventory => {
  const originals = Array.from(standby.topics, ([name, topic]) => [name.slice(name.indexOf('.') + 1), topic] as const)
  return { ...standby, topics: new Map([...originals, ...standby.topics]) }
}

/** Throws only if the command is interrupted: a part that kdr cannot read is reported as not compared. */
export const compareWithBaseline = async (
  invocation: Invocation,
  { ports, settings }: World,
  against: AssessBaseline,
  now: SavedSurvey,
): Promise<BaselineComparison> => {
  const { signal } = invocation.interruption
  const reporterTopics = await readReporterTopics(ports, signal)
  const compare = (earlier: Inventory, later: Inventory, backup: string | null = null): BaselineComparison => {
    const gap = against.kind === 'cluster' ? 'mirror' : 'time'
    const { missing, uncompared } = compareInventories(
      filterInventoryTopics(earlier, (topic) => isDataTopic(topic, reporterTopics)),
      later,
      gap,
    )
    const isShown = ({ kind }: { readonly kind: MissingKind }) => kind !== 'records' && kind !== 'topic-id'
    return { backup, missing: missing.filter(isShown), uncompared: uncompared.filter(isShown) }
  }

  const [saved, present] = [savedSurveyToInventory(against.survey), savedSurveyToInventory(now)]
  if (against.kind === 'cluster') {
    const isCopied = (topic: string) => !isMirrorOwnTopic(topic, [topic.split('.')[0] || topic])
    return compare(filterInventoryTopics(saved, isCopied), addOriginalNames(present))
  }
  const backup = await toKnown(readBaselineBackup(invocation, against), 'backup store', signal)
  if (!backup.known) return compare(addMetadata(saved, toUnknownInventory(backup), backup), present)
  if (backup.value === null) return compare(saved, present)

  const { name, inventory } = backup.value
  const deadline = ports.clock.deadline(ASSESS_READ_TIMEOUT_MS, signal)
  const live = await toKnown(readClusterInventory(ports, settings.schemaRegistry.topic, deadline), 'Kafka', signal)
  const lack = unknown('the backup does not have every topic', name)
  const earlier = against.kind === 'backup' ? inventory : addMetadata(saved, inventory, lack)
  return compare(earlier, live.known ? live.value : toUnknownInventory(live), name)
}
