// Converts between the names of partitions and the values of `--accept-loss`, the flag with which an operator accepts a
// loss of records. A value names partitions, or is `all` if the loss affects every partition of a backup.
import { unique } from '../collections.ts'
import type { Gate } from './events.ts'
import { type Effect, isHarmlessEffect } from './task/effects.ts'

/** This value of `--accept-loss` stands for every partition of the backup. */
export const ALL_PARTITIONS = 'all'

/** The tasks that only record the operator's consent to a loss. Journals list them among the changes. */
const CONSENT_TASKS: ReadonlySet<string> = new Set(['accept-loss', 'accept-failover', 'leave-out-stranded'])

export const changesCluster = (task: { readonly key: string; readonly effect: Effect }): boolean =>
  !isHarmlessEffect(task.effect) && !CONSENT_TASKS.has(task.key)

const ACCEPT_LOSS_FLAG = '--accept-loss '

/** `orders-3` becomes `--accept-loss orders:3`. */
export const formatAcceptLossFlag = (name: string): string => `${ACCEPT_LOSS_FLAG}${name.replace(/-(\d+)$/, ':$1')}`

/** `orders:3` becomes `orders-3`. */
const parseAcceptedLoss = (value: string): string => value.replace(/:(\d+)$/, '-$1')

/**
 * Lists the partitions whose loss the operator accepts by answering yes to this question, such as `orders-3`, or `all`.
 */
export const listGateLosses = ({ effect, flags }: Pick<Gate, 'effect' | 'flags'>): readonly string[] =>
  effect === 'lose-data'
    ? flags
        .filter((flag) => flag.startsWith(ACCEPT_LOSS_FLAG))
        .map((flag) => parseAcceptedLoss(flag.slice(ACCEPT_LOSS_FLAG.length)))
    : []

/** Expands `orders:0-2,5` to orders-0, orders-1, orders-2 and orders-5. Returns null if the text is not valid. */
export const parsePartitionRanges = (text: string): readonly string[] | null => {
  const colon = text.lastIndexOf(':')
  const topic = text.slice(0, colon)
  if (colon <= 0 || !/^[A-Za-z0-9._-]{1,249}$/.test(topic)) return null

  const names: string[] = []
  for (const range of text.slice(colon + 1).split(',')) {
    const [, from, to = from] = /^(\d{1,6})(?:-(\d{1,6}))?$/.exec(range) ?? []
    if (from === undefined || Number(to) < Number(from)) return null
    for (let each = Number(from); each <= Number(to); each += 1) names.push(`${topic}-${each}`)
  }
  return names
}

/** The reverse of `parsePartitionRanges`, with one text for each topic, so that thousands of partitions stay short. */
export const formatPartitionRanges = (partitions: readonly string[]): readonly string[] =>
  [...Map.groupBy(partitions, (name) => name.slice(0, name.lastIndexOf('-')))].map(([topic, names]) => {
    const ids = unique(names.map((name) => Number(name.slice(name.lastIndexOf('-') + 1))))
    return `${topic}:${formatIdRanges(ids.sort((a, b) => a - b)).join(',')}`
  })

const MAX_PARTITIONS_WITHOUT_RANGES = 12

/** Names all of these, and writes many partitions as ranges. A list with other names stays as it is. */
export const joinPartitions = (names: readonly string[]): string => {
  const arePartitions = names.every((name) => /^[\w.-]+-\d+$/.test(name))
  return (arePartitions && names.length > MAX_PARTITIONS_WITHOUT_RANGES ? formatPartitionRanges(names) : names).join(
    ', ',
  )
}

/** Replaces the flags that name partitions with one `--accept-loss` for each topic, at the place of the first. */
export const mergeAcceptLossFlags = (flags: readonly string[]): readonly string[] => {
  const named = flags.map((flag) =>
    flag.startsWith(ACCEPT_LOSS_FLAG) ? parsePartitionRanges(flag.slice(ACCEPT_LOSS_FLAG.length)) : null,
  )
  const merged = formatPartitionRanges(named.flatMap((names) => names ?? [])).map(
    (text) => `${ACCEPT_LOSS_FLAG}${text}`,
  )
  const first = named.findIndex((names) => names !== null)
  return flags.flatMap((flag, index) => {
    if (index === first) return merged
    return named[index] === null ? flag : []
  })
}

/** Joins sorted ids into ranges: 0, 1, 2 and 5 become `0-2` and `5`. */
export const formatIdRanges = (ids: readonly number[]): readonly string[] => {
  const ranges: { from: number; to: number }[] = []
  for (const id of ids) {
    const last = ranges.at(-1)
    if (last?.to === id - 1) last.to = id
    else ranges.push({ from: id, to: id })
  }
  return ranges.map(({ from, to }) => (from === to ? `${from}` : `${from}-${to}`))
}

/**
 * Collects the losses that the operator has accepted. The loss of an election counts only once kdr begins it: a
 * partition may get a leader while kdr waits for the answer.
 */
export class AcceptedLosses {
  /** Partitions such as `orders-3`, or `all`. */
  readonly partitions: Set<string>
  /** The partitions of approved elections that have not begun, by the key of their task. */
  readonly #approved = new Map<string, readonly string[]>()

  constructor(partitions: Iterable<string> = []) {
    this.partitions = new Set(partitions)
  }

  noteApproval(key: string, gate: Gate): void {
    // Only the question before elections has details.
    if (gate.details !== undefined) this.#approved.set(key, listGateLosses(gate))
    else for (const name of listGateLosses(gate)) this.partitions.add(name)
  }

  noteIntent(key: string): void {
    for (const name of this.#approved.get(key) ?? []) this.partitions.add(name)
    this.#approved.delete(key)
  }
}
