// Backs up the topics that a restore has already finished and opened to clients. After the loss of a cluster, kdr
// protect pauses its usual backups until everything is restored. That may take hours, and clients write to the opened
// topics meanwhile.
//
// These backups go into a folder of their own in the store. Among the others, one of them would become `latest`, and a
// restore that begins again would lack every other topic.
//
// Each rebuild has its own folder. After a second loss, kdr is still paused on the same backup, and the folder of the
// first rebuild has the only copy of what clients wrote in between. Its `latest` must stay what it is.
import { joinTruncated } from '../../collections.ts'
import { onCode } from '../../errors.ts'
import { advise } from '../../model/advice.ts'
import type { BackupStore } from '../../ports/backup-store.ts'
import { createBackup } from '../create/create-backup.ts'
import { type ClusterExtent, isSameRebuild, measureCluster } from '../history/cluster-extents.ts'
import { scanBackupStore } from '../read/catalog.ts'
import { openArchive } from '../read/read-archive.ts'
import { formatFolderRestore, getOpenedFolderName } from './opened-folders.ts'
import type { ProtectSetup, ProtectStatus } from './status.ts'

export interface OpenedTopics {
  /** The name of the last backup before the loss. */
  readonly after: string
  readonly topics: readonly string[]
  /** The cluster's id and topics at the time when these topics were found open. */
  readonly cluster: ClusterExtent
}

/** Returns whether the folder is empty, or its backups were made since the cluster's latest rebuild. */
const isFolderOf = async (cluster: ClusterExtent, folder: BackupStore, signal: AbortSignal): Promise<boolean> => {
  const last = (await scanBackupStore(folder, signal)).backups.at(-1)
  if (last === undefined) return true

  const archive = await openArchive(folder, last.name, null, signal).catch(onCode(null, 'archive-corrupt'))
  if (archive === null) return false
  return isSameRebuild(measureCluster(archive.manifest.cluster_id, archive.manifest.partitions), cluster)
}

/** Makes the backups of the opened topics, in the folder of the present rebuild. */
export class OpenedTopicsBackup {
  readonly #setup: ProtectSetup
  readonly #status: ProtectStatus
  /** The folder and the topics as they were last logged. */
  #announced = ''

  constructor(setup: ProtectSetup, status: ProtectStatus) {
    this.#setup = setup
    this.#status = status
  }

  /**
   * Makes a full backup of the opened topics the first time, and then incremental ones. Does nothing if `opened` is
   * null.
   */
  async backUp(opened: OpenedTopics | null, signal: AbortSignal): Promise<void> {
    const { options, ports, withFolder } = this.#setup
    if (opened === null || withFolder === undefined) return

    const { backup, kafka, clock } = ports
    if (!(await this.#isStillOpen(opened, signal))) return

    // Try the numbered folders in order, until one is empty or belongs to the present rebuild.
    const earlier: string[] = []
    for (;;) {
      const { location, isOwn } = await withFolder(
        getOpenedFolderName(opened.after, earlier.length + 1),
        async (store) => {
          if (!(await isFolderOf(opened.cluster, store, signal))) return { location: store.location, isOwn: false }

          this.#announce(opened, store.location, earlier)
          // The Schema Registry may not run yet, and the backup from before the loss has its schemas.
          const source = { backup, kafka, clock, store, schemas: async () => null }
          await createBackup({ ...options, type: 'auto', topics: opened.topics }, source, () => {}, signal)
          return { location: store.location, isOwn: true }
        },
      )
      if (isOwn) return
      earlier.push(location)
    }
  }

  /**
   * Returns whether these topics still exist with the same ids. If not, the cluster was lost again since they were
   * found.
   */
  async #isStillOpen({ topics, cluster }: OpenedTopics, signal: AbortSignal): Promise<boolean> {
    const live = await this.#setup.ports.backup.topics(topics, signal)
    return (
      live.clusterId === cluster.clusterId &&
      live.topics.length > 0 &&
      live.topics.every(({ name, id }) => cluster.topics.get(name)?.id === id)
    )
  }

  /**
   * Logs where these backups go, whenever that changes. `earlier` has the folders of earlier rebuilds, oldest first.
   */
  #announce({ topics }: OpenedTopics, location: string, earlier: readonly string[]): void {
    const announcement = `${location} ${joinTruncated(topics)}`
    if (announcement === this.#announced) return

    this.#announced = announcement

    const text = advise`until the restore has ended, kdr backs up ${joinTruncated(topics)} to ${location}. If the cluster is lost again,
        rebuild it, then run ${formatFolderRestore(location)}`

    this.#status.log('info', text)
    for (const folder of earlier)
      this.#status.log(
        'warning',
        advise`topics were lost or recreated again, and what clients wrote to them before is only in ${folder}. To bring it
          back, stop their clients, then run ${formatFolderRestore(folder)}. That deletes all newer records in the
          topics of that folder, so back those up first`,
      )
  }
}
