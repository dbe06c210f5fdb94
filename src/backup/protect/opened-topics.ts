// Backs up the topics that a restore has already opened, while kdr protect is paused for the rest of the cluster. Their
// clients write again, and the other topics may take hours.
//
// These backups go into a folder of their own in the store. Among the others, one of them would become `latest`, and a
// restore that begins again would lack every other topic.
import { joinTruncated } from '../../collections.ts'
import { kdr } from '../../model/kdr-command.ts'
import { createBackup } from '../create/create-backup.ts'
import type { ProtectSetup, ProtectStatus } from './status.ts'

export interface OpenedTopics {
  /** The name of the last backup before the loss. */
  readonly after: string
  readonly topics: readonly string[]
}

export class OpenedTopicsBackup {
  readonly #setup: ProtectSetup
  readonly #status: ProtectStatus
  /** The text with which the log has last named these backups. */
  #announced = ''

  constructor(setup: ProtectSetup, status: ProtectStatus) {
    this.#setup = setup
    this.#status = status
  }

  /** Makes a full backup of these topics the first time, and then incremental ones. Does nothing for null. */
  async backUp(opened: OpenedTopics | null, signal: AbortSignal): Promise<void> {
    const { options, ports, withFolder } = this.#setup
    if (opened === null || withFolder === undefined) return
    const { backup, kafka, clock } = ports

    const location = await withFolder(`opened-after-${opened.after}`, async (store) => {
      // The Schema Registry may not run yet, and the backup from before the loss has its schemas.
      const source = { backup, kafka, clock, store, schemas: async () => null }
      await createBackup({ ...options, type: 'auto', topics: opened.topics }, source, () => {}, signal)
      return store.location
    })

    const text =
      `until the restore has ended, kdr backs up ${joinTruncated(opened.topics)} to ${location}. After a second loss, ` +
      `rebuild the cluster, then run ${kdr('backup', 'restore', 'latest', 'all', '--store', location, '--existing', 'recreate')}`
    if (text !== this.#announced) this.#status.log('info', text)
    this.#announced = text
  }
}
