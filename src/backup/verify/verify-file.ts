// Checks every byte of a backup: the members must follow each other without a gap to the last byte, each must match the manifest,
// and segments must contain valid batches. Reports all problems.
import { KdrError } from '../../errors.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { sidecarName } from '../format/backup-manifest.ts'
import { CorruptArchive, Damage, type Problem } from '../format/damage.ts'
import type { Opener } from '../format/encryption.ts'
import { MANIFEST, type Manifest, type ManifestEntry, type Sidecar } from '../format/manifest.ts'
import type { Found } from '../format/manifest-index.ts'
import { parseManifest } from '../format/manifest-reader.ts'
import { openMember } from '../format/read-member.ts'
import { BLOCK, headProblem, mtimeOf, sizeInHead, tarHead } from '../format/tar-head.ts'
import { type Opened, readManifests } from '../read/read-archive.ts'
import { type Entries, openEntries } from '../read/read-entries.ts'
import { END } from './check-rows.ts'
import { segmentProblems } from './check-segment.ts'

/** The number of members to check in parallel, so that reading, hashing and inflating overlap. */
const AT_ONCE = 3
const LARGEST_PROVISIONAL = 64 << 20

/** Reports the bytes read so far and the total. */
export type VerifyProgress = (seen: number, total: number) => void

interface Member {
  readonly where: string
  readonly length: number
  /** The problems of the member, one line each. Throws Damage. */
  look(signal: AbortSignal): Promise<readonly string[]>
}

/** Checks the provisional manifest. Only its own header has its size. Throws Damage. */
const provisionalProblems = async (member: Buffer, manifest: Manifest): Promise<readonly string[]> => {
  const length = member.length < 4 ? 0 : member.readUInt32LE(member.length - 4)
  if (length < BLOCK || length > LARGEST_PROVISIONAL) throw new Damage('its gzip member is damaged')
  const tar = await openMember(member, length)
  const bytes = sizeInHead(tar, MANIFEST) ?? 0
  const head = tarHead(MANIFEST, bytes, 0).length
  const problem = headProblem(tar.subarray(0, head), MANIFEST, bytes, mtimeOf(manifest.backup_date))
  if (problem !== null) return [problem]
  if (tar.subarray(head + bytes).some((byte) => byte !== 0)) return ['there is data after its content']
  const found = parseManifest(tar.subarray(head, head + bytes), MANIFEST)
  const same = (['name', 'backup_date', 'backup_type', 'chain'] as const).filter((key) => JSON.stringify(found[key]) !== JSON.stringify(manifest[key]))
  return [...(found.status === 'in-progress' ? [] : [`its status is ${found.status}`]), ...same.map((key) => `its ${key} differs from the final manifest`)]
}

/** Returns the problems of one entry, one line each. Throws Damage. */
type EntryLook = (entries: Entries, found: Found, signal: AbortSignal) => Promise<readonly string[]>

const byDigest =
  (readable: boolean): EntryLook =>
  async (entries, found, signal) => {
    const { entry, segment } = found
    const sealed = entry.encrypted && !readable
    const { bytes, release } = await (sealed ? entries.sealed(entry, signal) : entries.opened(found, signal))
    try {
      return segment === null || sealed ? [] : segmentProblems(bytes, segment)
    } finally {
      release()
    }
  }

const byGlance: EntryLook = async (entries, { entry }, signal) => {
  await entries.glance(entry, signal)
  return []
}

/** The members of all parts, in order, without the final manifest, which kdr has already read. */
function* membersOf(
  store: BackupStoreReader,
  { sidecar, manifest, index }: Places,
  lookAt: (found: Found, signal: AbortSignal) => Promise<readonly string[]>,
): Generator<Member> {
  const rows = manifest.entries[Symbol.iterator]()
  let row = rows.next()
  for (const [before, { name, bytes }] of sidecar.parts.entries()) {
    const read = (start: number, length: number, signal: AbortSignal): Promise<Buffer> => store.read(name, { start, end: start + length }, signal)
    const rest = before + 1 === sidecar.parts.length ? sidecar.manifest.offset : bytes - END.length
    const begin = row.done !== true && row.value.part === before + 1 ? row.value.offset : rest
    yield { where: `${name}: provisional ${MANIFEST}`, length: begin, look: async (signal) => provisionalProblems(await read(0, begin, signal), manifest) }
    for (; row.done !== true && row.value.part === before + 1; row = rows.next()) {
      const entry: ManifestEntry = row.value
      const look = (signal: AbortSignal): Promise<readonly string[]> => lookAt(index.find(entry.path) ?? { entry, segment: null }, signal)
      yield { where: `${name}: ${entry.path}`, length: entry.length, look }
    }
    yield {
      where: `${name}: end`,
      length: END.length,
      look: async (signal) => ((await read(bytes - END.length, END.length, signal)).equals(END) ? [] : ['it does not end like a tar']),
    }
  }
}

/** Counts the bytes of all members one after the other. */
export interface Span {
  readonly from: number
  readonly to: number
}

const ALL: Span = { from: 0, to: Number.POSITIVE_INFINITY }

/** Those that begin in the span: so each member belongs to one of several spans. */
function* within(members: Iterable<Member>, { from, to }: Span): Generator<Member> {
  let at = 0
  for (const member of members) {
    if (at >= to) return
    if (at >= from) yield member
    at += member.length
  }
}

/** The bytes of all members. */
export const memberBytes = ({ bytes, manifest }: Sidecar): number => bytes - manifest.length

/** Turns an error about the backup into a problem. Throws any other error. */
const asProblem = (thrown: unknown, where: string): Problem => {
  if (thrown instanceof Damage) return { what: thrown.message, where }
  if (thrown instanceof CorruptArchive) return thrown.problem
  if (thrown instanceof KdrError && (thrown.code === 'archive-corrupt' || thrown.code === 'format-unknown')) return { what: thrown.message, where }
  throw thrown
}

/** The problems in the order of the members. */
const lookAtAll = async (members: Generator<Member>, progress: (seen: number) => void, signal: AbortSignal): Promise<readonly Problem[]> => {
  const found: { readonly at: number; readonly problems: readonly Problem[] }[] = []
  let [next, seen] = [0, 0]
  const lane = async (): Promise<void> => {
    for (let member = members.next(); member.done !== true; member = members.next()) {
      const { where, length, look } = member.value
      const at = next++
      signal.throwIfAborted()
      const problems = await look(signal).then(
        (all) => all.map((what) => ({ what, where })),
        (thrown: unknown) => [asProblem(thrown, where)],
      )
      if (problems.length > 0) found.push({ at, problems })
      seen += length
      progress(seen)
    }
  }
  await Promise.all(Array.from({ length: AT_ONCE }, lane))
  return found.sort((one, other) => one.at - other.at).flatMap(({ problems }) => problems)
}

/** What shows the places of all entries. */
type Places = Omit<Opened, 'problems'>

const lookAtEntries = (
  store: BackupStoreReader,
  opened: Places,
  opener: Opener | null,
  { look, span = ALL }: { readonly look: EntryLook; readonly span?: Span },
  progress: VerifyProgress,
  signal: AbortSignal,
): Promise<readonly Problem[]> => {
  const entries = openEntries(store, opened, opener, { summed: true })
  const members = membersOf(store, opened, (found, asked) => look(entries, found, asked))
  return lookAtAll(within(members, span), (seen) => progress(seen, memberBytes(opened.sidecar)), signal)
}

/**
 * All problems, in the order of their places. Without a key (`opener` null), checks encrypted entries only by their SHA-256. With `span`, only the
 * manifests and the members in it.
 * Throws `no-such-backup` (exit 23), `wrong-key` (exit 22), and the store's errors.
 */
export const verifyFile = async (
  store: BackupStoreReader,
  name: string,
  opener: Opener | null,
  progress: VerifyProgress,
  signal: AbortSignal,
  span?: Span,
): Promise<readonly Problem[]> => {
  let opened: Opened
  try {
    opened = await readManifests(store, name, signal)
  } catch (thrown) {
    return [asProblem(thrown, sidecarName(name))]
  }
  // With wrong places in the manifest, kdr cannot separate the entries.
  if (opened.problems.length > 0) return opened.problems
  return lookAtEntries(store, opened, opener, { look: byDigest(opener !== null), ...(span && { span }) }, progress, signal)
}

/** Checks only the first and the last member of each part: they show a part of another backup, and one that was not written to its end. */
export const glanceAtEnds = (store: BackupStoreReader, archive: Places, signal: AbortSignal): Promise<readonly Problem[]> =>
  lookAtAll(
    membersOf(store, archive, async () => []),
    () => {},
    signal,
  )

/**
 * Checks an open archive like verifyFile, but only by tar headers and CRC-32. This finds all accidental damage, as fast as kdr can
 * read the store.
 */
export const glanceAtArchive = (store: BackupStoreReader, archive: Places, progress: VerifyProgress, signal: AbortSignal): Promise<readonly Problem[]> =>
  lookAtEntries(store, archive, null, { look: byGlance }, progress, signal)
