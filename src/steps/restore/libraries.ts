// Finds out, before a restore changes anything, whether it needs a compression library that this machine lacks. A
// restore that needs none of the missing ones goes ahead.

import { withBorrowedBuffer } from '../../backup/read/read-entries.ts'
import { listStoredPartitions, readStoredSegment } from '../../backup/read/stored-partitions.ts'
import type { RestoreChain, RestoreOptions } from '../../backup/restore/options.ts'
import { selectTopicsToRestore } from '../../backup/restore/select-topics.ts'
import { MissingLibraryError } from '../../errors.ts'
import { walkBatches } from '../../model/batches/batch.ts'
import { loadCodec } from '../../model/batches/compression.ts'
import { findMissingLibraries } from '../../model/batches/native-libraries.ts'
import { FILLER_CODEC } from '../../model/batches/rewrite.ts'
import type { ReadWorld } from '../../ports/world.ts'

/** Loads every codec of the selected topics. No manifest lists the producers' codecs, so this reads all records. */
const loadCodecsOfBackup = async (chain: RestoreChain, options: RestoreOptions, signal: AbortSignal) => {
  const metadata = await chain.archives.at(-1)?.metadata(signal)
  const topics = selectTopicsToRestore(metadata?.topics ?? [], options).topics.map(({ source }) => source.name)
  const partitions = listStoredPartitions(chain.archives, topics)
  if (options.offsets !== 'mapped' && partitions.some(({ first }) => first > 0n)) loadCodec(FILLER_CODEC)
  for (const { segments } of partitions)
    for (const segment of segments)
      await withBorrowedBuffer(readStoredSegment(segment, signal), (bytes) => {
        for (const { codec } of walkBatches(bytes)) loadCodec(codec)
      })
}

export const canBuildFiller = (): boolean => {
  try {
    loadCodec(FILLER_CODEC)
    return true
  } catch (error) {
    if (error instanceof MissingLibraryError) return false
    throw error
  }
}

/** The chains that this process has read, and found to need no missing library. */
const checkedChains = new WeakSet<RestoreChain['archives']>()

/** Throws MissingLibraryError if the restore needs a missing library. Also throws the errors of reading the backup. */
export const requireLibraries = async (
  { reportProgress }: Pick<ReadWorld, 'reportProgress'>,
  chain: RestoreChain,
  options: RestoreOptions,
  signal: AbortSignal,
): Promise<void> => {
  const [missing] = options.what === 'metadata' ? [] : findMissingLibraries()
  if (missing === undefined || checkedChains.has(chain.archives)) return

  reportProgress({ detail: `${missing.message}. Reading the backup, to see whether this restore needs it` })
  await loadCodecsOfBackup(chain, options, signal)
  checkedChains.add(chain.archives)
}

/** Returns the refusal of a restore that needs a missing library, or null. Throws the errors of reading the backup. */
export const refuseMissingLibrary = (...args: Parameters<typeof requireLibraries>) =>
  requireLibraries(...args).then(
    () => null,
    (error: unknown) => {
      if (error instanceof MissingLibraryError) return { blocked: error.message, hint: error.hint }
      throw error
    },
  )
