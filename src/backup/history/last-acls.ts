// Says who could read a topic before it was deleted. A teardown often deletes the ACLs first, and the last backup of
// the topic has then recorded it as open. So if the topic lost a DENY or its last ACL in the disaster window before that
// backup, its ACLs from before count.
import { CLOSING_PRINCIPAL, indexAcls, narrowAcl } from '../../model/acls.ts'
import { type AclBinding, toAclKey } from '../../model/contents.ts'
import { type Instant, parseInstant } from '../../units.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { decodeMetadataLack } from '../format/stored-reasons.ts'
import { scanBackupStore } from '../read/catalog.ts'
import { isSavedCopy } from '../read/chain-ids.ts'
import type { OpenedStore } from '../read/opened-store.ts'
import { createArchiveOpener } from '../read/read-archive.ts'
import { tryReadNotes } from '../store/reset-notes.ts'
import { skipUnreadable } from './cluster-states.ts'
import { isSameLife, type SeenLife } from './lives.ts'
import { findNotedBackup } from './noted-losses.ts'
import { isLoadNote } from './notes.ts'
import { listProvenIds } from './predecessors.ts'
import { findLastPassing, sampleChanges } from './search.ts'
import { DISASTER_WINDOW_MS } from './truncations.ts'

type Acls = readonly AclBinding[]

export interface LastAcls {
  /** The ACLs that say who could read the topic. */
  readonly deciding: Acls
  /** The deciding ACLs, and all that the topic has had since. */
  readonly all: Acls
  /** Whether they are from before the loss of a DENY or of the last ACL. */
  readonly areEarlier: boolean
}

/** What one backup has of the wanted topics. */
interface AclState {
  readonly topics: ReadonlyMap<string, { readonly id: string | null }>
  readonly leftOut: ReadonlySet<string>
  /** Null if the backup could not read them. */
  readonly acls: ReadonlyMap<string, Acls> | null
}

export const lacksAcls = (incomplete: readonly string[]): boolean =>
  incomplete.some((why) => decodeMetadataLack(why)?.part === 'acls')

const hasLostProtection = (topic: string, before: Acls, after: Acls): boolean => {
  const toKey = (acl: AclBinding) => toAclKey(narrowAcl(acl, topic))
  const kept = new Set(after.map(toKey))
  const isLost = (acl: AclBinding) =>
    acl.permission === 'DENY' && acl.principal !== CLOSING_PRINCIPAL && !kept.has(toKey(acl))
  return after.length === 0 ? before.length > 0 : before.some(isLost)
}

/** `states` has the newest first. Returns null if none has the ACLs of this life. */
const judgeStates = ({ name, id }: SeenLife, states: readonly AclState[]): LastAcls | null => {
  const lists: Acls[] = []
  for (const { topics, leftOut, acls } of states) {
    if (!leftOut.has(name) && !isSameLife(topics.get(name), id)) break
    if (acls !== null) lists.push(acls.get(name) ?? [])
  }
  const at = lists.findLastIndex((acls, index) => index > 0 && hasLostProtection(name, acls, lists[index - 1] ?? []))
  const since = lists.slice(0, Math.max(0, at) + 1)
  const deciding = since.at(-1)
  const all = new Map(since.flat().map((acl) => [toAclKey(acl), acl]))
  return deciding === undefined ? null : { deciding, all: [...all.values()], areEarlier: at > 0 }
}

/** Yields the states on either side of each change of the ACLs, newest first. */
async function* listAclStates(
  series: readonly BackupManifest[],
  read: (backup: BackupManifest) => Promise<AclState | null>,
) {
  const readAt = (at: number) => read(series[at] as BackupManifest)
  const describe = async (at: number) =>
    JSON.stringify(Array.from((await readAt(at))?.acls?.values() ?? [], (acls) => acls.map(toAclKey).sort()))
  for await (const at of sampleChanges(series.length, describe)) {
    const state = await readAt(at)
    if (state !== null) yield state
  }
}

interface AclSearch {
  readonly clusterId: string | null
  /** Deleted topics, each with the time of a backup or a load that has it. */
  readonly lives: readonly SeenLife[]
  /** Leaves out the ACLs that kdr sets for a while. */
  readonly omitOwn: (acls: Acls) => Acls
}

/**
 * Returns the ids that the cluster has had, and the ACLs of each life that one of its backups has. Throws the store's
 * errors.
 */
export const findLastAcls = async (
  { store, keyring }: OpenedStore,
  { clusterId, lives, omitOwn }: AclSearch,
  signal: AbortSignal,
) => {
  const [{ backups }, notes] = [await scanBackupStore(store, signal), await tryReadNotes(store, signal)]
  const clusterIds = [clusterId, ...listProvenIds({ backups, notes }, clusterId)]
  const own = backups.filter((backup) => clusterIds.includes(backup.cluster_id) && !isSavedCopy(backup))
  const times = own.map(({ date }) => parseInstant(date))
  const findLastAt = (time: Instant) => times.findLastIndex((at) => at <= time)

  const [names, open] = [new Set(lives.map(({ name }) => name)), createArchiveOpener(store, keyring)]
  const readState = async (backup: BackupManifest): Promise<AclState> => {
    const { manifest, metadata } = await open(backup.name, signal)
    const { topics, acls } = await metadata(signal)
    const lookUp = indexAcls(omitOwn(acls))
    return {
      topics: new Map(topics.flatMap(({ name, id }) => (names.has(name) ? [[name, { id }]] : []))),
      leftOut: names.intersection(new Set(manifest.left_out.map(({ topic }) => topic))),
      acls: lacksAcls(manifest.incomplete) ? null : new Map(Array.from(names, (name) => [name, lookUp('TOPIC', name)])),
    }
  }
  const states = new Map<string, Promise<AclState | null>>()
  const read = (backup: BackupManifest) =>
    states.getOrInsertComputed(backup.name, () => readState(backup).catch(skipUnreadable))

  /** Returns the index of the last backup with this life, or -1. */
  const findLastBackup = async ({ name, id, seenAt }: SeenLife): Promise<number> => {
    const first = Math.max(0, findLastAt(seenAt))
    const hasLife = async (at: number) =>
      isSameLife((await read(own[first + at] as BackupManifest))?.topics.get(name), id)
    // Without an id, a later topic of this name would pass for it.
    const last = await findLastPassing(Math.min(own.length - first, id === null ? 1 : Infinity), hasLife)
    return last < 0 ? -1 : first + last
  }

  /** A restored topic that was deleted before its first backup goes by the topic whose records it got. */
  const findLoadedLife = async ({ name, id }: SeenLife): Promise<SeenLife | null> => {
    for (const note of notes.filter(isLoadNote)) {
      const loaded = note.topics.find((topic) => topic.name === name && id !== null && topic.id === id)
      const backup =
        loaded && findNotedBackup(backups, loaded.origin ? { ...note, source: loaded.origin.source } : note)
      const former = backup && (await read(backup))?.topics.get(name)
      if (former) return { name, id: former.id, seenAt: parseInstant(backup.date) }
    }
    return null
  }

  const found = new Map<SeenLife, LastAcls>()
  const searches = new Map<number, Promise<readonly AclState[]>>()
  for (const asked of lives) {
    const life = (await findLastBackup(asked)) < 0 ? await findLoadedLife(asked) : asked
    const last = life === null ? -1 : await findLastBackup(life)
    if (life === null || last < 0) continue
    // The last backup before the window shows what the topic had when that began.
    const series = () => own.slice(Math.max(0, findLastAt((times[last] as Instant) - DISASTER_WINDOW_MS)), last + 1)
    const search = searches.getOrInsertComputed(last, () => Array.fromAsync(listAclStates(series(), read)))
    const acls = judgeStates(life, await search)
    if (acls !== null) found.set(asked, acls)
  }
  return { clusterIds, found }
}
