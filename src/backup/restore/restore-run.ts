// Reads from its journal what a restore has done: which backup and records it chose, which topics it created, and how
// far each of them has come. This covers every run that loads records. All functions are pure.
//
// A change whose intent has no result counts as made, because it may have happened. So a caller must compare a topic
// with the cluster (`matchRunTopic`) before it relies on it.

import { isPlainObject, pick, unique } from '../../collections.ts'
import type { JournalLine } from '../../engine/journal.ts'
import { decodeJournalValue } from '../../engine/journal-values.ts'
import { listOpenings } from '../../engine/run-state.ts'
import { RECORD_OPTIONS, type RecordOptionName } from '../../model/restore-flags.ts'
import type { SchemaIdsInUse } from '../../model/schemas/merge.ts'
import type { OpenedNames } from '../../model/verdict.ts'
import { type Instant, parseInstant } from '../../units.ts'
import { type ChosenBackup, DEFAULT_RESTORE_OPTIONS, RESTORE_REPORT_TASK_ID, type RestoreOptions } from './options.ts'
import type { RestorePlan } from './plan.ts'
import {
  COMMIT_GROUPS_TASK_ID,
  LOAD_TASK_ID,
  NOTE_SCHEMA_IDS_TASK_ID,
  NOTE_TOPIC_IDS_TASK_ID,
  PRESERVE_OFFSETS_TASK_ID,
  type StageIdPrefix,
  TAKEN_TOPICS_TASK_ID,
} from './task-ids.ts'

/** The scenarios whose runs load records. */
export const RESTORE_KINDS = ['complete-loss', 'restore-backup', 'topic'] as const

/**
 * The states of a topic, in the order in which it passes them:
 * - `planned`: the run has not changed it.
 * - `deleted`: the run has deleted the topic that had this name.
 * - `prepared`: the run has created it, or has given it the settings for the load.
 * - `written`: a client has used it too early, so the run must replace it. It is then `prepared` again.
 * - `open`: the run has begun to lift its fence, or has told the operator that clients may use it.
 */
const STATES = ['planned', 'deleted', 'prepared', 'loading', 'loaded', 'written', 'verified', 'open'] as const

export interface RunTopic {
  /** The name in the cluster. */
  readonly name: string
  /** Null until the run has noted the id, in journals of kdr 0.5.0 and older, and on a Kafka without topic ids. */
  readonly id: string | null
  /** The id of the topic of this name that the run replaces, or null. */
  readonly formerId: string | null
  /** `empty` is a topic that the run found without records, such as one that a client or an operator had created. */
  readonly origin: 'created' | 'empty' | 'existing'
  readonly state: (typeof STATES)[number]
  /** Whether the run may have written records or filler to it. */
  readonly mayHaveRecords: boolean
  /** Whether the run only creates it, with its final settings, because its records are left out. */
  readonly isWithoutRecords: boolean
  /** When the run last worked on it, or 0. */
  readonly changedAt: Instant
}

/** The choices that decide which records a restore loads into a topic. */
export interface RecordChoices extends Pick<RestoreOptions, Exclude<RecordOptionName, 'name'>> {
  /** Null for the recovery of a topic that needs only the topic's own saved copy. */
  readonly backup: string | null
  /** The digests that stand for the backup. The recovery of a topic has none, so it is compared by the name. */
  readonly digests: readonly string[]
  /** Whether the recovery of a topic adds records from other copies of the topic to those of the backup. */
  readonly hasSavedRecords: boolean
}

export const toRecordChoices = (options: RestoreOptions, more: Partial<RecordChoices>): RecordChoices => ({
  ...pick(options, RECORD_OPTIONS),
  backup: options.name,
  digests: [],
  hasSavedRecords: false,
  ...more,
})

export interface RestoreRun {
  readonly run: string
  readonly kind: (typeof RESTORE_KINDS)[number]
  readonly identity: string
  readonly options: RestoreOptions
  readonly choices: RecordChoices
  /** The recovery of topics chooses for each of them. Read this with `getTopicChoices`. */
  readonly choicesByTopic: ReadonlyMap<string, RecordChoices>
  /** Whether it is a rebuild that has deployed the cluster, or has found it deployed. */
  readonly hasDeployed: boolean
  /** These two are null until the run has decided them. */
  readonly chosen: ChosenBackup | null
  readonly plan: RestorePlan | null
  /** Null unless the run has noted that it takes the topic of the Schema Registry back in time. */
  readonly schemaIds: SchemaIdsInUse | null
  readonly topics: ReadonlyMap<string, RunTopic>
  /** The topics on which another restore has worked since, each with the id of that run. `topics` lacks them. */
  readonly takenOver: ReadonlyMap<string, string>
  /** The one of those runs that has restored and opened a whole backup, so that no further load follows. */
  readonly completedBy?: RestoreRun | undefined
  /**
   * Every topic id that the run has met, also those of topics that it has deleted. `loaded` says that it may have
   * loaded records into that topic, and `unknown` that it has found records of unknown origin there.
   */
  readonly incarnations: ReadonlyMap<string, 'seen' | 'loaded' | 'unknown'>
  readonly opened: OpenedNames
  /** Whether the run has passed the task that sets the groups of its main stage. */
  readonly hasSetGroups: boolean
  /** Whether the run lets the lost ALLOW ACLs of its topics come back. Null for a whole restore, or if not decided. */
  readonly mayGrant: boolean | null
  /** Whether the run has verified all its topics. It may still have other work, such as starting applications. */
  readonly isRestored: boolean
  /** When the run last worked on a topic, or else when it began. */
  readonly changedAt: Instant
}

export const getTopicChoices = ({ choices, choicesByTopic }: RestoreRun, topic: string): RecordChoices =>
  choicesByTopic.get(topic) ?? choices

const getNestedField = (value: unknown, ...path: readonly string[]): unknown =>
  path.reduce((parent, name) => (isPlainObject(parent) ? parent[name] : undefined), value)

const toArray = (value: unknown): readonly unknown[] => (Array.isArray(value) ? value : [])
const toStringOrNull = (value: unknown): string | null => (typeof value === 'string' ? value : null)

/** Returns the names in a list of names, or of objects that have a name. */
const toNames = (list: unknown): readonly string[] =>
  toArray(list).flatMap((item) => toStringOrNull(item) ?? toStringOrNull(getNestedField(item, 'name')) ?? [])

const readOptions = (kind: RestoreRun['kind'], journalled: unknown): RestoreOptions | null => {
  const path = { 'complete-loss': ['rebuild', 'backup'], 'restore-backup': [], topic: ['data'] }[kind]
  const found = getNestedField(journalled, ...path)
  // A rebuild on volumes that have survived restores nothing.
  if (!isPlainObject(found) || getNestedField(journalled, 'rebuild', 'fromBackup') === 'kept') return null
  // A journal without `retainedOnly` is that of a run which loads the whole chain.
  const options = { ...DEFAULT_RESTORE_OPTIONS, retainedOnly: false, store: '', name: '', topics: [], ...found }
  if (kind !== 'topic') return options
  const topics = options.topics.length > 0 ? options.topics : [options.name]
  return { ...options, name: toStringOrNull(found['backup']) ?? 'latest', topics, isTopicRecovery: true }
}

/** Returns the latest result of one of these tasks, provided that it has all these lists. */
const findDecision = <T>(lines: readonly JournalLine[], steps: readonly string[], lists: readonly string[]) => {
  const line = lines.findLast((each) => each.type === 'step.settled' && steps.includes(each.step))
  const target = getNestedField(line, 'target')
  const isList = (value: unknown) => Array.isArray(value) && value.every(isPlainObject)
  return lists.every((name) => isList(getNestedField(target, name))) ? (decodeJournalValue(target) as T) : null
}

const UNTOUCHED = {
  id: null,
  formerId: null,
  origin: 'existing',
  state: 'planned',
  mayHaveRecords: false,
  isWithoutRecords: false,
  changedAt: 0,
} as const

/** What a line of the journal means for the topics. `names` are the topics that its target lists. */
type LineHandler = (names: readonly string[], target: unknown, key: string) => void

const replayTopics = (lines: readonly JournalLine[], plan: Pick<RestorePlan, 'topics' | 'partitions'>) => {
  const incarnations = new Map<string, 'seen' | 'loaded' | 'unknown'>()
  const topics = new Map<string, RunTopic>(
    plan.topics.map(({ target, replaces }) => [target, { ...UNTOUCHED, name: target, formerId: replaces ?? null }]),
  )
  const loadable = new Set(plan.partitions.map(({ target }) => target))
  const setAside = new Set(plan.topics.flatMap(({ target, was }) => (was === 'written' ? [target] : [])))
  const verifiedFirstStages = new Set<string>()
  let firstStages: readonly (readonly string[])[] = []
  let recreated: readonly string[] = []
  /** The topics of the latest replacement as they were before it, in case it leaves some of them alone. */
  let beforeReplacement = new Map<string, RunTopic>()
  let at = 0

  const update = (names: readonly string[], change: (topic: RunTopic) => Partial<RunTopic>): void => {
    for (const topic of names.flatMap((name) => topics.get(name) ?? [])) {
      const changed = { ...topic, ...change(topic) }
      topics.set(topic.name, changed)
      if (changed.id !== null && incarnations.get(changed.id) !== 'loaded')
        incarnations.set(changed.id, changed.mayHaveRecords ? 'loaded' : 'seen')
    }
  }
  /** Moves topics forward. A resume repeats tasks, which moves no topic back. */
  const advance = (names: readonly string[], state: RunTopic['state'], more: Partial<RunTopic> = {}): void =>
    update(names, (topic) =>
      STATES.indexOf(topic.state) > STATES.indexOf(state) ? {} : { state, changedAt: at, ...more },
    )
  const create = (names: readonly string[]): void =>
    update(names, () => ({ id: null, origin: 'created', state: 'prepared', mayHaveRecords: false, changedAt: at }))
  const noteIds = (list: unknown, nameField: string, idField: string, into: 'id' | 'formerId' = 'id'): void => {
    for (const item of toArray(list))
      update(toNames([getNestedField(item, nameField)]), (topic) => ({
        [into]: toStringOrNull(getNestedField(item, idField)) ?? topic[into],
      }))
  }

  const listStageTopics = (prefix: StageIdPrefix | ''): readonly string[] => {
    if (prefix === 'written-') return recreated
    const first = new Set(firstStages.flat())
    const names =
      prefix === 'first-'
        ? (firstStages[verifiedFirstStages.size] ?? [])
        : [...loadable].filter((one) => !first.has(one))
    return names.filter((name) => !setAside.has(name))
  }

  const listLoaded = () => [...loadable].filter((name) => topics.get(name)?.state !== 'written')

  const handlers: Record<string, LineHandler> = {
    [`step.settled ${TAKEN_TOPICS_TASK_ID}`]: (names) => {
      for (const name of names) loadable.delete(name)
    },
    'step.settled find-clients': (_, target) =>
      update(toNames(getNestedField(target, 'empty')), ({ name, origin, formerId }) =>
        origin === 'existing' && formerId === null && !setAside.has(name) ? { origin: 'empty' } : {},
      ),
    'step.settled order-topics': (_, target) => {
      firstStages = toArray(getNestedField(target, 'first')).map(toNames)
      for (const name of toNames(getNestedField(target, 'saved'))) setAside.add(name)
    },
    'step.intent delete-topics': (names) => advance(names, 'deleted'),
    'step.intent create-topics': create,
    'step.intent create-empty-topics': (names) => {
      for (const name of names) topics.set(name, { ...UNTOUCHED, name, isWithoutRecords: true })
      create(names)
    },
    // Up to kdr 0.10.0, the target was one topic with its id.
    'step.intent replace-topic': (names, target) => {
      noteIds([target], 'topic', 'id', 'formerId')
      for (const [name, topic] of topics) if (!beforeReplacement.has(name)) beforeReplacement.set(name, topic)
      create([...names, ...toNames([getNestedField(target, 'topic')])])
    },
    'step.acted replace-topic': (_, receipt) => {
      const left = toArray(getNestedField(receipt, 'obstacles')).map((each) => getNestedField(each, 'topic'))
      for (const name of toNames(left)) {
        update([name], () => beforeReplacement.get(name) ?? {})
        loadable.delete(name)
      }
    },
    [`step.settled ${NOTE_TOPIC_IDS_TASK_ID}`]: (_, target) => noteIds(getNestedField(target, 'ids'), 'topic', 'id'),
    'step.settled written-combine-records': (_, target) => {
      noteIds(getNestedField(target, 'topics'), 'topic', 'id')
      beforeReplacement = new Map()
    },
    // Until the result is journalled, the name may belong to the old topic or to the new one.
    'step.intent written-replace-topics': (names) =>
      update(names, (topic) => {
        if (!beforeReplacement.has(topic.name)) beforeReplacement.set(topic.name, topic)
        return { id: null, formerId: null, state: 'written', changedAt: at }
      }),
    'step.settled written-check-replaced': (names, target) => {
      for (const [name, topic] of beforeReplacement) topics.set(name, topic)
      recreated = names
      update(names, ({ id }) => ({ formerId: id }))
      create(names)
      noteIds(getNestedField(target, 'ids'), 'topic', 'id')
    },
    // After its last verification, a restore hands over all topics, even if no task announces them.
    'step.settled verify-restore': () => advance(listLoaded(), 'verified'),
    [`step.settled ${RESTORE_REPORT_TASK_ID}`]: (_, target) => {
      noteIds(getNestedField(target, 'partitions'), 'topic', 'topicId')
      advance(listLoaded(), 'open')
    },
  }

  for (const prefix of ['', 'first-', 'written-', 'last-'] as const) {
    const load = (state: RunTopic['state']) => () => advance(listStageTopics(prefix), state, { mayHaveRecords: true })
    handlers[`step.intent ${prefix}enter-load-mode`] = (names) => advance(names, 'prepared')
    handlers[`step.intent ${prefix}${PRESERVE_OFFSETS_TASK_ID}`] = load('loading')
    handlers[`step.intent ${prefix}${LOAD_TASK_ID}`] = load('loading')
    handlers[`step.settled ${prefix}${LOAD_TASK_ID}`] = load('loaded')
    handlers[`step.nothing ${prefix}${LOAD_TASK_ID}`] = load('loaded')
    handlers[`step.settled ${prefix}find-written-topics`] = (names) => {
      for (const name of names) setAside.add(name)
      advance(names, 'written')
    }
    handlers[`step.settled ${prefix}verify-topics`] = (names, _, key) => {
      if (prefix === 'first-') verifiedFirstStages.add(key)
      advance(names, 'verified')
    }
    handlers[`step.intent ${prefix}lift-fence`] = (names) =>
      advance(
        names.filter((name) => topics.get(name)?.state === 'verified'),
        'open',
      )
  }

  for (const line of lines) {
    if (!('step' in line)) continue
    at = parseInstant(line.at)
    const target = getNestedField(line, line.type === 'step.acted' ? 'receipt' : 'target')
    handlers[`${line.type} ${line.step}`]?.(toNames(getNestedField(target, 'topics')), target, line.key)
    if (line.type === 'step.settled') advance(toNames(line.opened?.topics), 'open')
  }
  for (const { id } of toArray(getNestedField(plan, 'earlier', 'unknownOrigin')).filter(isPlainObject))
    if (typeof id === 'string') incarnations.set(id, 'unknown')
  return { topics, incarnations }
}

const readTopicChoices = (lines: readonly JournalLine[], options: RestoreOptions): Map<string, RecordChoices> => {
  /** Up to kdr 0.10.0, the result of a task was that of its only topic. */
  const indexResults = (step: string) => {
    const result = findDecision(lines, [step], [])
    const all = toArray(getNestedField(result, 'topics') ?? [result])
    return new Map(all.map((each) => [getNestedField(each, 'topic') ?? options.topics[0], each]))
  }
  const [incidents, counts] = [indexResults('find-topic'), indexResults('combine-records')]
  const toChoices = (topic: string) => {
    const read = (...path: readonly string[]) => getNestedField(incidents.get(topic), ...path)
    return toRecordChoices(options, {
      backup: toStringOrNull(read('sources', 'base', 'backup', 'name')),
      hasSavedRecords: Boolean(getNestedField(counts.get(topic), 'appended') || read('sources', 'continuation')),
      ...(read('retainedOnly') === true && { retainedOnly: true }),
    })
  }
  return new Map(options.topics.map((topic) => [topic, toChoices(topic)]))
}

/** Reads one journal. Returns null if its run is no restore. */
export const readRestoreRun = (lines: readonly JournalLine[]): RestoreRun | null => {
  const [started] = lines
  if (started?.type !== 'run.started') return null
  const kind = RESTORE_KINDS.find((each) => each === started.scenario)
  const options = kind === undefined ? null : readOptions(kind, started.options)
  if (kind === undefined || options === null) return null

  const plan = findDecision<RestorePlan>(lines, ['check-target', 'plan-topic'], ['topics', 'partitions'])
  const chosen = findDecision<ChosenBackup>(lines, ['choose-backup'], ['archives'])
  const schemaIds = findDecision<{ ids: SchemaIdsInUse | null } | undefined>(lines, [NOTE_SCHEMA_IDS_TASK_ID], [])
  const digests = (chosen?.archives ?? []).slice(-1).map(({ sha256 }) => sha256)
  const { topics, incarnations } = replayTopics(lines, plan ?? { topics: [], partitions: [] })
  const all = [...topics.values()]
  const choicesByTopic = kind === 'topic' ? readTopicChoices(lines, options) : new Map<string, RecordChoices>()
  return {
    run: started.run,
    kind,
    identity: started.identity,
    options,
    choices: [...choicesByTopic.values()][0] ?? toRecordChoices(options, { digests }),
    choicesByTopic,
    hasDeployed: lines.some(
      (line) =>
        (line.type === 'step.intent' && line.step === 'apply-deployment') ||
        (line.type === 'step.settled' && line.step === 'note-brokers'),
    ),
    chosen,
    incarnations,
    plan,
    schemaIds: schemaIds?.ids ?? null,
    topics,
    takenOver: new Map(),
    opened: {
      topics: all.flatMap(({ name, state }) => (state === 'open' ? [name] : [])),
      groups: unique(listOpenings(lines).flatMap(({ groups }) => groups)),
    },
    hasSetGroups: lines.some(
      (line) => (line.type === 'step.settled' || line.type === 'step.nothing') && line.step === COMMIT_GROUPS_TASK_ID,
    ),
    mayGrant: findDecision<{ mayGrant?: boolean }>(lines, ['plan-acls'], [])?.mayGrant ?? null,
    isRestored:
      lines.some((line) => line.type === 'step.settled' && line.step === 'verify-restore') &&
      all.every(({ state }) => state !== 'written'),
    changedAt: all.reduce((latest, { changedAt }) => Math.max(latest, changedAt), parseInstant(started.at)),
  }
}

/** Adds to a topic what the run that worked on it before knows, if both mean the same incarnation. */
const continueTopic = (earlier: RunTopic, later: RunTopic): RunTopic => {
  const isSame =
    earlier.id !== null && later.id !== null
      ? earlier.id === later.id
      : later.origin === 'existing' && later.state !== 'deleted'
  if (!isSame) return later
  const wasOpen = earlier.state === 'open'
  return {
    ...later,
    id: later.id ?? earlier.id,
    origin: later.origin === 'created' || wasOpen ? later.origin : earlier.origin,
    state: wasOpen && later.origin === 'existing' ? 'open' : later.state,
    mayHaveRecords: earlier.mayHaveRecords || later.mayHaveRecords,
  }
}

/**
 * Whether a restore has brought back the cluster that an `earlier` one left unfinished. A saved copy never does. A
 * backup of some topics does only if the earlier restore had no other topics.
 */
export const hasFilledCluster = ({ isRestored, options, chosen, plan }: RestoreRun, earlier: RestoreRun): boolean => {
  if (!isRestored || options.topics.length > 0 || options.what === 'metadata' || options.topicPrefix !== null)
    return false
  const scope = chosen?.scope ?? null
  if (scope === 'cluster' || scope === 'saved-copy') return scope === 'cluster'
  const restored = new Set(plan?.topics.map(({ target }) => target))
  return earlier.plan?.topics.every(({ target }) => restored.has(target)) ?? scope === null
}

const hasOpenedAllTopics = ({ topics, options }: RestoreRun): boolean =>
  options.excludeTopics === undefined &&
  [...topics.values()].every(({ state, isWithoutRecords }) => state === 'open' || isWithoutRecords)

/**
 * Reads the restores of one cluster, oldest first. A topic belongs to the run that has worked on it last. If that run
 * has continued an earlier one, it also answers for what the earlier one did to the topic.
 */
export const readRestoreRuns = (journals: readonly (readonly JournalLine[])[]): readonly RestoreRun[] => {
  const runs = journals.flatMap((lines) => readRestoreRun(lines) ?? []).sort((a, b) => a.changedAt - b.changedAt)
  const changes = runs
    .flatMap(({ run, topics }) => [...topics.values()].map((topic) => ({ run, topic })))
    .filter(({ topic }) => topic.state !== 'planned')
    .sort((a, b) => a.topic.changedAt - b.topic.changedAt)
  const owners = new Map<string, (typeof changes)[number]>()
  for (const { run, topic } of changes) {
    const earlier = owners.get(topic.name)?.topic
    owners.set(topic.name, { run, topic: earlier === undefined ? topic : continueTopic(earlier, topic) })
  }

  return runs.map((restore) => {
    const [topics, takenOver] = [new Map<string, RunTopic>(), new Map<string, string>()]
    for (const [name, topic] of restore.topics) {
      const owner = owners.get(name)
      if (owner?.run === restore.run) topics.set(name, owner.topic)
      else if (owner !== undefined && (topic.state !== 'planned' || owner.topic.changedAt > restore.changedAt))
        takenOver.set(name, owner.run)
      else topics.set(name, topic)
    }
    const takers = new Set(takenOver.values())
    const last = runs.findLast(({ run }) => takers.has(run))
    const isCompleted = last !== undefined && hasFilledCluster(last, restore) && hasOpenedAllTopics(last)
    return { ...restore, topics, takenOver, completedBy: isCompleted ? last : undefined }
  })
}

/**
 * Tells whether the cluster's topic of this name is the one that the run has worked on. `live` is undefined if the
 * cluster has none. Without both ids, only the load marker shows it, and a topic loses that after its load.
 */
export const matchRunTopic = (
  { id, formerId, origin, state, isWithoutRecords }: RunTopic,
  live: { readonly id: string | null; readonly hasLoadMarker: boolean } | undefined,
): 'same' | 'other' | 'unknown' => {
  if (live === undefined || state === 'deleted') return 'other'
  if (id !== null && live.id !== null) return id === live.id ? 'same' : 'other'
  if (origin === 'created' && live.id !== null && live.id === formerId) return 'other'
  if (state === 'planned' || isWithoutRecords) return 'unknown'
  if (live.hasLoadMarker) return 'same'
  return state === 'prepared' || state === 'loading' ? 'other' : 'unknown'
}
