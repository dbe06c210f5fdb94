// Helps to choose the backup from which a completely lost cluster is rebuilt. A backup store may have the backups of
// several clusters, and a lost cluster cannot tell its id. So this file collects other facts that identify it, such as
// its broker addresses. The choice itself is made in src/backup/choose.
import type { BackupCriteria, BackupSearch } from '../../backup/choose/candidates.ts'
import { explainReadFailure } from '../../backup/choose/rebuild.ts'
import { findNewestBackupOfCluster, findStoredClusterId } from '../../backup/choose/stored-cluster-id.ts'
import type { ArchiveSource, RestoreOptions } from '../../backup/restore/options.ts'
import { omitUndefined } from '../../collections.ts'
import { KdrError, onCode } from '../../errors.ts'
import { kdr, type Message } from '../../model/advice.ts'
import { type Millis, seconds } from '../../units.ts'
import { findStore } from '../backups.ts'
import type { OperationPorts, StoreAccess } from '../ports.ts'
import type { World } from '../world.ts'

/** The timeout for asking the cluster for its id. It is short, because a lost cluster never answers. */
const CLUSTER_ID_TIMEOUT_MS: Millis = seconds(5)

/** Returns the id of the cluster that answers now and when its first broker started, or null if none answers. */
const findAnsweringCluster = async (
  { kafka, platform, clock }: World['ports'],
  signal: AbortSignal,
): Promise<BackupCriteria['answering']> => {
  const metadata = await kafka.metadata(clock.deadline(CLUSTER_ID_TIMEOUT_MS, signal)).catch(() => null)
  signal.throwIfAborted()
  if (metadata === null || metadata.clusterId === null) return null
  const nodes = await platform.members(clock.deadline(CLUSTER_ID_TIMEOUT_MS, signal)).catch(() => null)
  signal.throwIfAborted()
  if (nodes === null) return { id: metadata.clusterId, since: null }
  const brokers = nodes.filter(({ roles }) => roles.includes('broker'))
  const starts = brokers.flatMap(({ startedAt }) =>
    startedAt.known && startedAt.value !== null ? [startedAt.value] : [],
  )
  return { id: metadata.clusterId, since: Math.min(clock.now(), ...starts) }
}

const BACKUP_CHOICE_NODES_TIMEOUT_MS: Millis = seconds(5)

/**
 * Lists the addresses of this cluster's brokers: the configured ones, which may be a load balancer, and those of the
 * platform's nodes, even if they do not run.
 */
export const listOwnBrokerAddresses = async (
  { ports, settings, endpoints, plannedNodes = [] }: World,
  signal: AbortSignal,
): Promise<readonly string[]> => {
  const nodes = await ports.platform
    .members(ports.clock.deadline(BACKUP_CHOICE_NODES_TIMEOUT_MS, signal))
    .catch(() => [])
  signal.throwIfAborted()
  return [
    ...settings.bootstrap,
    ...endpoints,
    ...[...nodes, ...plannedNodes].flatMap(({ roles, addresses }) => (roles.includes('broker') ? addresses : [])),
  ]
}

interface CriteriaRequest extends Pick<BackupCriteria, 'name' | 'toTime'> {
  /** Whether all data of the cluster is lost. */
  readonly lost: boolean
}

/** Collects the facts by which a backup is recognised as one of this cluster. */
export const buildBackupCriteria = async (
  { stores, interrupt: { signal } }: OperationPorts,
  world: World,
  chosen: StoreAccess,
  request: CriteriaRequest,
): Promise<BackupCriteria> => {
  const { name, toTime, lost } = request
  const { ports } = world

  // If the cluster is lost, a new, empty one may answer in its place. Its id and start time help to rule out its
  // backups.
  const answering = lost ? await findAnsweringCluster(ports, signal) : null
  // If the store came from the path of a backup, the suggested command must name that folder too.
  const folder = findStore(stores)?.where === chosen.where ? '' : `${chosen.where}/`
  const command = (backup: string, ...flags: readonly string[]): Message =>
    kdr('recover', 'complete-loss', '--backup', `${folder}${backup}`, ...flags)

  return {
    name,
    toTime,
    endpoints: await listOwnBrokerAddresses(world, signal),
    isOnDocker: ports.platform.kind === 'docker',
    ...(world.settings.platform.kind === 'docker' && { project: world.settings.platform.project }),
    ...omitUndefined({ isOwn: ports.platform.rebuild?.saved?.isOwn }),
    answering: answering && world.isFailureAssumed ? { ...answering, isAssumedLost: true } : answering,
    now: ports.clock.now(),
    command,
  }
}

/** Looks for something of this cluster in the store. Returns null if there is no store yet. */
const searchStoreOfCluster = async <T>(
  ports: OperationPorts,
  world: World,
  find: (search: BackupSearch, cluster: string) => Promise<T | null>,
  signal: AbortSignal,
): Promise<T | null> => {
  const chosen = ports.stores.choose()
  // `isOwn` recognises the backups of Strimzi, whose clusters have no StatefulSet.
  const { isOwn: _, ...criteria } = await buildBackupCriteria(ports, world, chosen, {
    name: null,
    toTime: null,
    lost: false,
  })
  return chosen
    .use((store) => find({ store, criteria, opener: null, signal }, world.name))
    .catch(onCode(null, 'no-such-store'))
}

/** Reads the id that this cluster has in the store, or null if it has none. */
export const readStoredClusterId = (ports: OperationPorts, world: World, signal: AbortSignal) =>
  searchStoreOfCluster(ports, world, findStoredClusterId, signal)

/** Reads the name of this cluster's newest backup, or null if it has none. */
export const readNewestBackupName = (ports: OperationPorts, world: World, signal: AbortSignal) =>
  searchStoreOfCluster(ports, world, findNewestBackupOfCluster, signal)

/** Wraps `source`, so that its error for a damaged backup or a wrong key names the next best backup. */
export const withNextBestBackupHint = (
  source: ArchiveSource,
  ports: OperationPorts,
  world: World,
  backup: RestoreOptions,
): ArchiveSource => ({
  open: async (name, progress, signal, ...route) => {
    const explain = async (error: unknown): Promise<never> => {
      if (!(error instanceof KdrError) || (error.exit !== 'corrupt' && error.exit !== 'wrongKey')) throw error
      const chosen = ports.stores.at(backup.store)
      throw await chosen.use(async (store) => {
        const criteria = await buildBackupCriteria(ports, world, chosen, { name, toTime: backup.toTime, lost: true })
        return explainReadFailure({ store, criteria, opener: await chosen.loadKeyring(), signal }, error)
      })
    }

    const { precheck, ...chain } = await source.open(name, progress, signal, ...route).catch(explain)
    if (precheck === undefined) return chain
    return { ...chain, precheck: { ...precheck, run: (...given) => precheck.run(...given).catch(explain) } }
  },
})
