// Copies what MirrorMaker 2 leaves out, during a failover or failback: ACLs, quotas, SCRAM users and some topic
// settings. The code calls the first three "rights". kdr only adds to the target; it removes nothing.
//
// The clients move from the source cluster to the target cluster, and the `incoming` mirror copies in that direction.
// kdr reads the settings from the source if it answers, and otherwise from the source's newest backup.
//
// In the code, `now` is a survey of the target cluster, and `getPair(now).source` is that of the source. A task's
// `resolve` returns the task's data as `{ target: … }`, which has nothing to do with the target cluster.

import { captureClusterMetadata } from '../../backup/create/cluster-metadata.ts'
import type { BackupMetadata } from '../../backup/format/manifest.ts'
import { scanBackupStore } from '../../backup/read/catalog.ts'
import { isSavedCopy } from '../../backup/read/chain-ids.ts'
import { compact, unique } from '../../collections.ts'
import { act, type Task, waitFor } from '../../engine/task.ts'
import { errorMessage, unlessAborted } from '../../errors.ts'
import { joinTruncated, joinTruncatedNames } from '../../judgement/findings.ts'
import {
  explainUnreadSettings,
  findClusterId,
  getPair,
  getPairRecord,
  listMovedTopics,
  listTopicsOf,
  listWriteBlockAcls,
} from '../../judgement/pair.ts'
import { advise, joinAdvice, kdr } from '../../model/advice.ts'
import { type AccessForecast, type AclBinding, type ClientQuota, toAclKey } from '../../model/contents.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import { toTargetTopic } from '../../model/pair/mirror.ts'
import type { SchemaRecord } from '../../model/schemas/records.ts'
import { BLOCKING_SIZE_LIMIT, SIZE_LIMIT_KEY } from '../../model/size-block.ts'
import type { Survey } from '../../model/survey.ts'
import { callWithin } from '../../ports/async.ts'
import type { NewTopic } from '../../ports/kafka-backup.ts'
import type { ReadWorld } from '../../ports/world.ts'
import type { KnownCommits } from '../../survey/mirror/positions.ts'
import { readSchemaRecords } from '../../survey/read-schemas.ts'
import { type Instant, type Millis, minutes, plural } from '../../units.ts'
import { createMissingUsers } from '../rebuild/users-and-configs.ts'
import { findTopicOverrides } from '../restore/context.ts'
import { computeUserWait, listRemovedAccess, listVanishedAccess } from '../restore/declared-users.ts'
import { createMissingAcls, createMissingQuotas, forecastAccess } from '../restore/permissions.ts'
import { isMoveProjected, type PairMove, resolveOnPair, SHORT_BUDGET, surveyPair } from './context.ts'
import { readBackedUpSettings } from './saved-settings.ts'

/** Everything that kdr reads from the source or its backups. Other tasks use the schemas and the committed offsets. */
export interface SourceSettings {
  readonly metadata: Pick<BackupMetadata, 'topics' | 'acls' | 'quotas' | 'scramUsers'> | null
  /**
   * The groups' committed offsets on the source. kdr falls back on them if it finds no better way to translate a
   * group's position into an offset on the target.
   */
  readonly commits: KnownCommits
  /** The records of the registry's topic. */
  readonly schemas: readonly SchemaRecord[]
  /** The newest backup with the records of each topic. Omitted if the settings come from the source itself. */
  readonly backupOf?: ReadonlyMap<string, string>
  /** Where the settings come from, or why there are none. */
  readonly origin: string
  /** The parts that could not be read. */
  readonly incomplete: readonly string[]
}

export type SourceSettingsReader = (world: ReadWorld) => Promise<SourceSettings>

const toNoSettings = (origin: string): SourceSettings => ({
  metadata: null,
  commits: { groups: [], at: 0 },
  schemas: [],
  origin,
  incomplete: [],
})

/** Reads the settings from the source itself. */
const readLiveSettings = async (move: PairMove, signal: AbortSignal): Promise<SourceSettings> => {
  const { source } = move.incoming
  const incomplete: string[] = []
  const { topics } = await source.ports.backup.topics(null, signal)
  // Read the metadata as a backup would, but without schemas. Only problems with ACLs, quotas and users go into
  // `incomplete`; the first empty list takes all other problems, which are ignored.
  const { fenced: _fenced, ...metadata } = await captureClusterMetadata(
    { ...source.ports, schemas: async () => null },
    topics,
    [],
    signal,
    [],
    incomplete,
  )
  const schemas = await readSchemaRecords(source.ports, move.source.schemasTopic, signal).catch(
    unlessAborted(signal, (error) => void incomplete.push(`kdr could not read the schemas: ${errorMessage(error)}`)),
  )

  // Only an unplanned failover needs the committed offsets: null asks for all groups, and an empty list for none.
  const groups = await source.ports.backup
    .groupOffsets(move.kind === 'failover' ? null : [], signal)
    .catch(
      unlessAborted(
        signal,
        (error) => void incomplete.push(`kdr could not read the consumer groups: ${errorMessage(error)}`),
      ),
    )

  return {
    metadata,
    // `at` is the time at which the offsets were read. Infinity says that they are current, and so newer than any
    // position that was saved earlier.
    commits: { groups: groups ?? [], at: groups === undefined ? 0 : Number.POSITIVE_INFINITY },
    schemas: schemas ?? [],
    origin: source.cluster,
    incomplete,
  }
}

/** Reads the settings from the source's backups. */
const readSavedSettings = async (move: PairMove, now: Survey, signal: AbortSignal): Promise<SourceSettings> => {
  if (move.openBackups === null) return toNoSettings('no backup store is known; name one with --store')
  const { source, from } = getPair(now)
  const { store, keyring } = await move.openBackups()
  const sourceId = findClusterId(source) ?? getPairRecord(now).clusterIds[from.alias] ?? null
  // Leave out each "saved copy", which is a backup of a single topic that kdr made just before it deleted the topic. If
  // the source's id is not known, consider the backups of every cluster but the target.
  const backups = (await scanBackupStore(store, signal)).backups.filter(
    (backup) =>
      !isSavedCopy(backup) &&
      (sourceId === null ? backup.cluster_id !== findClusterId(now) : backup.cluster_id === sourceId),
  )
  if (unique(backups.map((backup) => backup.cluster_id)).length > 1)
    return toNoSettings(`${store.location} has backups of several clusters, and the id of ${from.cluster} is not known`)

  const saved = await readBackedUpSettings({ store, keyring }, backups, signal)
  const what = backups.length === 0 ? 'backup' : 'readable backup'
  return saved ?? toNoSettings(`${store.location} has no ${what} of ${from.cluster}`)
}

/**
 * Returns a function that reads the source's settings and caches them. In an unplanned failover that function never
 * throws, because an unreachable backup store must not block the failover.
 */
export const createSourceSettingsReader = (move: PairMove): SourceSettingsReader => {
  let settings: SourceSettings | null = null
  const readUncached: SourceSettingsReader = async (world) => {
    const now = await surveyPair(world)
    const { source, isPlanned } = getPair(now)
    if (isPlanned) return readLiveSettings(move, world.clock.deadline(minutes(5)))

    const readOrGiveUp = (work: (signal: AbortSignal) => Promise<SourceSettings>) =>
      callWithin(world.clock, minutes(1), work).catch((error: unknown) => toNoSettings(errorMessage(error)))
    // Prefer the source, if kdr can read everything there. Otherwise use the backup. Without a backup, use whatever kdr
    // could read from the source.
    const live = source.contents.known ? await readOrGiveUp((signal) => readLiveSettings(move, signal)) : null
    if (live !== null && live.metadata !== null && live.incomplete.length === 0) return live
    const saved = await readOrGiveUp((signal) => readSavedSettings(move, now, signal))
    return saved.metadata === null && live?.metadata ? live : saved
  }
  return async (world) => {
    settings ??= await readUncached(world)
    return settings
  }
}

/**
 * Returns the ACLs to copy, without the DENY ACLs that block writes during a move. If the mirror renames topics, it
 * adds ACLs for the renamed topics, so that consumers can read those too.
 */
const selectAcls = (now: Survey, acls: readonly AclBinding[], topics: readonly string[]): readonly AclBinding[] => {
  const { settings, incoming } = getPair(now)
  const blockAcls = new Set(listWriteBlockAcls(settings.writeBlock, topics).map(toAclKey))
  const applicationAcls = acls.filter((acl) => !blockAcls.has(toAclKey(acl)))
  // Only the mirror writes to a renamed topic, so its ACLs allow reading but not writing.
  const renamed = applicationAcls
    .filter(
      ({ resourceType, resourceName, operation }) =>
        resourceType === 'TOPIC' && resourceName !== '*' && operation !== 'WRITE',
    )
    .map((acl) => ({
      ...acl,
      resourceName: toTargetTopic(incoming.route, acl.resourceName),
      operation: acl.operation === 'ALL' && acl.permission === 'ALLOW' ? 'READ' : acl.operation,
    }))
  return incoming.route.policy === 'identity' ? applicationAcls : [...applicationAcls, ...renamed]
}

/**
 * Returns the tasks that create the SCRAM users, ACLs and quotas which the target lacks. If there are no settings to
 * copy, a task gets the text `origin` instead, which says why.
 */
export const copyRights = (move: PairMove, read: SourceSettingsReader): readonly Task[] => [
  createMissingUsers(async (world) => (await read(world)).metadata ?? { scramUsers: [] }, move.passwordOf),
  createMissingAcls(async (world) => {
    const { metadata, origin } = await read(world)
    if (metadata === null) return origin
    return selectAcls(
      await surveyPair(world),
      metadata.acls,
      metadata.topics.map(({ name }) => name),
    )
  }),
  createMissingQuotas(async (world): Promise<readonly ClientQuota[] | string> => {
    const { metadata, origin } = await read(world)
    return metadata?.quotas ?? origin
  }),
]

/**
 * Builds the task that checks that the copied ACLs and quotas stay on the target. A Kubernetes operator that manages
 * users, such as Strimzi's, removes those that no resource declares. The task comes at the end of a move, so that a
 * failure does not delay the clients.
 */
export const verifyCopiedRights = ({ incoming: { target } }: PairMove, read: SourceSettingsReader): Task =>
  waitFor<{ readonly forecast: AccessForecast; readonly until: Instant; readonly wait: Millis }>({
    id: 'verify-declared-access',
    title: `Verify that the ACLs and quotas stay on ${target.cluster}`,
    why: 'An operator of users removes all ACLs, quotas and SCRAM users that nothing declares.',
    aspects: ['rights'],
    budget: SHORT_BUDGET,
    minTimeout: ({ wait }) => wait + minutes(1),
    resolve: async (world) => {
      const nothing = 'no operator manages the users'
      if (world.platform.declarations === undefined) return { nothing }
      const now = await surveyPair(world)
      // A dry run has not created the ACLs, so it has nothing to check.
      if (isMoveProjected(now)) return { nothing: 'kdr checks this after the switch' }

      const { metadata } = await read(world)
      const topics = metadata?.topics.map(({ name }) => name) ?? []
      const forecast = await forecastAccess(world, { ...metadata, acls: selectAcls(now, metadata?.acls ?? [], topics) })
      if (forecast === null) return { nothing }

      // Refuse at once if the forecast already shows that the operator removes something. Otherwise wait for the
      // operator's next turn, and check then.
      const removed = (await listRemovedAccess(world, forecast)).map(({ what, why }) => advise`${what} (${why})`)
      const wait = computeUserWait(forecast)
      if (removed.length === 0) return { target: { forecast, until: now.takenAt + wait, wait } }

      return {
        blocked: advise`${target.cluster} is active, but clients will lose their access there: ${joinAdvice(removed, '; ')}`,
        hint: advise`declare these users, then: ${kdr('runs', 'resume')}`,
      }
    },
    preview: ({ forecast }) => `check them after the next turn of ${forecast.operator}`,
    done: (now, { forecast, until }) => {
      const detail = `waiting for the next turn of ${forecast.operator}`
      if (now.takenAt < until) return { state: 'under-way', detail, remaining: until - now.takenAt }
      const [lost] = listVanishedAccess(forecast, now).map(({ what, why }) => advise`${what}: ${why}`)
      if (lost !== undefined) return { state: 'not-started', detail: lost, fatalReason: lost }
      return { state: 'done', detail: `${forecast.operator} keeps them` }
    },
  })

/**
 * Matches the topic settings that MirrorMaker does not copy, and kdr therefore does. Retention is not included, because
 * a standby may keep records longer on purpose.
 */
const LEFT_OUT_CONFIG_PATTERN =
  /^(?:min\.insync\.replicas|unclean\.leader\.election\.enable|message\.timestamp\.|max\.message\.bytes)/

interface TopicSettingsPlan {
  readonly changes: readonly { readonly topic: string; readonly key: string; readonly value: string }[]
  /** The topics to create. If the mirror renames topics, producers need topics with the original names. */
  readonly created: readonly NewTopic[]
}

/** Returns the settings to change in the target's topics, and the topics to create there. */
const planTopicSettings = (now: Survey, sourceTopics: BackupMetadata['topics']): TopicSettingsPlan => {
  const moved = new Set(listMovedTopics(now))
  const existing = listTopicsOf(now)
  const { route } = getPair(now).incoming
  const configsOf = new Map(sourceTopics.map(({ name, configs }) => [name, configs]))
  const plans = [...moved].flatMap((topic): TopicSettingsPlan[] => {
    const copy = existing.get(toTargetTopic(route, topic))
    if (copy === undefined) return []
    const { partitions, replicationFactor, overrides } = copy
    // A max.message.bytes of 0 is not the topic's own value: kdr has set it to block writes to the source.
    const unmirroredSettings = Object.entries(configsOf.get(topic) ?? {}).flatMap(([key, value]) => {
      if (
        value === null ||
        !LEFT_OUT_CONFIG_PATTERN.test(key) ||
        (key === SIZE_LIMIT_KEY && value === BLOCKING_SIZE_LIMIT)
      )
        return []
      // A min.insync.replicas above the copy's replication factor would refuse every write.
      return [
        { topic, key, value: key === 'min.insync.replicas' ? `${Math.min(Number(value), replicationFactor)}` : value },
      ]
    })

    const currentOverrides = existing.get(topic)?.overrides
    if (currentOverrides !== undefined)
      return [
        {
          changes: unmirroredSettings.filter(
            ({ key, value }) => valueOrSafeChoice(currentOverrides, null)?.get(key) !== value,
          ),
          created: [],
        },
      ]

    // The target has only the renamed copy. Create the topic with the original name, with the copy's settings.
    if (!overrides.known) return []
    const copied = [...overrides.value].flatMap(([key, value]) => (value === null ? [] : [[key, value]]))
    const configs = Object.fromEntries([...copied, ...unmirroredSettings.map(({ key, value }) => [key, value])])
    return [{ changes: [], created: [{ name: topic, partitions: partitions.length, replicationFactor, configs }] }]
  })

  return {
    changes: plans.flatMap(({ changes }) => changes),
    created: plans.flatMap(({ created }) => created),
  }
}

/** Matches the usual names of the three topics in which a cluster of Connect workers keeps its state. */
const CONNECT_TOPIC_PATTERN = /(?:connect|mirror-?maker2?|mm2)[-_.](?:.*[-_.])?(?:configs?|offsets?|status(?:es)?)$/i

/**
 * Lists the moved topics whose settings on the source kdr does not know. A topic that a backup lacks may be younger than
 * that backup, unless it belongs to the target's own Connect workers.
 */
const listTopicsWithoutSettings = (now: Survey, { metadata, backupOf }: SourceSettings): readonly string[] => {
  const configsOf = new Map(metadata?.topics.map(({ name, configs }) => [name, configs]))
  const { contents } = getPair(now).source
  const hasAllTopics = backupOf === undefined && contents.known && contents.value.complete.known
  const isOfConnect = (topic: string) =>
    CONNECT_TOPIC_PATTERN.test(topic) && findTopicOverrides(now, topic)?.get('cleanup.policy') === 'compact'
  return listMovedTopics(now).filter((topic) =>
    configsOf.has(topic) ? configsOf.get(topic) === null : !hasAllTopics && !isOfConnect(topic),
  )
}

const CHECK_SETTINGS = 'check min.insync.replicas and max.message.bytes of the topics'

interface TopicSettingsTarget extends TopicSettingsPlan {
  /** Says which settings kdr does not know, or is null. */
  readonly doubt: string | null
}

/**
 * Builds the task that copies the topic settings which the mirror leaves out. It must come after the mirror has
 * stopped, because LogAppendTime would change the timestamps of the records that the mirror still copies.
 */
export const copyTopicSettings = (read: SourceSettingsReader): Task =>
  act<TopicSettingsTarget>({
    id: 'copy-topic-settings',
    title: 'Give the topics the settings that the mirror leaves out',
    brief: true,
    why: 'Without min.insync.replicas, the new active side would acknowledge records that only one broker has.',
    effect: 'change',
    guards: [],
    budget: SHORT_BUDGET,
    resolve: resolveOnPair<TopicSettingsTarget>(async (now, world) => {
      const settings = await read(world)
      const { metadata, origin } = settings
      // A topic that kdr creates gets the settings of its renamed copy, such as its retention.
      const toCreate = listMovedTopics(now).filter((topic) => !listTopicsOf(now).has(topic))
      const unread = explainUnreadSettings(
        now,
        toCreate.map((topic) => toTargetTopic(getPair(now).incoming.route, topic)),
      )
      if (unread !== null) return { unknown: unread }

      const plan = planTopicSettings(now, metadata?.topics ?? [])
      const unknownTopics = joinTruncated(listTopicsWithoutSettings(now, settings))
      const ofTopics = unknownTopics === '' ? null : `kdr does not know the settings of ${unknownTopics}`
      const doubt = metadata === null ? origin : ofTopics
      if (plan.changes.length + plan.created.length > 0) return { target: { ...plan, doubt } }
      return { nothing: doubt ?? 'every topic has them', warning: doubt !== null && { toDo: CHECK_SETTINGS } }
    }),
    preview: ({ changes, created }) => ({
      sentence: compact([
        changes.length > 0 && `change ${plural(changes.length, 'topic setting')}`,
        created.length > 0 && `create ${joinTruncatedNames(created)} for the producers`,
      ]).join(' and '),
      changes: unique(changes.map(({ key, value }) => `${key}=${value}`)).slice(0, 10),
    }),
    act: async ({ change: { restore } }, { changes, created }, signal) => {
      const byTopic = Array.from(
        Map.groupBy(changes, ({ topic }) => topic),
        ([topic, rows]) => [topic, Object.fromEntries(rows.map(({ key, value }) => [key, value]))] as const,
      )
      const refused = [
        ...(changes.length === 0 ? [] : await restore.alterTopics(new Map(byTopic), signal)),
        ...(created.length === 0 ? [] : await restore.createTopics(created, signal)),
      ]
      if (refused.length > 0) throw new Error(joinTruncated(refused.map((each) => each.join(': '))))
    },
    // A target in the journal of an older kdr lacks `doubt`.
    followUps: (target) =>
      'doubt' in target && target.doubt !== null
        ? [{ text: `${CHECK_SETTINGS} (${target.doubt})`, command: null }]
        : [],
    expect: (now) => now,
    done: (now, { changes, created }) => {
      const topics = listTopicsOf(now)
      const isSet = ({ topic, key, value }: (typeof changes)[number]) => {
        const overrides = topics.get(topic)?.overrides
        return overrides?.known === true && overrides.value.get(key) === value
      }
      return changes.every(isSet) && created.every(({ name }) => topics.has(name))
        ? {
            state: 'done',
            detail: `${plural(changes.length, 'setting')} changed, ${plural(created.length, 'topic')} created`,
          }
        : { state: 'not-started', detail: 'the topics lack settings' }
    },
  })
