// Writes the notes about lost data, for the commands that write to the backup store anyway. resets.ts finds the losses.
import { scanBackupStore } from '../../backup/read/catalog.ts'
import { getGeneration } from '../../backup/read/chain-ids.ts'
import { judgeNotedLoss } from '../../backup/resets/noted-losses.ts'
import {
  type ClosingReason,
  listSettlingNotes,
  type ResetNote,
  selectClusterNotes,
  writeResetNote,
} from '../../backup/resets/notes.ts'
import { isUserTopic, readBackupState, selectStateBackups, sharesTopic } from '../../backup/resets/states.ts'
import { compact } from '../../collections.ts'
import type { RunResult } from '../../engine/interaction.ts'
import { isRunFinal } from '../../engine/run-state.ts'
import { EXIT_CODES, KdrError } from '../../errors.ts'
import { adviseOnReset, describeReset, describeSmallLoss } from '../../judgement/store-evidence.ts'
import { advise, kdr } from '../../model/advice.ts'
import { raceAbort } from '../../ports/async.ts'
import { type Instant, parseInstant, seconds } from '../../units.ts'
import { printWrapped } from '../output/text.ts'
import { withoutOutageWait, withStore } from '../wiring/backup-store.ts'
import { openLocalState } from '../wiring/world.ts'
import { compareTopics, type ResetContext } from './resets.ts'

type NoteTarget = Pick<ResetContext, 'invocation' | 'world' | 'chosen'>
type Comparison = Awaited<ReturnType<typeof compareTopics>>
type NewNote = Omit<ResetNote, 'by'>

/** Why kdr looks. With `acceptance`, the operator gives up what is lost. */
type Occasion = 'backup' | 'restore' | 'acceptance' | 'check'

const toClosingNote = ({ truncation: _, ...loss }: ResetNote, why: ClosingReason, at: Instant): NewNote => ({
  ...loss,
  kind: 'closed',
  at,
  topics: [],
  closes: { at: loss.at, why },
})

const listTruncationNotes = ({ truncations }: Comparison, occasion: Occasion, at: Instant): readonly NewNote[] =>
  truncations.flatMap(({ note, isNoted, closing }) => {
    const why = occasion === 'acceptance' && closing !== 'restored' ? 'accepted' : closing
    if (why === 'restored' && !isNoted) return []
    return compact([!isNoted && note, why !== null && toClosingNote(note, why, at)])
  })

const listNewIdNotes = (
  { present, table }: ResetContext,
  { found, hasNewIds, notes }: Comparison,
  occasion: Occasion,
  at: Instant,
): readonly NewNote[] => {
  const { clusterId } = present
  const open = notes.filter((note) => note.kind === 'noticed' && judgeNotedLoss(note, notes) === 'open')
  if (!hasNewIds && table.topics.some(({ isLoading }) => isLoading === true)) return []
  if (found === null) {
    // The old disks are back, or a wrong clock has dated the restore before the loss.
    const isOver = (note: ResetNote) =>
      (note.formerClusterId === clusterId && !sharesTopic(note, present)) ||
      (note.clusterId === clusterId &&
        listSettlingNotes(selectClusterNotes(notes, present), note.lastSeenAt).length > 0)
    return open.filter(isOver).map((note) => toClosingNote(note, 'restored', at))
  }

  const { lastSeenAt, before } = found
  const topics = present.topics.filter(({ name }) => isUserTopic(name))
  const note = { at, lastSeenAt, formerClusterId: before.clusterId, clusterId, topics }
  if (!hasNewIds) return [{ kind: 'restored', ...note }]
  if (occasion === 'acceptance') return [{ kind: 'accepted', ...note }]
  const isNoted = open.some((each) => each.clusterId === clusterId && each.lastSeenAt >= lastSeenAt)
  return isNoted || occasion === 'restore' ? [] : [{ kind: 'noticed', ...note }]
}

const MAX_WITNESS_TOPICS = 100

/** A backup with --topic has no ids of the other topics. Without them, deleting its topics would look like a reset. */
const listWitnessNotes = async (
  { store, listing, present, signal }: ResetContext,
  { notes }: Comparison,
  at: Instant,
): Promise<readonly NewNote[]> => {
  const { clusterId } = present
  const last = selectStateBackups(listing.backups).findLast(({ cluster_id }) => cluster_id === clusterId)
  if (last === undefined || getGeneration(last) > 0) return []
  const state = await readBackupState(store, last.name, signal)
  const saved = new Set(state.topics.map(({ id }) => id))
  const topics = present.topics.filter(({ id }) => id !== null && !saved.has(id)).slice(0, MAX_WITNESS_TOPICS)
  const isNoted = notes.some((note) => note.kind === 'seen' && sharesTopic(note, { clusterId, topics }))
  if (isNoted || topics.length === 0 || !sharesTopic(state, present)) return []
  return [{ kind: 'seen', at, lastSeenAt: parseInstant(last.date), formerClusterId: clusterId, clusterId, topics }]
}

/**
 * Writes the notes that the cluster's losses call for, and returns the losses that were open. Throws
 * `cluster-not-seen`, and the errors of Kafka and the store.
 */
export const noteLosses = (
  target: NoteTarget,
  occasion: Occasion,
  signal: AbortSignal,
): Promise<Pick<Comparison, 'reset' | 'smallLoss'>> =>
  withStore(withoutOutageWait(target.chosen), async (store) => {
    const { clock, kafka } = target.world.ports
    const at = clock.now()
    const listing = await scanBackupStore(store, signal)
    const { clusterId, partitions: table, brokers, complete } = await kafka.metadata(signal)
    if (!complete.known)
      throw new KdrError(`kdr cannot see all topics: ${complete.why}`, {
        code: 'cluster-not-seen',
        exit: 'unknown',
        hint: kdr('diagnose'),
      })
    const topics = table.topics.map(({ name, id }) => ({ name, id }))
    const present = { clusterId, topics, endpoints: brokers.map(({ endpoint }) => endpoint) }
    const after = occasion === 'backup' || occasion === 'restore' ? occasion : undefined
    const context = { ...target, store, listing, present, table, after, signal }
    const comparison = await compareTopics(context)

    const { user, host } = (await openLocalState(target.invocation.env)).actor
    const write = async (notes: readonly NewNote[]) => {
      for (const note of notes) await writeResetNote(store, { ...note, by: `${user}@${host}` }, signal)
    }
    await write([
      ...listNewIdNotes(context, comparison, occasion, at),
      ...listTruncationNotes(comparison, occasion, at),
    ])
    if (occasion === 'backup') await write(await listWitnessNotes(context, comparison, at))
    return comparison
  })

const NOTE_TIMEOUT_MS = seconds(15)

/**
 * Notes the losses beside other work, and returns null if it cannot. Nothing here fails that work: credentials may
 * allow only writing or only reading, and the prune also compares the backups with each other.
 */
export const tryNoteLosses = (
  target: NoteTarget,
  occasion: Occasion,
  until = target.invocation.interruption.signal,
) => {
  const signal = target.world.ports.clock.deadline(NOTE_TIMEOUT_MS, until)
  return raceAbort(noteLosses(target, occasion, signal), signal).catch(() => null)
}

/**
 * Tells other machines if this run has brought back the last part of what was lost, and the operator if only the
 * records are back. A whole restore writes its own note.
 */
export const noteTopicRestore = async (target: NoteTarget, { outcome, exit }: RunResult): Promise<void> => {
  if (target.world.write === null || !isRunFinal({ outcome, exitCode: EXIT_CODES[exit].code })) return
  const reset = (await tryNoteLosses(target, 'restore'))?.reset
  if (reset?.lacks !== undefined)
    printWrapped(target.invocation.terminal, advise`warning: ${describeReset(reset)}; ${adviseOnReset(reset)}`)
}

/** Warns if a new backup or saved state lacks data that an earlier backup has. */
export const noteBackup = async (target: NoteTarget, what: 'backup' | 'saved state' = 'backup'): Promise<void> => {
  const { terminal } = target.invocation
  const { reset, smallLoss } = (await tryNoteLosses(target, what === 'backup' ? 'backup' : 'check')) ?? {}
  if (reset)
    printWrapped(
      terminal,
      advise`warning: ${describeReset(reset)}. The new ${what} lacks that data; ${kdr('diagnose')} lists your choices`,
    )
  else if (smallLoss) printWrapped(terminal, advise`warning: the cluster has lost ${describeSmallLoss(smallLoss)}`)
}
