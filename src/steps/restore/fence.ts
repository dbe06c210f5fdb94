// The tasks of the restore's fence. To "raise" the fence is to create the ACLs, and to "lift" it is to delete them.
// `createClientFence` builds the tasks:
// 1. `plan-fence` checks whether the cluster can have a fence.
// 2. `fence-clients` raises it, once in a run (see raise-fence.ts).
// 3. `record-fence` records the end offsets, so that kdr can later tell whether a client got through.
// 4. Later tasks lift the fence from the topics and groups that are ready.
//
// If a run stops, the fence stays, because clients would write into half-loaded topics. A later run lifts it.

import { compact, joinTruncated, unique } from '../../collections.ts'
import { act, createReceipt, type Decision, decide, perform, type Receipt, type Task } from '../../engine/task.ts'
import { KdrError } from '../../errors.ts'
import {
  couldDeniableClientWrite,
  doubtAuthorizer,
  type FenceNames,
  type FenceState,
  judgeTopicFence,
  listAclsToLift,
  listFenceCandidates,
  planFenceAcls,
  planReadableFence,
  sumEndOffsets,
} from '../../judgement/client-fence.ts'
import { type AclLookup, ANY_USER, indexAcls } from '../../model/acls.ts'
import { type AclBinding, findBrokerDefaults, hasLoadModeConfigs, parseAclKey, toAclKey } from '../../model/contents.ts'
import { explainUnread, hasFacts, type SurveyWith, type UnreadFact } from '../../model/facts.ts'
import { isFenceMarker, listFenceMarkerNames, omitFenceAcls } from '../../model/fence-acls.ts'
import { isUnknownBecause, type Known, mapKnown, valueForDisplay, valueOrSafeChoice } from '../../model/known.ts'
import { isMissedAnswer } from '../../model/missed-answers.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld, WriteWorld } from '../../ports/world.ts'
import { isProjected, projectAccessAndGroups } from '../../survey/projection.ts'
import { formatInstant, minutes, plural, seconds } from '../../units.ts'
import { surveyUntil } from '../polling.ts'
import { getAccessPart, protectTask, type RestoreContext, restoresData, restoresMetadata } from './context.ts'
import { explainNoAcls, forecastAccess, mayAllowEveryone, selectAclsToRestore } from './permissions.ts'
import {
  buildProbeDenial,
  changeFenceAcls,
  deleteFenceAcls,
  type FenceReceipt,
  NO_NAMES,
  raiseClientFence,
  refuseQueuedRecords,
} from './raise-fence.ts'

interface FenceSource
  extends Pick<RestoreContext, 'options' | 'open'>,
    Partial<Pick<RestoreContext, 'chosen' | 'protection'>> {
  /** Returns the topics and groups to fence, by their names in the cluster. */
  readonly names: (world: ReadWorld) => Promise<FenceNames>
}

interface FencePlan extends FenceNames {
  /** Why kdr raises no fence, or null if it will try. */
  readonly obstacle: string | null
  /** Whether the cluster has an authorizer. Without one, no earlier run can have left a fence either. */
  readonly hasAuthorizer: boolean
  /** The principals that the fence may deny. kdr first tests for each that denying it does not lock out kdr itself. */
  readonly candidates: readonly string[]
  /** The keys of the ACLs that the restore will create. */
  readonly restored: readonly string[]
  /** Topics that an earlier run has left fenced. */
  readonly inherited: readonly string[]
  /** Why the fence may not be effective although kdr raises it, or null if there is no such doubt. */
  readonly doubt: string | null
}

/** The times from which the brokers may have refused clients, in RFC 3339. */
export interface FenceTimes {
  /** When the first broker started. Without ACLs, a broker refuses every client that is not a super user. */
  readonly startedAt: string
  /** Whether the brokers set allow.everyone.if.no.acl.found, in which case they may not have refused anyone. */
  readonly mayAllowEveryone: boolean
  /** When the fence was raised, or null if there is no fence. */
  readonly fencedAt: string | null
}

export interface RaisedFence extends Omit<FenceReceipt, 'raisedAt'> {
  /** When clients were first refused. It is null if the cluster has no authorizer, or kdr 0.4.0 began the run. */
  readonly times: FenceTimes | null
  /**
   * The topics that already had records when the fence was raised, or whose offsets could not be read. `isExplained` is
   * true if a client that the fence now denies could have written those records.
   */
  readonly written: readonly { readonly topic: string; readonly end: bigint | null; readonly isExplained: boolean }[]
  /** The topics that already existed at that time. */
  readonly existing: readonly { readonly topic: string; readonly partitions: number }[]
}

const BUDGET = { expected: seconds(5), deadline: minutes(15) }
const SURVEY_WAIT = { aspects: ['contents', 'rights'], timeout: seconds(20) } as const

const getSurveyedAcls = (now: Survey): Known<readonly AclBinding[]> =>
  mapKnown(getAccessPart(now, 'acls'), (keys) => [...keys].map(parseAclKey))

/**
 * Whether the brokers did not answer. An answer that refuses to list the ACLs is final, and kdr goes on without them.
 */
const areAclsUnanswered = (now: Survey): boolean =>
  !isProjected(now) && (!now.rights.known || isUnknownBecause(now.rights.value.acls, 'timeout'))

const projectAcls = (now: Survey, change: (acls: readonly AclBinding[]) => readonly AclBinding[]): Survey =>
  projectAccessAndGroups(now, (all) => ({
    ...all,
    acls: mapKnown(getSurveyedAcls(now), (acls) => new Set(change(acls).map(toAclKey))),
  }))

/**
 * Returns those of `names` that are fenced. Each DENY of the fence has a "marker" ACL beside it, by which kdr tells it
 * from the user's own.
 */
const listFencedNames = (acls: readonly AclBinding[], names: FenceNames): FenceNames => {
  const markers = listAclsToLift(acls, names).filter(isFenceMarker)
  const ofType = (type: string) => markers.flatMap((acl) => (acl.resourceType === type ? [acl.resourceName] : []))
  return { topics: unique(ofType('TOPIC')), groups: unique(ofType('GROUP')) }
}

const hasNames = ({ topics, groups }: FenceNames): boolean => topics.length + groups.length > 0

const countNames = ({ topics, groups }: FenceNames): string =>
  compact([
    topics.length > 0 && plural(topics.length, 'topic'),
    groups.length > 0 && plural(groups.length, 'group'),
  ]).join(' and ')

/** Returns the ACLs of the backup that a rebuild will create. A recovery of topics opens none to further clients. */
const readRestoredAcls = async (source: FenceSource, world: ReadWorld) => {
  if (!restoresMetadata(source) || source.options.isTopicRecovery) return []
  const signal = world.clock.deadline(BUDGET.deadline)
  const newest = (await source.open(world, signal, source.chosen?.value().archives)).archives.at(-1)
  return selectAclsToRestore(source, (await newest?.metadata(signal))?.acls ?? [])
}

/** Whether kdr may create ACLs. If the brokers do not say, kdr assumes that it may. */
const mayCreateAcls = async ({ backup, clock }: ReadWorld): Promise<boolean> => {
  const { cluster } = await backup.authorizedOperations([], [], clock.deadline(minutes(1)))
  return !cluster.known || cluster.value.has('ALTER')
}

const planNoFence = (obstacle: string, hasAuthorizer = true): FencePlan => ({
  ...NO_NAMES,
  obstacle,
  hasAuthorizer,
  candidates: [],
  restored: [],
  inherited: [],
  doubt: null,
})

/** Plans the fence, or returns a plan with the first reason why there can be none. */
const resolvePlan = async (source: FenceSource, world: ReadWorld): Promise<FencePlan | UnreadFact> => {
  const now = await world.survey(SURVEY_WAIT.aspects, (each) => [each.contents, getAccessPart(each, 'acls')])
  const noAcls = explainNoAcls(now)
  if (noAcls !== null) return planNoFence(noAcls, false)
  if (!restoresData(source)) return planNoFence('no records are restored', false)
  if (source.options.fence === false) return planNoFence('--no-fence or restore.fence switches it off')

  const liveAcls = getSurveyedAcls(now)
  if (!liveAcls.known) {
    const why = `ACLs could not be read: ${liveAcls.why}`
    return areAclsUnanswered(now) ? { unknown: why } : planNoFence(why)
  }
  const { topics, groups } = await source.names(world)
  const names = { topics, groups }
  if (!hasNames(names)) return planNoFence('no topic is loaded')

  const restoredAcls = await readRestoredAcls(source, world)

  // The brokers of a projected survey cannot be asked, and only ACLs show that the cluster has an authorizer.
  if (isProjected(now) && restoredAcls.length + liveAcls.value.length === 0)
    return planNoFence('kdr sees whether there is an authorizer once the brokers answer', false)
  if (!isProjected(now) && !(await mayCreateAcls(world)))
    return planNoFence('kdr may not create ACLs: it lacks Alter on the cluster')

  // A Kubernetes user operator removes the ACLs that it does not know, and would do so with a DENY for one of its
  // users. The forecast is null without such an operator, and undefined if it could not be made.
  const principals = listFenceCandidates(names, [...liveAcls.value, ...restoredAcls])
  const forecast = await forecastAccess(world, { acls: principals.map(buildProbeDenial) }).catch((error) => {
    if (isMissedAnswer(error)) throw error
  })
  if (forecast === undefined) return planNoFence('kdr cannot see whether an operator would remove the fence')

  const candidates = principals.filter((each) => !forecast?.removed.some(({ principal }) => principal === each))
  if (candidates.length === 0) return planNoFence(`${forecast?.operator} would remove the fence`)
  const inherited = listFencedNames(liveAcls.value, names).topics
  const doubt = doubtAuthorizer(findBrokerDefaults(now.contents)?.get('authorizer.class.name'))

  return {
    ...names,
    obstacle: null,
    hasAuthorizer: true,
    candidates,
    restored: restoredAcls.map(toAclKey),
    inherited,
    doubt,
  }
}

/** Adds what holds for a rebuilt cluster without a fence. */
const addAclRemark = ({ options }: FenceSource, text: string): string =>
  options.isTopicRecovery
    ? text
    : `${text}; unless allow.everyone.if.no.acl.found is true, the new cluster refuses clients anyway until its ACLs are back`

const planFence = (source: FenceSource): Decision<FencePlan> =>
  decide<FencePlan>({
    id: 'plan-fence',
    title: 'Check whether ACLs can keep clients out',
    why: 'A fence needs an authorizer, and the permission to create ACLs.',
    budget: BUDGET,
    resolve: async (world) => {
      const plan = await resolvePlan(source, world)
      return 'unknown' in plan ? plan : { target: plan }
    },
    migrate: (journalled) => ({ doubt: null, ...journalled }),
    isRoutine: ({ obstacle, hasAuthorizer }) => obstacle === null || !hasAuthorizer,
    summary: (plan) => {
      if (plan.obstacle === null) return `${countNames(plan)} to fence`
      const obstacle = `kdr cannot keep clients out: ${plan.obstacle}`
      return plan.hasAuthorizer ? addAclRemark(source, obstacle) : obstacle
    },
  })

const toRequest = (plan: FencePlan) => ({ ...plan, restored: plan.restored.map(parseAclKey) })

const fenceClients = (source: FenceSource, plan: Decision<FencePlan>, receipt: Receipt<FenceReceipt>): Task =>
  perform<FenceNames, FenceReceipt>({
    id: 'fence-clients',
    receipt,
    title: 'Keep clients out until their topics and groups open',
    why: 'A producer would write before the restored records. A consumer would start without its offsets.',
    effect: 'change',
    ...protectTask(source),
    budget: BUDGET,
    resolve: async () => {
      const { obstacle, topics, groups } = plan.value()
      return obstacle === null ? { target: { topics, groups } } : { nothing: obstacle }
    },
    preview: (names, commands) => ({
      sentence: `deny clients the use of ${countNames(names)}`,
      changes: compact([
        'clients get authorization errors until kdr opens their topic or group; super users do not',
        'such an error is final for many clients: they need a restart, and some producers drop the record',
        addAclRemark(source, 'to restore without a fence, start the run with --no-fence'),
        plan.value().doubt,
        'if this run stops, the DENY ACLs stay until it is resumed or run again',
      ]),
      commands: [commands.kafka('kafka-acls', ['--list'])],
    }),
    act: (world, _, signal) => raiseClientFence(world, toRequest(plan.value()), signal),
    expect: (now) =>
      projectAcls(now, (live) => {
        const knownTopics = [...(valueOrSafeChoice(now.contents, null)?.topics.keys() ?? [])]
        const fence = planFenceAcls({ ...toRequest(plan.value()), live, deniable: [ANY_USER], knownTopics })
        return [...live, ...fence]
      }),
    warning: ({ obstacle }) => (obstacle !== null || plan.value().doubt !== null) && 'followed-up',
    summary: ({ obstacle }) =>
      obstacle === null
        ? compact(['the DENY ACLs exist', plan.value().doubt]).join(', but ')
        : `CLIENTS ARE NOT KEPT OUT: ${obstacle}`,
  })

/** Returns the sum of the topic's end offsets, which grows with every record. Returns null if it is not known. */
export const sumTopicEnds = ({ contents }: Survey, topic: string): bigint | null =>
  contents.known ? sumEndOffsets(contents.value.topics.get(topic)) : null

const countTopicPartitions = ({ contents }: SurveyWith<'contents'>, topic: string): number =>
  contents.value.topics.get(topic)?.partitions.length ?? 0

/**
 * Returns the times from which clients were refused. If an earlier run has raised the fence, the exact time is unknown,
 * so the brokers' start is used.
 */
const findFenceTimes = (now: Survey, plan: FencePlan, raisedAt: string | null): FenceTimes | null => {
  if (!plan.hasAuthorizer) return null
  const brokers = valueForDisplay(now.members, []).filter(({ roles }) => roles.includes('broker'))
  const starts = brokers.map(({ startedAt }) => valueForDisplay(startedAt, null) ?? now.takenAt)
  const startedAt = formatInstant(Math.min(now.takenAt, ...starts))
  return {
    startedAt,
    mayAllowEveryone: mayAllowEveryone(now) === true,
    fencedAt: plan.inherited.length > 0 ? startedAt : raisedAt,
  }
}

/** Returns the fenced topics that have records, or may have. `ownPrincipals` are those under which kdr itself works. */
const listWrittenFencedTopics = (
  now: Survey,
  plan: FencePlan,
  ownPrincipals: readonly string[],
): RaisedFence['written'] => {
  const access = mapKnown(getSurveyedAcls(now), (acls) => ({
    live: indexAcls(omitFenceAcls(acls)),
    restored: indexAcls(plan.restored.map(parseAclKey)),
    ownPrincipals,
    mayAllowEveryone: mayAllowEveryone(now) === true,
  }))

  // An earlier run had already fenced these topics. Records in them may come from a client that the fence cannot stop.
  const inherited = new Set(plan.inherited)
  const isExplained = (topic: string) =>
    access.known && !inherited.has(topic) && couldDeniableClientWrite(access.value, topic)
  return plan.topics
    .filter((topic) => sumTopicEnds(now, topic) !== 0n)
    .map((topic) => ({ topic, end: sumTopicEnds(now, topic), isExplained: isExplained(topic) }))
}

const recordFence = (plan: Decision<FencePlan>, receipt: Receipt<FenceReceipt>): Decision<RaisedFence> =>
  decide<RaisedFence>({
    id: 'record-fence',
    title: 'Record the log end offsets of the fenced topics',
    why: 'A topic that still grows has a client that no DENY stops.',
    budget: BUDGET,
    resolve: async (world) => {
      // The task that raises the fence has no result if it was skipped.
      const { obstacle, ownPrincipals } = receipt.value ?? { obstacle: plan.value().obstacle, ownPrincipals: [] }
      const raisedAt = obstacle === null ? (receipt.value?.raisedAt ?? formatInstant(world.clock.now())) : null
      if (obstacle !== null) {
        const times = plan.value().hasAuthorizer ? findFenceTimes(await world.survey([]), plan.value(), null) : null
        return { target: { obstacle, ownPrincipals, times, written: [], existing: [] } }
      }

      const isComplete = (now: Survey) =>
        getAccessPart(now, 'acls').known && plan.value().topics.every((topic) => sumTopicEnds(now, topic) !== null)
      const now = await surveyUntil(world, isComplete, SURVEY_WAIT)
      if (!hasFacts(now, 'contents')) return explainUnread(now, 'contents')
      const existing = plan
        .value()
        .topics.map((topic) => ({ topic, partitions: countTopicPartitions(now, topic) }))
        .filter(({ partitions }) => partitions > 0)

      return {
        target: {
          obstacle,
          ownPrincipals,
          times: findFenceTimes(now, plan.value(), raisedAt),
          existing,
          written: listWrittenFencedTopics(now, plan.value(), ownPrincipals),
        },
      }
    },
    migrate: (journalled) => ({ times: null, ...journalled }),
    isRoutine: () => true,
    summary: ({ obstacle, written }) =>
      obstacle === null ? `${plural(written.length, 'topic')} with records` : 'there is no fence',
  })

interface LiftSpec extends Pick<Task, 'id' | 'title'> {
  /** With `includesLeftovers`, the task also lifts what `listLeftoverNames` finds. */
  readonly names: (world: ReadWorld) => FenceNames & { readonly includesLeftovers?: true }
  /** The fence that this run has raised, or null if the run raises none. */
  readonly raised: Decision<RaisedFence> | null
  /** The topics that existed when an earlier run raised the fence. */
  readonly existing?: RaisedFence['existing']
}

/**
 * Before the fence is lifted, makes producers fail the records that they have queued for topics whose partition count
 * has changed. Those records would otherwise go to the wrong partitions.
 */
const prepareRepartitionedTopics = async (
  world: WriteWorld,
  existing: RaisedFence['existing'],
  { topics }: FenceNames,
  signal: AbortSignal,
): Promise<void> => {
  const lifted = new Set(topics)
  const existedAtFence = existing.filter(({ topic }) => lifted.has(topic))
  if (existedAtFence.length === 0) return
  const now = await world.survey(['contents'], ({ contents }) => [contents])
  if (!hasFacts(now, 'contents'))
    throw new KdrError(explainUnread(now, 'contents').unknown, { code: 'not-seen', exit: 'unknown' })
  const repartitioned = existedAtFence.flatMap(({ topic, partitions }) =>
    countTopicPartitions(now, topic) === partitions ? [] : [topic],
  )
  if (repartitioned.length > 0) await refuseQueuedRecords(world, repartitioned, mayAllowEveryone(now) === true, signal)
}

/** The result of a task that changes the fence, and cannot read the ACLs. `isRaised`: this run has raised one. */
const explainUnreadFence = (now: Survey, isRaised: boolean, why: string) =>
  isRaised || areAclsUnanswered(now)
    ? { unknown: `ACLs could not be read: ${why}` }
    : { unknown: `kdr cannot see whether an earlier run has left a fence: ${why}`, mayContinue: true as const }

/**
 * Returns the names that an earlier rebuild has fenced, and that this backup lacks. A topic that is still half loaded
 * stays fenced. So do all such groups then, because one of them may read it.
 */
const listLeftoverNames = async (
  world: ReadWorld,
  acls: readonly AclBinding[],
  own: FenceNames,
): Promise<FenceNames | UnreadFact> => {
  const lifted = new Set(listAclsToLift(acls, own))
  const others = listFenceMarkerNames(acls.filter((acl) => !lifted.has(acl)))
  if (others.topics.length === 0) return others
  const now = await world.survey(['contents'])
  if (!hasFacts(now, 'contents')) return explainUnread(now, 'contents')
  const topics: string[] = []
  for (const topic of others.topics) {
    const overrides = now.contents.value.topics.get(topic)?.overrides
    if (overrides?.known === false) return { unknown: `the settings of ${topic} could not be read` }
    if (overrides === undefined || !hasLoadModeConfigs(overrides.value)) topics.push(topic)
  }
  return { topics, groups: topics.length === others.topics.length ? others.groups : [] }
}

const liftClientFence = ({ id, title, names, raised, existing = [] }: LiftSpec): Task =>
  act<FenceNames>({
    id,
    title,
    why: 'kdr deletes only the DENY ACLs of its own fence.',
    effect: 'change',
    aspects: ['rights'],
    guards: [],
    budget: BUDGET,
    // Repeat this check at every resume. If the operator skipped raising the fence earlier, a resume may raise it after
    // this task has finished.
    recheckOnResume: 'even-if-closed',
    resolve: async (world) => {
      const nothing = { nothing: 'there is no fence' }
      const ready = names(world)
      if (!hasNames(ready)) return nothing
      const isRaised = raised?.value().obstacle === null
      const now = await world.survey(['rights'])
      const acls = getSurveyedAcls(now)
      if (!acls.known) return explainUnreadFence(now, isRaised, acls.why)
      const leftovers = ready.includesLeftovers ? await listLeftoverNames(world, acls.value, ready) : NO_NAMES
      if ('unknown' in leftovers) return leftovers
      const fenced = listFencedNames(acls.value, {
        topics: [...ready.topics, ...leftovers.topics],
        groups: [...ready.groups, ...leftovers.groups],
      })
      return hasNames(fenced) ? { target: fenced } : nothing
    },
    preview: (fenced) =>
      `let clients use ${countNames(fenced)}: ${joinTruncated([...fenced.topics, ...fenced.groups])}`,
    act: async (world, fenced, signal) => {
      await prepareRepartitionedTopics(world, raised?.value().existing ?? existing, fenced, signal)
      await deleteFenceAcls(world, fenced, signal)
    },
    expect: (now, fenced) =>
      projectAcls(now, (acls) => {
        const lifted = new Set(listAclsToLift(acls, fenced))
        return acls.filter((acl) => !lifted.has(acl))
      }),
    done: (now, fenced) => {
      const acls = getSurveyedAcls(now)
      if (!acls.known) return { state: 'unknown', detail: `ACLs could not be read: ${acls.why}` }
      const left = listFencedNames(acls.value, fenced)
      return hasNames(left)
        ? { state: 'not-started', detail: `${countNames(left)} still fenced` }
        : { state: 'done', detail: `clients may use ${countNames(fenced)}` }
    },
  })

/** Builds a task that lifts the fence of an abandoned recovery, for a restore that raises no fence of its own. */
export const liftLeftoverFence = (id: string, names: LiftSpec['names'], existing: RaisedFence['existing'] = []): Task =>
  liftClientFence({ id, title: 'Lift the fence of an earlier run', names, raised: null, existing })

/** Builds the task that lets Kafka Connect read its restored offsets topics, while the fence still denies writes. */
const allowReading = (raised: Decision<RaisedFence>, listTopics: (world: ReadWorld) => readonly string[]): Task => {
  /** Returns those of the topics for which the fence still denies reads. */
  const listClosed = (acls: readonly AclBinding[], topics: readonly string[]) =>
    unique(planReadableFence(acls, topics).removed.map(({ resourceName }) => resourceName))
  return act<Pick<FenceNames, 'topics'>>({
    id: 'allow-connect-reads',
    title: 'Let Kafka Connect read the positions of the backup',
    why: 'A worker that is restarted can then run its sources. The fence still keeps every worker from storing a position.',
    effect: 'change',
    aspects: ['rights'],
    guards: [],
    budget: BUDGET,
    resolve: async (world) => {
      const wanted = listTopics(world)
      const nothing = { nothing: 'no fence keeps Connect from reading' }
      if (wanted.length === 0) return nothing
      const now = await world.survey(['rights'])
      const acls = getSurveyedAcls(now)
      if (!acls.known) return explainUnreadFence(now, raised.value().obstacle === null, acls.why)
      const topics = listClosed(acls.value, wanted)
      return topics.length === 0 ? nothing : { target: { topics } }
    },
    preview: ({ topics }) => `let clients read ${joinTruncated(topics, 10)}, but not write to it`,
    act: (world, { topics }, signal) => changeFenceAcls(world, (all) => planReadableFence(all, topics), signal),
    expect: (now, { topics }) =>
      projectAcls(now, (acls) => {
        const { added, removed } = planReadableFence(acls, topics)
        return [...acls.filter((acl) => !removed.includes(acl)), ...added]
      }),
    done: (now, { topics }) => {
      const acls = getSurveyedAcls(now)
      if (!acls.known) return { state: 'unknown', detail: 'ACLs could not be read' }
      return listClosed(acls.value, topics).length === 0
        ? { state: 'done', detail: `the fence denies only writes to ${joinTruncated(topics, 10)}` }
        : { state: 'not-started', detail: 'the fence still denies reads' }
    },
  })
}

/** Caches the ACL index of each survey, because tasks ask about thousands of topics. */
const lookupCache = new WeakMap<ReadonlySet<string>, AclLookup>()

/**
 * Judges whether the fence protects a topic, from its ACLs and from whether it has grown since the fence was raised.
 */
const describeFence = (
  { obstacle, ownPrincipals, written }: FenceReceipt & Pick<RaisedFence, 'written'>,
  now: Survey,
  topic: string,
): FenceState => {
  const acls = getAccessPart(now, 'acls')
  if (!acls.known) return { isFenced: false, why: obstacle ?? `ACLs could not be read: ${acls.why}`, principals: [] }
  const lookUp =
    lookupCache.get(acls.value) ?? indexAcls([...acls.value].map(parseAclKey).filter((acl) => !isFenceMarker(acl)))
  lookupCache.set(acls.value, lookUp)

  // A topic that is not in `written` was empty when the fence was raised.
  const { end, isExplained } = written.find((each) => each.topic === topic) ?? { end: 0n, isExplained: true }
  const ends = { endAtFence: end, endNow: sumTopicEnds(now, topic), hasUnexplainedRecords: !isExplained }
  return judgeTopicFence({ acls: lookUp('TOPIC', topic), ownPrincipals, obstacle, ...ends })
}

/** Judges a topic by its ACLs alone. The caller must find out whether its records come from kdr's own load. */
export const describeFenceAcls = (fence: FenceReceipt, now: Survey, topic: string): FenceState =>
  describeFence({ ...fence, written: [{ topic, end: sumTopicEnds(now, topic), isExplained: true }] }, now, topic)

/** Returns the tasks that raise the fence, and the functions with which later tasks inspect and lift it. */
export const createClientFence = (source: FenceSource) => {
  const plan = planFence(source)
  const receipt = createReceipt<FenceReceipt>()
  const raised = recordFence(plan, receipt)
  return {
    /** The tasks that raise the fence. They must run before the restore creates ACLs or topics. */
    steps: [plan.step, fenceClients(source, plan, receipt), raised.step],
    lift: (id: string, names: LiftSpec['names']): Task =>
      liftClientFence({
        id,
        title: 'Let clients use the restored topics',
        names: (world) => (plan.value().hasAuthorizer ? names(world) : NO_NAMES),
        raised,
      }),
    allowReading: (listTopics: (world: ReadWorld) => readonly string[]): Task => allowReading(raised, listTopics),
    readTimes: (): FenceTimes | null => raised.value().times,
    /**
     * Returns whether the fence still protects a topic. The survey needs the aspects `contents` and `rights`. A topic
     * that has grown counts as unfenced, even if kdr's own load wrote the records.
     */
    describe: (now: Survey, topic: string): FenceState =>
      describeFence({ ...raised.value(), obstacle: raised.value().obstacle ?? plan.value().doubt }, now, topic),
  }
}
