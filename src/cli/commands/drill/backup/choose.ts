// Chooses the backup for `kdr drill complete-loss --backup-of CLUSTER`, which restores a real backup into a temporary
// cluster as a test.
//
// Several clusters may share a backup store. Other commands ask the cluster for its id to find its backups, but this
// drill must not connect to it. So it compares the configured broker addresses with those that each backup has
// recorded.

import { chooseLatest } from '../../../../backup/choose/latest.ts'
import { findNewestWholeBackup } from '../../../../backup/choose/whole-cluster.ts'
import type { ArchiveManifest, BackupManifest } from '../../../../backup/format/manifest.ts'
import { listClusterHistory } from '../../../../backup/history/predecessors.ts'
import { findBackup } from '../../../../backup/read/catalog.ts'
import { linkBackups } from '../../../../backup/read/links.ts'
import type { ClusterSection } from '../../../../config/schema.ts'
import { formatDidYouMean } from '../../../../config/suggest.ts'
import type { BackupDrillProblem } from '../../../../drill/backup/report.ts'
import { KdrError, usageError } from '../../../../errors.ts'
import { advise, kdr } from '../../../../model/advice.ts'
import { resolveBackupName } from '../../../../operations/backup-names.ts'
import type { BackupStoreReader } from '../../../../ports/backup-store.ts'
import type { Invocation } from '../../../invocation.ts'
import { loadCommandConfig } from '../../../wiring/cluster-names.ts'

export interface ConfiguredClusters {
  /** The cluster whose backup is drilled. */
  readonly name: string
  /** The sections of all clusters in the configuration file. Their secrets are not read. */
  readonly sections: Readonly<Record<string, ClusterSection>>
}

/** Reads the clusters of the configuration. Throws `cluster-not-found` (exit 2) if `name` is not among them. */
export const readConfiguredClusters = (invocation: Invocation, name: string): ConfiguredClusters => {
  const { path, settings } = loadCommandConfig(invocation)
  const sections = settings.clusters ?? {}
  const names = Object.keys(sections)
  if (names.includes(name)) return { name, sections }

  throw usageError(
    `--backup-of needs a configured cluster, and ${path ?? 'the configuration'} has no cluster ${name}` +
      formatDidYouMean(name, names),
    names.length === 0
      ? advise`describe the cluster and its backup store first: ${kdr('config', 'init')}`
      : `name one of ${names.join(', ')}`,
    'cluster-not-found',
  )
}

/** Whether one of these brokers is a configured address of the cluster, or a service in its Kubernetes namespace. */
const hasBrokerOf = (section: ClusterSection | undefined, brokers: readonly string[]): boolean => {
  const namespace = section?.platform?.kubernetes?.namespace
  return brokers.some(
    (broker) =>
      section?.kafka?.bootstrap?.includes(broker) === true ||
      (namespace !== undefined && broker.includes(`.${namespace}.svc`)),
  )
}

/**
 * Throws `no-such-backup` (exit 23) if the backup belongs to another configured cluster. That can happen if clusters
 * share a store in which only one of them has backups.
 */
export const requireOwnBackup = ({ name, sections }: ConfiguredClusters, manifest: ArchiveManifest): void => {
  const brokers = manifest.kafka_brokers.split(',')
  const owner = Object.keys(sections).find((each) => hasBrokerOf(sections[each], brokers))
  if (owner === undefined || hasBrokerOf(sections[name], brokers)) return

  throw new KdrError(
    `${manifest.name} is a backup of ${owner}, not of ${name}: its brokers are ${brokers.join(', ')}`,
    {
      code: 'no-such-backup',
      exit: 'noSuchStore',
      hint: `make a backup of ${name} first, or name one with --backup`,
    },
  )
}

interface DrillBackupChoice {
  readonly backup: BackupManifest
  /** The later backups that kdr cannot read. A drill of an older backup must not hide them. */
  readonly problems: readonly BackupDrillProblem[]
}

/**
 * Chooses the backup that `named` gives, or else the newest one of the whole cluster. Throws `no-such-backup` (exit
 * 23), `several-clusters` (exit 2), and the store's errors.
 */
export const chooseDrillBackup = async (
  store: BackupStoreReader,
  { name, sections }: ConfiguredClusters,
  named: string | undefined,
  signal: AbortSignal,
): Promise<DrillBackupChoice> => {
  if (named !== undefined && named !== 'latest')
    return { backup: await findBackup(store, await resolveBackupName(store, named, signal), signal), problems: [] }

  const target = {
    id: null,
    endpoints: sections[name]?.kafka?.bootstrap ?? [],
    isOwn: (brokers: readonly string[]) => hasBrokerOf(sections[name], brokers),
    command: (backup: string) => kdr('drill', 'complete-loss', '--backup-of', name, '--backup', backup),
  }
  const { backup, listing, passedOver } = await chooseLatest(store, { identify: async () => target }, signal)

  // The latest backup may have only some topics. Look back from it for the newest usable one of the whole cluster.
  const links = linkBackups(listing)
  const history = listClusterHistory(listing.backups, backup.cluster_id)
  const older = history.slice(0, history.indexOf(backup)).filter((each) => links.isUsable(each.name))
  const { whole } = await findNewestWholeBackup(store, [...older, backup], signal)

  return {
    backup: whole ?? backup,
    problems: passedOver.map((later) => ({
      kind: 'damaged',
      what: `the later backup ${later.name} cannot be read: ${later.why}`,
    })),
  }
}
