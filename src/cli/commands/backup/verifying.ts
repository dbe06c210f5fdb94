// Reads a chain of backups, or the share of one of several workers, and notes every problem.
import { CorruptArchive, type Problem } from '../../../backup/format/damage.ts'
import type { Opener } from '../../../backup/format/encryption.ts'
import type { Archive } from '../../../backup/read/read-archive.ts'
import type { Extent, Findings, Found, Share, Verified } from '../../../backup/verify/findings.ts'
import { KdrError } from '../../../errors.ts'
import type { BackupStoreReader } from '../../../ports/backup-store.ts'
import type { TransferLine } from '../../output/transfer.ts'
import type { Link } from './chain-links.ts'
import { gapsOf, gapWords } from './output.ts'

export interface Task {
  readonly store: BackupStoreReader
  readonly opener: Opener | null
  readonly level: Verified['level']
  readonly share: Share
  readonly line: Pick<TransferLine, 'tell'>
  readonly signal: AbortSignal
}

const isCorrupt = (thrown: unknown): thrown is KdrError => thrown instanceof KdrError && thrown.exit === 'corrupt'

/** Turns errors about damage into findings. A wrong key or an unreachable store ends the verification. */
const asProblem = async (work: () => Promise<readonly Problem[]>, where: string): Promise<readonly Problem[]> => {
  try {
    return await work()
  } catch (thrown) {
    if (!isCorrupt(thrown)) throw thrown
    return [thrown instanceof CorruptArchive ? thrown.problem : { what: thrown.message, where }]
  }
}

interface Counted<T> {
  readonly found: T
  readonly seen: number
  readonly whole: number
}

/** Checks the files of the chain, the oldest first. Every share has the same number of bytes. */
const checkFiles = async ({ store, opener, level, share, line, signal }: Task, links: readonly Link[]): Promise<Counted<readonly Problem[]>> => {
  const { memberBytes, verifyFile } = await import('../../../backup/verify/verify-file.ts')
  const found = links.flatMap(({ problem }) => problem ?? [])
  const whole = links.reduce((sum, { sidecar }) => sum + (sidecar === null ? 0 : memberBytes(sidecar)), 0)
  const [from, to] = [Math.floor((whole * share.index) / share.of), Math.floor((whole * (share.index + 1)) / share.of)]
  // The records are decoded in a second round.
  const rounds = level === 'file' ? 1 : 2
  let [first, before] = [0, 0]
  for (const { name, sidecar } of links) {
    if (sidecar === null) continue
    const last = first + memberBytes(sidecar)
    if (from < last && to > first) {
      let now = 0
      const told = (bytes: number): void => {
        now = bytes
        line.tell({ doing: `reading ${name}`, bytes: before + bytes, records: null, share: Math.min(1, (before + bytes) / (to - from)) / rounds })
      }
      found.push(...(await asProblem(() => verifyFile(store, name, opener, told, signal, { from: from - first, to: to - first }), name)))
      before += now
    }
    first = last
  }
  // Members are not cut, so a share has a little more or less than its part.
  line.tell({ doing: `reading ${links.at(-1)?.name}`, bytes: before, records: null, share: 1 / rounds })
  return { found, seen: before, whole }
}

/** The missing parts of an incomplete backup. */
export const lackingOf = ({ manifest }: Archive): readonly Problem[] =>
  manifest.status === 'complete'
    ? []
    : [
        ...manifest.incomplete.map((what) => ({ what, where: manifest.name })),
        ...gapsOf(manifest.partitions).map((gap) => ({ what: `gap: ${gapWords(gap)}`, where: manifest.name })),
      ]

const SEALED = 'this backup is encrypted and kdr has no key: the digest of every entry is right, but kdr could not check the contents'

/** The lists of topics at file level. */
const checkLists = async (archive: Archive, { opener, signal }: Task): Promise<readonly Found[]> => {
  const { name, encryption } = archive.manifest
  if (encryption !== null && opener === null) return [{ at: -1, problems: [], warnings: [{ what: SEALED, where: name }] }]
  const { metadataProblems } = await import('../../../backup/verify/check-metadata.ts')
  return [{ at: -1, problems: await asProblem(async () => metadataProblems(archive.manifest, await archive.metadata(signal)), name), warnings: [] }]
}

/** Decodes every batch. A partition belongs to one share. */
const checkRecords = async (
  archives: readonly Archive[],
  task: Task,
  already: number,
): Promise<Counted<readonly (readonly Found[])[]> & { records: number }> => {
  const { share, line, signal } = task
  const [{ verifyRecords }, { balance }] = await Promise.all([import('../../../backup/verify/verify-records.ts'), import('../../../backup/shards/balance.ts')])
  const sizes = archives.flatMap(({ manifest }) => Array.from(manifest.partitions, ({ bytes }) => ({ bytes })))
  const shareOf = balance(sizes, share.of)
  const own = sizes.reduce((sum, { bytes }, at) => sum + (shareOf[at] === share.index ? bytes : 0), 0)
  const found: (readonly Found[])[] = []
  let [first, seen, records, decoded] = [0, 0, 0, 0]
  for (const archive of archives) {
    const before = first
    const part = { lists: share.index === 0, has: (at: number): boolean => shareOf[before + at] === share.index }
    let now = 0
    const told = (bytes: number): void => {
      now = bytes
      const done = own === 0 ? 1 : Math.min(1, (decoded + bytes) / own)
      line.tell({ doing: `decoding ${archive.manifest.name}`, bytes: already + decoded + bytes, records, share: (1 + done) / 2 })
    }
    const result = await verifyRecords(archive, told, signal, part)
    found.push(result.found)
    records += result.records
    seen += result.partitions
    decoded += now
    first += archive.manifest.partitions.length
  }
  line.tell({ doing: `decoding ${archives.at(-1)?.manifest.name}`, bytes: already + decoded, records, share: 1 })
  return { found, records, seen, whole: sizes.length }
}

/** Throws errors of the store and the key. */
export const look = async (task: Task, links: readonly Link[]): Promise<Findings> => {
  const { store, opener, level, share, signal } = task
  const files = await checkFiles(task, links)
  const extent = (partitions: number, of: 'seen' | 'whole'): Extent => ({ bytes: files[of], partitions })
  const findings: Findings = {
    schema: 'kdr/verified-share/1',
    chain: links.map(({ name, sidecar }) => ({ name, sha256: sidecar?.manifest.sha256 ?? null })),
    files: files.found,
    broken: [],
    contents: [],
    lacking: [],
    records: null,
    seen: extent(0, 'seen'),
    whole: extent(0, 'whole'),
  }
  const leads = share.index === 0
  if (files.found.length > 0 || (!leads && level === 'file')) return findings
  const last = links.at(-1)?.name ?? ''
  if (leads) {
    const { openChain } = await import('../../../backup/read/chain.ts')
    const broken = await asProblem(async () => {
      await openChain(store, last, opener, signal)
      return []
    }, last)
    if (broken.length > 0) return { ...findings, broken }
  }
  const { openArchive } = await import('../../../backup/read/read-archive.ts')
  const archives: Archive[] = []
  const contents: (readonly Found[])[] = []
  let read: Findings = findings
  // Every share reads all manifests and lists. Their damage may be in the bytes of another one.
  const damaged = await asProblem(async () => {
    for (const { name } of links) archives.push(await openArchive(store, name, opener, signal))
    if (level === 'file') for (const archive of archives) contents.push(await checkLists(archive, task))
    else {
      const { found, records, seen, whole } = await checkRecords(archives, task, files.seen)
      contents.push(...found)
      read = { ...findings, contents, records, seen: extent(seen, 'seen'), whole: extent(whole, 'whole') }
    }
    return []
  }, last)
  if (damaged.length > 0) return { ...findings, files: damaged }
  if (!leads) return read
  const { begunAnew } = await import('../../../backup/restore/stored.ts')
  const recreated = [...begunAnew(archives, archives.at(-1)?.manifest.topics ?? [])].map(([topic, where]) => ({
    what: `${topic} was deleted and recreated within the chain: a restore brings back the topic that begins here`,
    where,
  }))
  const empty = archives.at(-1)?.manifest.topics.length === 0 ? [{ what: 'it has no topic, so a restore brings back no record', where: last }] : []
  return { ...read, contents: [...contents, [{ at: 0, problems: [], warnings: [...recreated, ...empty] }]], lacking: archives.flatMap(lackingOf) }
}
