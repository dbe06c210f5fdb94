// Reads from the manifests of a chain what the listing of a store cannot tell: whether an incomplete backup lacks
// records or only metadata, and how many records a restore of it has.
import { compact, sumBy } from '../../collections.ts'
import { advise, kdr } from '../../model/advice.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { type ArchiveManifest, createNextStartFinder } from '../format/manifest.ts'
import { tryReadManifest } from '../history/truncations.ts'
import { lacksOnlyMetadata, listMetadataLacks } from '../moment/borrow.ts'
import { describeParts } from '../moment/describe.ts'
import type { BackupCandidate } from './candidates.ts'

const PARALLEL_MANIFESTS = 8
/** The rows of the table of backups. */
export const MAX_CANDIDATE_ROWS = 8

/** For each topic, `lasting` counts the records that the next backup does not read again. */
const summarizeCandidate = (manifest: ArchiveManifest) => {
  const findNextStart = createNextStartFinder(manifest)
  const topics = new Map<string, { readonly all: number; readonly lasting: number }>()
  for (const row of manifest.partitions) {
    const { all = 0, lasting = 0 } = topics.get(row.topic) ?? {}
    const kept = row.segments.filter(({ baseOffset }) => BigInt(baseOffset) < BigInt(findNextStart(row)))
    topics.set(row.topic, { all: all + row.records, lasting: lasting + sumBy(kept, ({ records }) => records) })
  }
  return {
    topics,
    restarted: new Set(manifest.restarts?.map(({ topic }) => topic)),
    hasAllRecords: lacksOnlyMetadata(manifest) && manifest.topics.length > 0,
    lacks: describeParts(listMetadataLacks({ manifest })),
  }
}

type Summary = ReturnType<typeof summarizeCandidate>

/** `chain` has the newest backup first. */
const countCandidateRecords = (chain: readonly Summary[]): number =>
  sumBy(chain[0]?.topics.keys() ?? [], (topic) => {
    const first = chain.findIndex((one, at) => one.restarted.has(topic) || !chain[at + 1]?.topics.has(topic))
    return sumBy(
      chain.slice(0, first + 1).entries(),
      ([at, one]) => one.topics.get(topic)?.[at === 0 ? 'all' : 'lasting'] ?? 0,
    )
  })

/** Returns functions that read each manifest once. They throw the store's errors. */
export const createContentsReader = (store: BackupStoreReader, signal: AbortSignal) => {
  const summaries = new Map<string, Summary | null>()
  const read = async (name: string): Promise<Summary | null> => {
    if (!summaries.has(name)) {
      const manifest = await tryReadManifest(store, { name }, signal)
      summaries.set(name, manifest && summarizeCandidate(manifest))
    }
    return summaries.get(name) ?? null
  }

  /** Clears the defect of a chain whose incomplete backups lack only metadata. */
  const judgeLacks = async (candidate: BackupCandidate): Promise<BackupCandidate> => {
    const { name, defect } = candidate
    if (defect?.incompleteLinks === undefined) return candidate
    for (const link of defect.incompleteLinks) {
      if ((await read(link))?.hasAllRecords) continue
      const lack = link === name ? 'it lacks records' : `it continues ${link}, which is incomplete`
      return { ...candidate, defect: { kind: 'incomplete', why: advise`${lack}: ${kdr('backup', 'show', link)}` } }
    }
    const lacks = (await read(name))?.lacks
    return { ...candidate, defect: null, ...(lacks && { lacks }) }
  }

  /** Completes the candidates that the table shows. */
  const describeRows = async (all: readonly BackupCandidate[]): Promise<readonly BackupCandidate[]> => {
    const rows: BackupCandidate[] = []
    for (const one of all.slice(0, MAX_CANDIDATE_ROWS)) {
      const isReadable = one.defect?.kind !== 'damaged' && one.defect?.kind !== 'old-script' && !one.defect?.hasGaps
      const chain = compact(await mapConcurrently(isReadable ? one.links : [], PARALLEL_MANIFESTS, read))
      rows.push({
        ...(await judgeLacks(one)),
        ...(chain.length === one.links.length && { records: countCandidateRecords(chain) }),
      })
    }
    return [...rows, ...all.slice(MAX_CANDIDATE_ROWS)]
  }
  return { judgeLacks, describeRows }
}
