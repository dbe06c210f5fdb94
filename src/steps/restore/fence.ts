// The steps that keep clients out of topics and groups until a restore opens them. The fence is raised once in a run.
// It outlasts a run that stops, because clients would write into half-loaded topics. A later run lifts it too.
import { compact, joinTruncated, unique } from '../../collections.ts'
import { act, type Decision, decide, perform, type Step } from '../../engine/step.ts'
import { type AclLookup, ANY_USER, indexAcls } from '../../judgement/acls.ts'
import {
  couldDeniableClientWrite,
  type FenceNames,
  type FenceState,
  judgeTopicFence,
  listAclsToLift,
  listFenceCandidates,
  planFenceAcls,
  sumEndOffsets,
} from '../../judgement/client-fence.ts'
import { type AclBinding, ALLOW_EVERYONE_KEY, parseAclKey, toAclKey } from '../../model/contents.ts'
import { isFenceMarker, omitFenceAcls } from '../../model/fence-acls.ts'
import { mapKnown, valueOr } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld, WriteWorld } from '../../ports/world.ts'
import { isProjected, projectAccessAndGroups } from '../../survey/projection.ts'
import { minutes, plural, seconds } from '../../units.ts'
import { retryWhileUnknown, surveyUntil } from '../polling.ts'
import { getAccessPart, type RestoreContext, restoresData, restoresMetadata } from './context.ts'
import { explainNoAcls, forecastAccess, selectAclsOfTopics } from './permissions.ts'
import {
  buildProbeDenial,
  deleteFenceAcls,
  type FenceReceipt,
  NO_NAMES,
  raiseClientFence,
  refuseQueuedRecords,
} from './raise-fence.ts'

interface FenceSource extends Pick<RestoreContext, 'options' | 'open'>, Partial<Pick<RestoreContext, 'chosen'>> {
  /** By their names in the cluster. */
  readonly names: (world: ReadWorld) => Promise<FenceNames>
}

interface FencePlan extends FenceNames {
  /** Why kdr raises no fence; null: it tries to. */
  readonly obstacle: string | null
  /** false: there cannot be the fence of an earlier run either. */
  readonly hasAuthorizer: boolean
  readonly candidates: readonly string[]
  /** The keys of the ACLs that the restore will create. */
  readonly restored: readonly string[]
  /** Topics that an earlier run has left fenced. */
  readonly inherited: readonly string[]
}

interface RaisedFence extends FenceReceipt {
  /** The topics that were not seen empty once the fence was up. */
  readonly written: readonly { readonly topic: string; readonly end: bigint | null; readonly isExplained: boolean }[]
  /** The topics that existed by then. */
  readonly existing: readonly { readonly topic: string; readonly partitions: number }[]
}

const BUDGET = { expected: seconds(5), deadline: minutes(15) }
const SURVEY_WAIT = { aspects: ['contents', 'rights'], timeout: seconds(20) } as const

/** Empty also if they could not be read. */
const listAcls = (now: Survey): readonly AclBinding[] => [...valueOr(getAccessPart(now, 'acls'), [])].map(parseAclKey)

const projectAcls = (now: Survey, acls: readonly AclBinding[]): Survey =>
  projectAccessAndGroups(now, (all) => ({ ...all, acls: mapKnown(all.acls, () => new Set(acls.map(toAclKey))) }))

const listFencedNames = (now: Survey, names: FenceNames): FenceNames => {
  const markers = listAclsToLift(listAcls(now), names).filter(isFenceMarker)
  const ofType = (type: string) => markers.flatMap((acl) => (acl.resourceType === type ? [acl.resourceName] : []))
  return { topics: unique(ofType('TOPIC')), groups: unique(ofType('GROUP')) }
}

const hasNames = ({ topics, groups }: FenceNames): boolean => topics.length + groups.length > 0

const countNames = ({ topics, groups }: FenceNames): string =>
  compact([
    topics.length > 0 && plural(topics.length, 'topic'),
    groups.length > 0 && plural(groups.length, 'group'),
  ]).join(' and ')

const readRestoredAcls = async (source: FenceSource, world: ReadWorld, topics: readonly string[]) => {
  if (!restoresMetadata(source)) return []
  const signal = world.clock.deadline(BUDGET.deadline)
  const newest = (await source.open(world, signal, source.chosen?.value().archives)).archives.at(-1)
  return selectAclsOfTopics(source.options, topics, (await newest?.metadata(signal))?.acls ?? [])
}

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
})

const resolvePlan = async (source: FenceSource, world: ReadWorld): Promise<FencePlan> => {
  const now = await surveyUntil(world, ({ contents, rights }) => contents.known && rights.known, SURVEY_WAIT)
  const noAcls = explainNoAcls(now)
  if (noAcls !== null) return planNoFence(noAcls, false)
  if (!restoresData(source)) return planNoFence('no records are restored', false)
  const live = getAccessPart(now, 'acls')
  if (!live.known) return planNoFence(`ACLs could not be read: ${live.why}`)
  const { topics, groups } = await source.names(world)
  const names = { topics, groups }
  if (!hasNames(names)) return planNoFence('no topic is loaded')
  const restored = await readRestoredAcls(source, world, topics)
  if (isProjected(now) && restored.length + live.value.size === 0)
    return planNoFence('kdr sees whether there is an authorizer once the brokers answer', false)
  if (!isProjected(now) && !(await mayCreateAcls(world)))
    return planNoFence('kdr may not create ACLs: it lacks Alter on the cluster')
  const all = listFenceCandidates(names, [...listAcls(now), ...restored])
  const forecast = await forecastAccess(world, { acls: all.map(buildProbeDenial) }).catch(() => undefined)
  if (forecast === undefined) return planNoFence('kdr cannot see whether an operator would remove the fence')
  const candidates = all.filter((each) => !forecast?.removed.some(({ principal }) => principal === each))
  if (candidates.length === 0) return planNoFence(`${forecast?.operator} would remove the fence`)
  const inherited = listFencedNames(now, names).topics
  return { ...names, obstacle: null, hasAuthorizer: true, candidates, restored: restored.map(toAclKey), inherited }
}

const planFence = (source: FenceSource): Decision<FencePlan> =>
  decide<FencePlan>({
    id: 'plan-fence',
    title: 'Check whether ACLs can keep clients out',
    why: 'A fence needs an authorizer, and the permission to create ACLs.',
    budget: BUDGET,
    resolve: async (world) => ({ target: await resolvePlan(source, world) }),
    isRoutine: ({ obstacle, hasAuthorizer }) => obstacle === null || !hasAuthorizer,
    summary: (plan) => (plan.obstacle === null ? `${countNames(plan)} to fence` : `no fence: ${plan.obstacle}`),
  })

const toRequest = (plan: FencePlan) => ({ ...plan, restored: plan.restored.map(parseAclKey) })

const fenceClients = (plan: Decision<FencePlan>): Step =>
  perform<FenceNames, FenceReceipt>({
    id: 'fence-clients',
    title: 'Keep clients out until their topics and groups open',
    why: 'A producer would write before the restored records. A consumer would start without its offsets.',
    effect: 'change',
    guards: [],
    budget: BUDGET,
    resolve: async () => {
      const { obstacle, topics, groups } = plan.value()
      return obstacle === null ? { target: { topics, groups } } : { nothing: obstacle }
    },
    preview: (names, commands) => ({
      sentence: `deny clients the use of ${countNames(names)}`,
      changes: [
        'clients get authorization errors until kdr opens their topic or group; super users do not',
        'if this run stops, the DENY ACLs stay until it is resumed or run again',
      ],
      commands: [commands.kafka('kafka-acls', ['--list'])],
    }),
    act: (world, _, signal) => raiseClientFence(world, toRequest(plan.value()), signal),
    expect: (now) => {
      const live = listAcls(now)
      const knownTopics = [...(valueOr(now.contents, null)?.topics.keys() ?? [])]
      const fence = planFenceAcls({ ...toRequest(plan.value()), live, deniable: [ANY_USER], knownTopics })
      return projectAcls(now, [...live, ...fence])
    },
    summary: ({ obstacle }) => (obstacle === null ? 'the DENY ACLs exist' : `NO FENCE: ${obstacle}`),
  })

const readEnd = ({ contents }: Survey, topic: string): bigint | null =>
  contents.known ? sumEndOffsets(contents.value.topics.get(topic)) : null

const countPartitions = ({ contents }: Survey, topic: string): number =>
  valueOr(contents, null)?.topics.get(topic)?.partitions.length ?? 0

const mayAllowEveryone = ({ contents }: Survey): boolean =>
  contents.known && valueOr(contents.value.defaults, null)?.has(ALLOW_EVERYONE_KEY) === true

const listWrittenTopics = (now: Survey, plan: FencePlan, ownPrincipals: readonly string[]): RaisedFence['written'] => {
  const access = {
    live: indexAcls(omitFenceAcls(listAcls(now))),
    restored: indexAcls(plan.restored.map(parseAclKey)),
    ownPrincipals,
    mayAllowEveryone: mayAllowEveryone(now),
  }
  // These may have got their records in spite of the earlier fence.
  const inherited = new Set(plan.inherited)
  const isExplained = (topic: string) =>
    getAccessPart(now, 'acls').known && !inherited.has(topic) && couldDeniableClientWrite(access, topic)
  return plan.topics
    .filter((topic) => readEnd(now, topic) !== 0n)
    .map((topic) => ({ topic, end: readEnd(now, topic), isExplained: isExplained(topic) }))
}

const recordFence = (plan: Decision<FencePlan>, raising: Step): Decision<RaisedFence> =>
  decide<RaisedFence>({
    id: 'record-fence',
    title: 'Record the log end offsets of the fenced topics',
    why: 'A topic that still grows has a client that no DENY stops.',
    budget: BUDGET,
    resolve: async (world) => {
      // A dry run has no receipt, nor has a step that was skipped.
      const receipt = 'receipt' in raising ? (raising.receipt?.value as FenceReceipt | undefined) : undefined
      const { obstacle, ownPrincipals } = receipt ?? { obstacle: plan.value().obstacle, ownPrincipals: [] }
      if (obstacle !== null) return { target: { obstacle, ownPrincipals, written: [], existing: [] } }
      const isComplete = (now: Survey) =>
        getAccessPart(now, 'acls').known && plan.value().topics.every((topic) => readEnd(now, topic) !== null)
      const now = await surveyUntil(world, isComplete, SURVEY_WAIT)
      const existing = plan
        .value()
        .topics.map((topic) => ({ topic, partitions: countPartitions(now, topic) }))
        .filter(({ partitions }) => partitions > 0)
      return {
        target: { obstacle, ownPrincipals, existing, written: listWrittenTopics(now, plan.value(), ownPrincipals) },
      }
    },
    isRoutine: () => true,
    summary: ({ obstacle, written }) =>
      obstacle === null ? `${plural(written.length, 'topic')} with records` : 'there is no fence',
  })

interface LiftSpec extends Pick<Step, 'id' | 'title'> {
  readonly names: () => FenceNames
  /** null: this run raises none. */
  readonly raised: Decision<RaisedFence> | null
}

const prepareRepartitionedTopics = async (
  world: WriteWorld,
  { existing }: RaisedFence,
  { topics }: FenceNames,
  signal: AbortSignal,
): Promise<void> => {
  const lifted = new Set(topics)
  const early = existing.filter(({ topic }) => lifted.has(topic))
  if (early.length === 0) return
  const now = await world.survey(['contents'])
  const changed = early.flatMap(({ topic, partitions }) => (countPartitions(now, topic) === partitions ? [] : [topic]))
  if (changed.length > 0) await refuseQueuedRecords(world, changed, mayAllowEveryone(now), signal)
}

const liftClientFence = ({ id, title, names, raised }: LiftSpec): Step =>
  act<FenceNames>({
    id,
    title,
    why: 'kdr deletes only the DENY ACLs of its own fence.',
    effect: 'change',
    aspects: ['rights'],
    guards: [],
    budget: BUDGET,
    // A resume raises a fence that the operator had skipped.
    recheckOnResume: 'even-if-closed',
    resolve: async (world) => {
      const nothing = { nothing: 'there is no fence' }
      if (!hasNames(names())) return nothing
      const resolve = (now: Survey) => {
        const acls = getAccessPart(now, 'acls')
        if (!acls.known && raised?.value().obstacle === null) return { unknown: `ACLs could not be read: ${acls.why}` }
        const fenced = listFencedNames(now, names())
        return hasNames(fenced) ? { target: fenced } : nothing
      }
      return retryWhileUnknown<FenceNames>(world, resolve, { aspects: ['rights'] })
    },
    preview: (fenced) =>
      `let clients use ${countNames(fenced)}: ${joinTruncated([...fenced.topics, ...fenced.groups])}`,
    act: async (world, fenced, signal) => {
      if (raised !== null) await prepareRepartitionedTopics(world, raised.value(), fenced, signal)
      await deleteFenceAcls(world, fenced, signal)
    },
    expect: (now, fenced) => {
      const acls = listAcls(now)
      const lifted = new Set(listAclsToLift(acls, fenced))
      const left = acls.filter((acl) => !lifted.has(acl))
      return projectAcls(now, left)
    },
    done: (now, fenced) => {
      const acls = getAccessPart(now, 'acls')
      if (!acls.known) return { state: 'unknown', detail: `ACLs could not be read: ${acls.why}` }
      const left = listFencedNames(now, fenced)
      return hasNames(left)
        ? { state: 'not-started', detail: `${countNames(left)} still fenced` }
        : { state: 'done', detail: `clients may use ${countNames(fenced)}` }
    },
  })

/** For a restore without a fence of its own: it may finish the work of an abandoned recovery. */
export const liftLeftoverFence = (names: () => FenceNames): Step =>
  liftClientFence({ id: 'lift-fence', title: 'Lift the fence of an earlier run', names, raised: null })

/** Steps ask about thousands of topics in one survey. */
const lookupCache = new WeakMap<ReadonlySet<string>, AclLookup>()

const describeFence = ({ obstacle, ownPrincipals, written }: RaisedFence, now: Survey, topic: string): FenceState => {
  const acls = getAccessPart(now, 'acls')
  if (!acls.known) return { isFenced: false, why: obstacle ?? `ACLs could not be read: ${acls.why}`, principals: [] }
  const lookUp = lookupCache.get(acls.value) ?? indexAcls(listAcls(now).filter((acl) => !isFenceMarker(acl)))
  lookupCache.set(acls.value, lookUp)
  const { end, isExplained } = written.find((each) => each.topic === topic) ?? { end: 0n, isExplained: true }
  const ends = { endAtFence: end, endNow: readEnd(now, topic), hasUnexplainedRecords: !isExplained }
  return judgeTopicFence({ acls: lookUp('TOPIC', topic), ownPrincipals, obstacle, ...ends })
}

export const createClientFence = (source: FenceSource) => {
  const plan = planFence(source)
  const raising = fenceClients(plan)
  const raised = recordFence(plan, raising)
  return {
    /** They must come before the restore creates ACLs or topics. */
    steps: [plan.step, raising, raised.step],
    lift: (id: string, title: string, names: () => FenceNames): Step =>
      liftClientFence({
        id,
        title,
        names: () => (plan.value().hasAuthorizer ? names() : NO_NAMES),
        raised,
      }),
    /** Pure; needs the aspects `contents` and `rights`. A topic that has grown is unfenced, also by kdr's own load. */
    describe: (now: Survey, topic: string): FenceState => describeFence(raised.value(), now, topic),
  }
}
