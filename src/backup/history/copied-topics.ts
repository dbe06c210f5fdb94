// Reads from the notes of a store which topics a restore has written under new names, as a trial does. Such a copy has
// no records of its own, unless a client has written to it or its original has lost records since.

import type { Instant } from '../../units.ts'
import type { ResetNote } from '../store/reset-notes.ts'
import { type TopicIdentity, toTopicKey } from './topic-states.ts'

export interface CopiedTopic {
  readonly clusterId: string | null
  /** When the restore has ended. */
  readonly at: Instant
  readonly name: string
  readonly id: string | null
  /** The sum of the end offsets up to which the restore has loaded it. A higher sum shows that a client has written. */
  readonly end: number
  readonly original: { readonly name: string; readonly id: string | null }
  /** Whether a note says that the original was truncated after the backup that the copy comes from. */
  readonly originalLoss: 'proven' | 'suspected' | null
}

export const listCopiedTopics = (notes: readonly ResetNote[]): readonly CopiedTopic[] =>
  notes
    .filter(({ kind }) => kind === 'copied')
    .flatMap(({ clusterId, at, lastSeenAt, topics }) => {
      const losses = notes.flatMap((note) => (note.lastSeenAt >= lastSeenAt ? (note.truncation ?? []) : []))
      const originalLosses = new Map<string, CopiedTopic['originalLoss']>([
        ...losses.flatMap(({ suspected = [] }) => suspected.map((name) => [name, 'suspected'] as const)),
        ...losses.flatMap((loss) => loss.topics.map(({ name }) => [name, 'proven'] as const)),
      ])
      return topics.flatMap(({ name, id, end = 0, original }) =>
        original === undefined
          ? []
          : { clusterId, at, name, id, end, original, originalLoss: originalLosses.get(original.name) ?? null },
      )
    })

/** Returns a test for the lives that are one of these copies, and to which no client has written. */
export const createCopyCheck = (copies: readonly CopiedTopic[]) => {
  const ends = new Map(copies.map((copy) => [toTopicKey(copy), copy.end]))
  return (life: TopicIdentity & { readonly end: number }): boolean => life.end <= (ends.get(toTopicKey(life)) ?? -1)
}
