// What the id of a chain says.
import type { BackupManifest } from '../format/manifest.ts'

/** The beginning of the chain id of a topic that kdr recover topic has saved before it deleted it. */
export const SAVED_COPY_CHAIN_PREFIX = 'saved-'

/** Such a copy has one topic that no longer exists: it is not `latest`, and no backup continues it. */
export const isSavedCopy = ({ chain }: Pick<BackupManifest, 'chain'>): boolean =>
  chain.sequence === 0 && chain.id.startsWith(SAVED_COPY_CHAIN_PREFIX)
