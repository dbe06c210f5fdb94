// The ledger of a cluster's life, and the judge that compares a restore with it. This file imports nothing of kdr.

export interface LedgerTopic {
  /** Tells apart the topics that had one name. */
  readonly incarnation: number
  readonly settings: Readonly<Record<string, string>>
  /** `values` has every record that was ever written, by offset. No value occurs twice in a life. */
  readonly logs: readonly { readonly start: number; readonly values: readonly string[] }[]
  /** The offset of the group in partition 0. */
  readonly position: number | null
}

export type LedgerState = ReadonlyMap<string, LedgerTopic>

export interface LedgerEntry {
  readonly at: number
  readonly what: string
  /** Whether the change has deleted records. */
  readonly destroys: boolean
  readonly state: LedgerState
}

/** A backup that can still be restored by itself. */
export interface RestorePoint {
  readonly at: number
  readonly isFull: boolean
  readonly isMerged: boolean
}

export interface RestoredTopic extends Pick<LedgerTopic, 'settings' | 'position'> {
  readonly logs: readonly (readonly { readonly offset: number; readonly value: string }[])[]
}

interface Restore {
  readonly time: number
  readonly retainedOnly: boolean
  readonly isComplete: boolean
  readonly topics: ReadonlyMap<string, RestoredTopic>
}

interface History {
  readonly ledger: readonly LedgerEntry[]
  readonly points: readonly RestorePoint[]
  /** When each chain began, also those that were pruned since. */
  readonly chainStarts: readonly number[]
}

export const SHORT_RETENTION = '1000'
export const REWOUND_TOPIC = 'app-counts-changelog'

const listLive = (topic: LedgerTopic | undefined) =>
  topic?.logs.flatMap(({ start, values }) => values.slice(start)) ?? []
const listPurged = (topic: LedgerTopic | undefined) =>
  topic?.logs.flatMap(({ start, values }) => values.slice(0, start)) ?? []
const listValues = (topic: RestoredTopic | undefined) => topic?.logs.flat().map(({ value }) => value) ?? []
const ifSame = (topic: LedgerTopic, other: LedgerTopic | undefined) =>
  other?.incarnation === topic.incarnation ? other : undefined

/** Returns the states at the moment, at the restore points around it, and when its chain began. */
const lookAround = ({ ledger, points, chainStarts }: History, time: number) => {
  const getState = (when = -1): LedgerState => ledger.findLast(({ at }) => at <= when)?.state ?? new Map()
  const chainStart = chainStarts.findLast((at) => at <= time) ?? Infinity
  const later = points.find(({ at }) => at > time)
  // The store does not show when a pruned chain began. So the chain before it may have ended before the moment.
  const isNextChainPruned = chainStarts.some((at) => at > time && at < (later?.at ?? 0))
  const earlier = isNextChainPruned ? undefined : points.findLast(({ at }) => at <= time && at >= chainStart)
  const between = ledger.filter(({ at }) => at > (earlier?.at ?? 0) && at <= (later?.at ?? Infinity))
  return {
    moment: getState(time),
    before: getState(earlier?.at),
    next: getState(later?.at),
    first: getState(Math.min(chainStart, time)),
    isBlurred: earlier === undefined || later?.isMerged === true,
    mayLack: !earlier || !later || between.some(({ destroys, what }) => destroys || what.includes(REWOUND_TOPIC)),
    /** A restore to a time cannot load what only an earlier chain has, and says so. */
    hasPurgeInEarlierChain: ledger.some(({ at, what }) => what.startsWith('purge') && at < chainStart),
    /** The state of the last topic with this name that began before the moment and is this incarnation. */
    findLast: (name: string, topic: LedgerTopic) =>
      ledger.findLast(({ at, state }) => at <= time && ifSame(topic, state.get(name)))?.state.get(name),
  }
}

type Around = ReturnType<typeof lookAround>

function* judgeMissing({ moment, before, next }: Around, { topics, isComplete }: Restore): Generator<string> {
  for (const [name, topic] of moment) {
    const [old, fresh] = [ifSame(topic, before.get(name)), ifSame(topic, next.get(name))]
    // No backup has seen a topic that came and went between two of them.
    if (old === undefined && fresh === undefined) continue
    const saved = new Set([...listLive(old), ...(name === REWOUND_TOPIC ? [] : listLive(fresh))])
    const restored = new Set(listValues(topics.get(name)))
    const missing = listLive(topic).filter((value) => !restored.has(value) && (isComplete || saved.has(value)))
    if (missing.length > 0) yield `${old ? 'missing records' : 'missing young topic'}: ${name} lacks ${missing}`
    else if (old !== undefined && !topics.has(name)) yield `missing topic: ${name}`
  }
}

function* judgeSettings(name: string, { topics, retainedOnly }: Restore, old?: LedgerTopic, fresh?: LedgerTopic) {
  const { settings } = topics.get(name) as RestoredTopic
  const hasPurgedRecords = !retainedOnly && old?.logs.some(({ start }) => start > 0) === true
  const expected = (old ?? fresh)?.settings ?? {}
  for (const key of new Set([...Object.keys(expected), ...Object.keys(settings)])) {
    // kdr replaces a retention that would delete the restored records.
    const savesRecords = key.startsWith('retention.') && expected['retention.ms'] === SHORT_RETENTION
    const mayDiffer = savesRecords && (old === undefined || fresh?.settings['retention.ms'] !== SHORT_RETENTION)
    // A lowered retention stays off where purged records are back.
    const staysOff = savesRecords && hasPurgedRecords && settings[key] === '-1'
    if (settings[key] !== expected[key] && !mayDiffer && !staysOff)
      yield `wrong setting: ${name} has ${key}=${settings[key]}, not ${expected[key]}`
  }
}

function* judgeTopic(around: Around, restore: Restore, name: string, topic: LedgerTopic): Generator<string> {
  const got = restore.topics.get(name) as RestoredTopic
  const [first, old, fresh] = [around.first, around.before, around.next].map((state) => ifSame(topic, state.get(name)))
  const then = around.findLast(name, topic)
  if (then === undefined && !around.isBlurred) yield `later topic: ${name}`
  if (restore.isComplete && then !== undefined && !ifSame(topic, around.moment.get(name)))
    yield `deleted topic: ${name}`
  yield* judgeSettings(name, restore, old, fresh)
  const hadGrown = old === undefined || then?.logs.length !== old.logs.length
  if (![old?.logs.length, hadGrown && fresh?.logs.length].includes(got.logs.length))
    yield `wrong partitions: ${name} has ${got.logs.length}`

  const erased = new Set(listPurged(restore.retainedOnly ? (old ?? first) : first))
  for (const [partition, records] of got.logs.entries()) {
    const offsets = records.map(({ value }) => then?.logs[partition]?.values.indexOf(value) ?? -1)
    if (offsets.some((offset, at) => offset <= (offsets[at - 1] ?? -1)))
      yield `later, foreign or repeated record: ${name}-${partition}`
    if (records.some(({ value }) => erased.has(value))) yield `erased record: ${name}-${partition}`
    const keptFrom = (fresh ?? old)?.logs[partition]?.start ?? 0
    if (offsets.some((offset, at) => offset >= keptFrom && offset !== records[at]?.offset))
      yield `moved offset: ${name}-${partition}`
    if (partition > 0) continue
    const countBefore = (all: readonly number[], position?: number | null) =>
      position == null ? null : all.filter((offset) => offset < position).length
    const read = countBefore(
      records.map(({ offset }) => offset),
      got.position,
    )
    if (![old, fresh].some((side) => countBefore(offsets, side?.position) === read)) yield `wrong position: ${name}`
  }
}

/** Lists how a restore differs from what the cluster had at its time, as far as the backups can show that. */
export const judgeRestore = (history: History, restore: Restore): readonly string[] => {
  const around = lookAround(history, restore.time)
  const problems = [...judgeMissing(around, restore)]
  const mayLack = around.mayLack || (!restore.retainedOnly && around.hasPurgeInEarlierChain)
  if (!restore.isComplete && !mayLack) problems.push('false alarm: the backups have every record')
  for (const name of restore.topics.keys()) {
    // The topic must be one of the incarnations that the two backups have.
    const verdicts = [around.before.get(name), around.next.get(name)]
      .flatMap((topic) => (topic ? [[...judgeTopic(around, restore, name, topic)]] : []))
      .sort((one, other) => one.length - other.length)
    problems.push(...(verdicts[0] ?? [`topic of another time: ${name}`]))
  }
  return problems
}
