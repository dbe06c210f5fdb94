// The "trial": before a restore, kdr tries on a temporary topic what it will do to the real ones. That is the only way
// to learn which settings a cluster ignores or does not let kdr change, and whether it accepts kdr's producer.
// `runTrial`:
// 1. applies the settings that a topic has while kdr loads its records;
// 2. writes a record and a filler record, and deletes them;
// 3. applies the settings of a few topics of the backup, one in each "round", and changes them back;
// 4. removes the settings of step 1.
//
// A broker may show a change late, or never if it ignores it. To tell these apart, every change also sets a new
// retention.ms: once a broker shows that value, the change has arrived. Between changes, the topic returns to a fixed
// "resting" retention. fit-target.ts adapts the restore's plan to the findings.
import type { BackupMetadata } from '../../backup/format/manifest.ts'
import type { RestoreOptions } from '../../backup/restore/options.ts'
import { selectTopicsToRestore } from '../../backup/restore/select-topics.ts'
import { buildFinalTopicConfigs, buildLoadModeConfigs, TIERING_KEYS } from '../../backup/restore/topic-configs.ts'
import { act, type Task } from '../../engine/task.ts'
import { errorMessage, hasCode, unlessAborted } from '../../errors.ts'
import { encodeBatches } from '../../model/batches/records.ts'
import { buildFillerBatch, patchForProduce } from '../../model/batches/rewrite.ts'
import { RESTORE_CAPABILITIES } from '../../model/capabilities.ts'
import { CENTURY_MS, markRetention } from '../../model/contents.ts'
import { listKnownValues } from '../../model/known.ts'
import { CANARY_TOPIC_PREFIX } from '../../model/partitions.ts'
import type { BrokerConfigDefaults } from '../../model/retention.ts'
import type { ProducerIdentity, ProducerKind } from '../../ports/kafka-backup.ts'
import { poll } from '../../ports/retry.ts'
import type { ReadWorld, WriteWorld } from '../../ports/world.ts'
import { BROKER_DEFAULT_KEYS } from '../../survey/contents.ts'
import { days, hours, MIB, minutes, seconds } from '../../units.ts'
import {
  assignCanaryReplicas,
  type CanaryTarget,
  createProbeTopic,
  deleteAbandonedCanaries,
  generateCanaryTopicName,
} from '../canary.ts'
import { type RestoreContext, readChosenMetadata } from './context.ts'

/**
 * The result of setting one value, or removing it:
 * - `changeable`: the change worked.
 * - `default`: the topic has that value, but not as a setting of its own.
 * - `ignored`: the cluster accepted the request, but the topic has another value.
 * - `fixed`: the change was refused, or could not be undone.
 */
export type SettingVerdict =
  { readonly kind: 'changeable' | 'default' | 'ignored' } | { readonly kind: 'fixed'; readonly why: string }

export interface TrialFindings {
  /** The verdicts by key, then by value. The value null stands for the removal of the setting. */
  readonly settings: ReadonlyMap<string, ReadonlyMap<string | null, SettingVerdict>>
  /** The kind of producer that the cluster accepts, or why it accepts none. */
  readonly producer: ProducerKind | { readonly refused: string }
  /** Why kdr could not write an empty record and delete it, or null if it could. */
  readonly unfillable: string | null
}

export interface TargetTrial {
  readonly step: Task
  /** Returns the findings, or null if no trial was needed or it has not run. */
  readonly result: () => TrialFindings | { readonly untried: string } | null
  /** Whether a trial is needed and has not run yet. */
  readonly isPending: () => boolean
}

type SettingValues = Readonly<Record<string, string>>
type SettingChanges = Readonly<Record<string, string | null>>

interface TrialTarget extends CanaryTarget {
  /** The settings that a topic has while kdr loads its records. */
  readonly load: SettingValues
  /** The sets of settings to try. Each is that of one topic in the backup. */
  readonly rounds: readonly SettingValues[]
}

/** The setting that suspends compaction for a topic whose cleanup.policy cannot be changed for the load. */
export const SUSPENDED_COMPACTION = { key: 'min.compaction.lag.ms', value: String(CENTURY_MS) } as const

const RETENTION = 'retention.ms'
/**
 * The retention that the trial topic has between two changes. `markRetention` gives a retention the last digits by
 * which kdr recognises a topic that is being loaded.
 */
const RESTING_RETENTION = markRetention(days(1))
/** Each new retention is one step shorter than the last, and they repeat after `TRIAL_RETENTION_STEPS` changes. */
const RETENTION_STEP_MS = minutes(2)
const TRIAL_RETENTION_STEPS = 600

/** Whether Kafka's error means that a rule of the cluster forbids a setting or topic. A missing permission does not. */
export const isRefusedByRule = (error: string): boolean =>
  /^(POLICY_VIOLATION|INVALID_CONFIG|INVALID_REQUEST|INVALID_REPLICATION_FACTOR|UNSUPPORTED_VERSION)/.test(error)

/** Kafka's errors for a producer or record that the cluster rejects. Any other may be transient, and proves nothing. */
const RECORD_REFUSAL_PATTERN =
  /PRODUCER|SEQUENCE|^(INVALID_RE(CORD|QUEST)|CORRUPT_MESSAGE|POLICY_VIOLATION|UNSUPPORTED)/

/** How to poll until the brokers show a change. */
const READ_BACK = { every: (attempt: number) => Math.min(500, 10 * 2 ** attempt), timeout: seconds(20) }

/**
 * The trial's topic, and what kdr has found about each setting so far. The methods throw on errors that say nothing
 * about a setting, such as a missing permission.
 */
class TrialTopic {
  readonly verdicts = new Map<string, Map<string | null, SettingVerdict>>()
  readonly #world: WriteWorld
  readonly #name: string
  readonly #signal: AbortSignal
  /** The retention that the brokers showed last, or null if the topic had none of its own. */
  #retention: string | null = null
  readonly #earlierRetentions = new Set<string | null>([null])
  /** How often `moveRetention` has been called. */
  #moves = 0

  constructor(world: WriteWorld, name: string, signal: AbortSignal) {
    this.#world = world
    this.#name = name
    this.#signal = signal
  }

  note(key: string, value: string | null, verdict: SettingVerdict): void {
    this.verdicts.set(key, (this.verdicts.get(key) ?? new Map()).set(value, verdict))
  }

  /** Whether this value was tried and turned out not to be changeable. */
  hasFailed(key: string, value: string | null): boolean {
    return (this.verdicts.get(key)?.get(value)?.kind ?? 'changeable') !== 'changeable'
  }

  /** Sends the changes. Returns why the cluster refuses them, or null if it accepts them. */
  async alter(changes: SettingChanges): Promise<string | null> {
    const refused = await this.#world.change.restore.alterTopics(new Map([[this.#name, changes]]), this.#signal)
    const why = refused.get(this.#name) ?? null
    if (why !== null && !isRefusedByRule(why)) throw new Error(why)
    return why
  }

  /** Returns a retention that the topic has not had lately. */
  moveRetention(): string {
    return markRetention(days(1) - (1 + (this.#moves++ % TRIAL_RETENTION_STEPS)) * RETENTION_STEP_MS)
  }

  /** Returns the topic's own settings once they show the change. A broker that lags shows an earlier retention. */
  async #readChanged(wanted: string | null) {
    const { backup, clock } = this.#world
    const read = async () => (await backup.topicOverrides([this.#name], this.#signal)).get(this.#name)
    const hasChanged = (last: Awaited<ReturnType<typeof read>>) =>
      last?.known === true && (last.value.get(RETENTION) ?? null) !== this.#retention

    // A retention that the topic has never had also counts, because a cluster may store another value than it was sent.
    const hasArrived = (last: Awaited<ReturnType<typeof read>>) => {
      const shown = last?.known === true ? (last.value.get(RETENTION) ?? null) : undefined
      return shown !== undefined && (shown === wanted || !this.#earlierRetentions.has(shown))
    }

    const last = await poll(clock, read, { ...READ_BACK, until: hasArrived, signal: this.#signal })
    if (last?.known !== true) throw new Error(`its settings could not be read: ${last?.why ?? 'no answer'}`)
    if (!hasChanged(last)) throw new Error(`the brokers do not show a change of ${RETENTION}`)

    this.#retention = last.value.get(RETENTION) ?? null
    this.#earlierRetentions.add(this.#retention)
    return last.value
  }

  /**
   * Makes as many of the changes as the cluster accepts, and returns the result for each. `changes` must include a new
   * retention.ms, by which kdr sees that they have arrived.
   */
  async change(changes: SettingChanges): Promise<ReadonlyMap<string, SettingVerdict>> {
    const verdicts = new Map<string, SettingVerdict>()
    const { [RETENTION]: retention = null, ...others } = changes
    if ((await this.alter(changes)) === null) {
      const own = await this.#readChanged(retention)
      return this.#judge(changes, own)
    }

    // One bad setting fails the whole request, so try each one alone. Wait until each is visible: where kdr must use
    // AlterConfigs, which replaces all settings, the next request could otherwise undo it.
    for (const [key, value] of Object.entries(others)) {
      const newRetention = this.moveRetention()
      const why = await this.alter({ [key]: value, [RETENTION]: newRetention })
      if (why !== null) verdicts.set(key, { kind: 'fixed', why })
      else
        for (const entry of await this.#judge({ [key]: value }, await this.#readChanged(newRetention)))
          verdicts.set(...entry)
    }

    // Last, try the requested retention by itself, unless the topic already has it.
    const why = retention === this.#retention ? null : await this.alter({ [RETENTION]: retention })
    if (why !== null) return verdicts.set(RETENTION, { kind: 'fixed', why })
    const own = retention === this.#retention ? new Map([[RETENTION, retention]]) : await this.#readChanged(retention)
    return new Map([...verdicts, ...(await this.#judge({ [RETENTION]: retention }, own))])
  }

  /** Returns the verdict on each change, given the settings that the topic has of its `own` afterwards. */
  async #judge(changes: SettingChanges, own: ReadonlyMap<string, string | null>) {
    const unappliedKeys = Object.keys(changes).filter((key) => (own.get(key) ?? null) !== changes[key])
    const effective =
      unappliedKeys.length === 0
        ? undefined
        : (await this.#world.kafka.configs('topic', [this.#name], unappliedKeys, this.#signal)).get(this.#name)
    if (effective?.known === false) throw new Error(`its settings could not be read: ${effective.why}`)

    const judge = (key: string, value: string | null): SettingVerdict => {
      if (!unappliedKeys.includes(key)) return { kind: 'changeable' }
      if (value === null) return { kind: 'fixed', why: 'this cluster does not remove it' }
      return { kind: effective?.value.get(key) === value ? 'default' : 'ignored' }
    }

    return new Map(Object.entries(changes).map(([key, value]) => [key, judge(key, value)]))
  }

  /** Gives the topic its resting retention. */
  async rest(): Promise<void> {
    if (this.#retention === RESTING_RETENTION) return
    const why = await this.alter({ [RETENTION]: RESTING_RETENTION })
    if (why !== null) throw new Error(`${RETENTION}=${RESTING_RETENTION}: ${why}`)
    await this.#readChanged(RESTING_RETENTION)
  }

  /** Makes the changes from the resting retention, and notes what the cluster does with each. */
  async tryChanges(changes: SettingChanges): Promise<void> {
    await this.rest()
    const wanted = {
      ...changes,
      [RETENTION]: changes[RETENTION] === undefined ? this.moveRetention() : changes[RETENTION],
    }
    for (const [key, verdict] of await this.change(wanted))
      if (key in changes) this.note(key, changes[key] ?? null, verdict)
  }

  /** Produces a batch. Returns Kafka's error, or null if the batch was stored. */
  async write(batch: Buffer, identity: ProducerIdentity, sequence: number): Promise<string | null> {
    patchForProduce(batch, identity, sequence)
    const send = async () =>
      (await this.#world.change.restore.produceRaw([{ topic: this.#name, partition: 0, batch }], this.#signal))[0]
    const isTransient = (answer: Awaited<ReturnType<typeof send>>) =>
      /LEADER|UNKNOWN_TOPIC|NOT_ENOUGH|TIMED_OUT|STORAGE|THROTTLING/.test(answer?.error ?? '')
    const answer = await poll(this.#world.clock, send, {
      until: (last) => !isTransient(last),
      every: 250,
      timeout: seconds(5),
      signal: this.#signal,
    })
    if (answer === undefined || (answer.error !== null && !RECORD_REFUSAL_PATTERN.test(answer.error)))
      throw new Error(`its record was not stored: ${answer?.error ?? 'no answer'}`)
    return answer.error
  }

  /** Deletes the topic's records. Returns why the cluster refuses, or null if it worked. */
  deleteRecords(): Promise<string | null> {
    // -1 stands for the end of the log.
    const rows = [{ topic: this.#name, partition: 0, before: -1n }]
    return this.#world.change.restore.deleteRecords(rows, this.#signal).then(
      () => null,
      (error: unknown) => {
        if (!hasCode(error, 'kafka-policy-violation', 'kafka-invalid-request', 'kafka-unsupported-version')) throw error
        return 'this cluster refuses DeleteRecords'
      },
    )
  }
}

/**
 * The producer's first sequence number in the trial. It is not 0, because a real load may also begin with a higher one,
 * and some services refuse that for a new producer.
 */
const FIRST_SEQUENCE = 7

/** Finds the kind of producer that the cluster accepts, and whether kdr can write filler and delete it. */
const tryRecords = async (world: WriteWorld, topic: TrialTopic, signal: AbortSignal) => {
  const lacksDeletion = (await world.kafka.capabilities?.(signal))?.lacking.deleteRecords
  const record = {
    offset: 0n,
    timestamp: world.clock.now(),
    key: Buffer.from('kdr'),
    value: Buffer.from('trial'),
    headers: [],
  }
  let refusal = ''

  // kdr prefers a producer id of its own choice (`unassigned`). Some services accept only one that they have assigned
  // (`plain`).
  for (const producer of ['unassigned', 'plain'] as const) {
    const identity = await world.change.restore.producer(signal, producer)
    const sequence = identity.countsFromZero ? 0 : FIRST_SEQUENCE
    const [encoded] = encodeBatches([record], { codec: 0, maxBytes: MIB })
    refusal = (await topic.write(encoded?.batch ?? Buffer.alloc(0), identity, sequence)) ?? ''
    if (refusal !== '') continue
    if (lacksDeletion !== undefined) return { producer, unfillable: lacksDeletion }

    const fillerRefusal = await topic.write(buildFillerBatch(1), identity, sequence + 1)
    return {
      producer,
      unfillable:
        fillerRefusal === null ? await topic.deleteRecords() : `this cluster refuses empty records (${fillerRefusal})`,
    }
  }
  return { producer: { refused: refusal }, unfillable: null }
}

const runTrial = async (
  world: WriteWorld,
  { topic: name, load, rounds }: TrialTarget,
  signal: AbortSignal,
): Promise<TrialFindings> => {
  const topic = new TrialTopic(world, name, signal)
  const suspension = { [SUSPENDED_COMPACTION.key]: SUSPENDED_COMPACTION.value }
  await topic.tryChanges({ ...load, ...suspension })
  const recordFindings = await tryRecords(world, topic, signal)
  await topic.tryChanges({ [SUSPENDED_COMPACTION.key]: null })

  // Between rounds, a setting has its value for the load. It is removed (null) if there is none, or the cluster has not
  // taken it.
  const getLoadValue = (key: string) => (load[key] === undefined || topic.hasFailed(key, load[key]) ? null : load[key])

  for (const round of rounds) {
    const changes = Object.entries(round).filter(([key, value]) => !topic.hasFailed(key, value))
    await topic.tryChanges(Object.fromEntries(changes))
    // Change the settings back, as `enterLoadMode` will do for an existing topic.
    const changed = changes.filter(([key, value]) => key !== RETENTION && !topic.hasFailed(key, value))
    await topic.rest()
    const undone = await topic.change({
      ...Object.fromEntries(changed.map(([key]) => [key, getLoadValue(key)])),
      [RETENTION]: topic.moveRetention(),
    })
    for (const [key, value] of changed) {
      const verdict = undone.get(key)
      if (verdict?.kind === 'fixed' && getLoadValue(key) !== null) topic.note(key, value, verdict)
    }
  }

  await topic.tryChanges(Object.fromEntries(Object.keys(load).map((key) => [key, null])))
  return { settings: topic.verdicts, ...recordFindings }
}

/**
 * The usual limit on rounds, because each takes a few requests. Numeric values that no round has tried are later
 * checked only with a CreateTopics request that validates.
 */
const MAX_ROUNDS = 12

/** Returns the settings of a few topics that together cover every key and every non-numeric value. */
const chooseRounds = (
  { topics, inheritedSettings }: BackupMetadata,
  options: RestoreOptions,
  brokers: number,
  defaults: BrokerConfigDefaults,
): readonly SettingValues[] => {
  const settingsOfTopics = selectTopicsToRestore(topics, options).topics.map(({ name, source }) => {
    const replicas = Math.min(options.replicationFactor ?? source.replicationFactor, brokers)
    const { configs } = buildFinalTopicConfigs(name, { ...inheritedSettings, ...source.configs }, replicas, defaults)
    return Object.entries(configs).filter(([key]) => !TIERING_KEYS.includes(key))
  })
  const rounds = new Set<(typeof settingsOfTopics)[number]>()

  /** Adds topics to `rounds` until these have every setting. Two settings count as the same if `describe` says so. */
  const coverEach = (describe: (key: string, value: string) => string): void => {
    const list = (entries: (typeof settingsOfTopics)[number]) => entries.map(([key, value]) => describe(key, value))
    const covered = new Set([...rounds].flatMap(list))
    for (const entries of settingsOfTopics) {
      if (list(entries).every((each) => covered.has(each))) continue
      rounds.add(entries)
      for (const each of list(entries)) covered.add(each)
    }
  }

  coverEach((key, value) => (Number.isNaN(Number(value)) ? `${key}=${value}` : key))

  // Those rounds are required. Further ones, up to the limit, try the other numeric values too.
  const needed = rounds.size
  coverEach((key, value) => `${key}=${value}`)
  return [...rounds].slice(0, Math.max(needed, MAX_ROUNDS)).map((entries) => Object.fromEntries(entries))
}

const TRIAL_OPERATIONS = ['CREATE', 'DELETE', 'WRITE', 'ALTER_CONFIGS']

/** Returns the operations of the trial that kdr may not do on the topic. Returns none if the brokers do not say. */
const listMissingOperations = async ({ backup }: ReadWorld, topic: string, signal: AbortSignal) => {
  const { topics, cluster } = await backup.authorizedOperations([topic], [], signal)
  const granted = topics.get(topic)
  if (granted?.known !== true) return []
  const mayCreateAny = !cluster.known || cluster.value.has('CREATE')
  return TRIAL_OPERATIONS.filter(
    (operation) => !granted.value.has(operation) && !(operation === 'CREATE' && mayCreateAny),
  )
}

const TRIAL_TIMEOUT_MS = minutes(3)
/** The timeout of this task. It is long because after a resume, this task is the first to read the whole backup. */
const READ_BACKUP_TIMEOUT_MS = hours(24)
const DELETION_KEY = 'delete.topic.enable'
/**
 * The suffix of the names of trial topics. A restore has the cluster's lock, so any other topic with this suffix was
 * left by a killed run.
 */
const TRIAL_SUFFIX = '_trial'

/** Builds the task that runs the trial if this cluster needs one, and returns it with access to its findings. */
export const tryTarget = (restore: Pick<RestoreContext, 'options' | 'open' | 'chosen'>): TargetTrial => {
  let result: ReturnType<TargetTrial['result']> = null
  let isNeeded = false
  /** A note for the result if the trial topic could not be deleted. */
  let leftover = ''

  const skip = (untried: string) => {
    result = { untried }
    return { nothing: `not tried: ${untried}`, warning: 'notice' as const }
  }

  const chooseTarget = async (world: ReadWorld) => {
    const capabilities = await world.kafka.capabilities?.(world.clock.deadline(TRIAL_TIMEOUT_MS))
    if (capabilities === undefined) return { nothing: 'this cluster takes every restore' }
    if (RESTORE_CAPABILITIES.some((one) => one !== 'commitOffsets' && capabilities.lacking[one] !== undefined))
      return { nothing: 'this cluster lacks requests that a restore needs' }

    const metadata = await readChosenMetadata(restore, world, world.clock.deadline(READ_BACKUP_TIMEOUT_MS))
    const signal = world.clock.deadline(TRIAL_TIMEOUT_MS)
    const brokerIds = (await world.kafka.partialMetadata([], signal)).brokers.map(({ id }) => id).sort((a, b) => a - b)
    const keys = [...BROKER_DEFAULT_KEYS, DELETION_KEY]
    const answers = await world.kafka.configs('broker', brokerIds.slice(0, 1).map(String), keys, signal)
    const [defaults = null] = listKnownValues([...answers.values()])
    const rounds = chooseRounds(metadata, restore.options, brokerIds.length, defaults)
    const isApacheKafka = capabilities.selfRun && !capabilities.isService
    if (isApacheKafka && !rounds.some((round) => round['cleanup.policy']?.includes('compact')))
      return { nothing: 'not needed: Apache Kafka, and no topic is compacted' }
    if (!capabilities.isService && defaults?.get(DELETION_KEY) === 'false')
      return skip(`its topic would stay, because of ${DELETION_KEY}=false`)

    // The name must not change when the task is resolved again.
    topic ??= generateCanaryTopicName(world.clock, true) + TRIAL_SUFFIX
    const missing = await listMissingOperations(world, topic, signal)
    if (missing.length > 0) return skip(`kdr lacks ${missing.join(', ')} on topics named ${CANARY_TOPIC_PREFIX}*`)

    const load = buildLoadModeConfigs({}, 0, defaults)
    isNeeded = true
    return { target: { topic, assignments: assignCanaryReplicas(brokerIds).slice(0, 1), load, rounds } }
  }

  let topic: string | undefined
  const step = act<TrialTarget>({
    id: 'try-target',
    title: "Try the restore on a topic of kdr's own",
    why: 'A service or a policy may fix settings at creation, or refuse requests. kdr must know that before it loads.',
    effect: 'probe',
    guards: [],
    budget: { expected: seconds(3), deadline: READ_BACKUP_TIMEOUT_MS },
    resolve: (world) => {
      result = null
      isNeeded = false
      return chooseTarget(world).catch((error: unknown) => skip(errorMessage(error)))
    },
    preview: (target) => ({
      sentence: `create ${target.topic}, change its settings, write a record, then delete it`,
      changes: ['kdr changes only its own topic; what the cluster refuses there may change the plan'],
    }),
    act: async (world, target, signal) => {
      const trialSignal = world.clock.deadline(TRIAL_TIMEOUT_MS, signal)
      // Delete the temporary topics ("canaries") that killed runs have left. The trial works even if that fails.
      await deleteAbandonedCanaries(world, true, trialSignal, TRIAL_SUFFIX).catch(() => undefined)
      result = await createProbeTopic(world, target, trialSignal)
        .then(() => runTrial(world, target, trialSignal))
        .catch(unlessAborted(signal, (error) => ({ untried: errorMessage(error) })))
      // If the deletion fails, a later trial or `kdr verify` deletes the topic.
      leftover = await world.change.probe.deleteTopic(target.topic, world.clock.deadline(minutes(2), signal)).then(
        () => '',
        (error: unknown) => `; ${target.topic} may be left: ${errorMessage(error)}`,
      )
    },
    expect: (now) => now,
    done: () => {
      if (result === null) return { state: 'not-started', detail: 'not tried' }
      const outcome = 'untried' in result ? `not tried: ${result.untried}` : 'the plan follows what it showed'
      return {
        state: 'done',
        detail: outcome + leftover,
        warning: leftover === '' ? 'untried' in result && 'notice' : { toDo: 'delete the topic of the trial' },
      }
    },
  })
  return { step, result: () => result, isPending: () => isNeeded && result === null }
}
