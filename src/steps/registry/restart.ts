// Restarts the Schema Registry instances that need it, one at a time, each after the previous one serves again. Two
// checks come first: that Kafka has what a registry needs to start, and that no two instances advertise the same URL,
// which no restart would repair.
//
// In a survey's view of the registry, `stored` has the schemas in the registry's topic, and `identities` has the
// instances in the registry's group with their advertised URLs. An instance `reads` if it answers read requests, and
// `held` has the schemas in its memory.

import { pick, unique } from '../../collections.ts'
import { nothingUnless } from '../../engine/task/facts.ts'
import {
  type ActWorld,
  act,
  createReceipt,
  type ForEachPart,
  forEach,
  inspect,
  type PossibleLosses,
  SAMPLE_NAME,
  type Task,
  type TaskProgress,
  waitFor,
} from '../../engine/task.ts'
import { findExitCause } from '../../judgement/brokers/exit-cause.ts'
import { disruptionBudgetGuard, noToolManagesNodeGuard } from '../../judgement/guards/platform.ts'
import {
  noMemoryOnlySchemasGuard,
  registryDependencyGuard,
  registryReadsGuard,
  uniqueUrlsGuard,
} from '../../judgement/guards/registry.ts'
import { describeServingInstances } from '../../judgement/registry-health.ts'
import {
  adviseOnDuplicateUrls,
  findDependencyProblem,
  findRegistryLeaderProblem,
  findRestartDoubt,
  findSignOfTopicLoss,
  getRegistryView,
  listDuplicateUrls,
  listRegistryRestarts,
  type RegistryRestartNeed,
  subtractSchemas,
} from '../../judgement/schema-registry.ts'
import { awaitNodes } from '../../judgement/starts/outlook.ts'
import { formatKdrCommand, type Message } from '../../model/advice.ts'
import { isKnownTrue, known, mapKnown, valueForDisplay, valueOrSafeChoice } from '../../model/known.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { RegistryInstance, RegistryView } from '../../model/schema-registry.ts'
import { type Diagnosis, findNodeByName, nameNextCommand, type Survey } from '../../model/survey.ts'
import { poll } from '../../ports/retry.ts'
import { PROJECTED_SOURCE, projectNode, projectRegistry } from '../../survey/projection.ts'
import { seconds } from '../../units.ts'
import { isAutoRestarting, type NodeTarget } from '../nodes.ts'
import type { RegistryDecision } from './assess.ts'

/** Returns the command that repairs Kafka: the diagnosed recovery, or else one that shows the topic. */
const formatKafkaRepairCommand = (
  { verdict, recovery, next }: Diagnosis,
  now: Survey,
  describeTopic: string,
): Message => (recovery && verdict !== 'schema-registry' ? formatKdrCommand(nameNextCommand(next, now)) : describeTopic)

const REGISTRY_DEPENDENCIES =
  'one compacted partition with a leader and a full ISR, and a coordinator for the group of the registry'

export const checkRegistryDependencies = ({ manifest }: RegistryDecision): Task =>
  inspect<{ readonly topic: string }>({
    id: 'check-dependencies',
    title: 'Check what the registry depends on',
    isRoutine: () => true,
    why:
      'A registry cannot restart without its topic and its group. ' +
      'If the topic is missing, it silently creates an empty one.',
    aspects: ['partitions', 'registry', 'schemas'],
    budget: { expected: seconds(3) },
    resolve: async (world) => {
      const now = await world.survey()
      const topic = getRegistryView(now)?.topic ?? '_schemas'
      const problem = findDependencyProblem(now)
      if (problem === null) return { target: { topic } }
      if (problem.shape === 'policy' || (problem.shape !== undefined && manifest !== null))
        return { nothing: `${problem.because}; a later step repairs that` }
      const hint =
        problem.instead ??
        formatKafkaRepairCommand(
          world.diagnose(now),
          now,
          world.platform.commands.kafka('kafka-topics', ['--describe', '--topic', topic]),
        )
      if (problem.lacksData) return { unknown: problem.because, hint }
      const repairFirst = problem.instead === undefined ? 'repair Kafka first, and ' : ''
      return { blocked: `${problem.because}: ${repairFirst}do not restart the registry`, hint }
    },
    preview: ({ topic }, commands) => ({
      sentence: `${topic}: ${REGISTRY_DEPENDENCIES}`,
      commands: [commands.kafka('kafka-topics', ['--describe', '--topic', topic])],
    }),
    summary: () => REGISTRY_DEPENDENCIES,
  })

/**
 * Whether the advertised URLs cannot be read because the registry's group is rebalancing. That may never end: instances
 * with the same URL cause one rebalance after another.
 */
const hidesUrls = (view: RegistryView | null): boolean =>
  view !== null && !view.identities.known && view.instances.some(({ reads }) => isKnownTrue(reads))

export const checkAdvertisedUrls = (): Task =>
  waitFor<{ readonly urls: readonly string[] }>({
    id: 'check-urls',
    title: 'Check that every instance advertises its own URL',
    why: 'Instances that advertise the same URL elect no leader, however often they restart.',
    aspects: ['registry', 'schemas'],
    // After a change to an instance, the group rebalances for some seconds.
    budget: { expected: seconds(5) },
    resolve: async (world) => {
      const now = await poll(world.clock, () => world.survey(), {
        until: (survey) => !hidesUrls(getRegistryView(survey)),
        every: seconds(1),
        timeout: seconds(30),
      })
      const view = getRegistryView(now)
      if (view === null) return { unknown: 'the registry could not be read' }

      const [duplicate] = listDuplicateUrls(now)
      if (duplicate === undefined)
        return { target: { urls: view.identities.known ? view.identities.value.map(({ url }) => url) : [] } }

      return {
        blocked:
          `more than one instance advertises ${duplicate}: ` +
          'these instances cannot elect a leader, and a restart does not help',
        hint: adviseOnDuplicateUrls(now),
      }
    },
    preview: ({ urls }) => `advertised URLs: ${urls.join(', ') || 'none, because no instance is in the group'}`,
    expect: (now) =>
      projectRegistry(now, (view) => (view.identities.known ? view : { ...view, identities: known([], 'projected') })),
    done: (now) => {
      const view = getRegistryView(now)
      if (view === null) return { state: 'unknown', detail: 'the advertised URLs could not be read: no registry' }
      if (!view.identities.known)
        return { state: 'unknown', detail: `the advertised URLs could not be read: ${view.identities.why}` }

      const [duplicate] = listDuplicateUrls(now)
      const detail = view.identities.value.map(({ url }) => url).join(', ') || 'no instance is in the group'
      return duplicate === undefined
        ? { state: 'done', detail, routine: true }
        : {
            state: 'under-way',
            detail,
            fatalReason: `more than one instance advertises ${duplicate}: ${adviseOnDuplicateUrls(now)}`,
          }
    },
  })

interface RegistryRestartTarget extends NodeTarget {
  /** Whether the platform restarts the instance after every exit, perhaps under another name. */
  readonly revives: boolean
  readonly because: string
  /** For a hung instance: what kdr knows in place of its memory. */
  readonly unreadMemory: { readonly topic: string; readonly backup: string; readonly signOfLoss: string | null } | null
}

/** The time that an instance gets to stop. It needs only seconds, because it has nothing to hand over. */
const REGISTRY_STOP_GRACE_MS = seconds(30)

const listSilentUrls = ({ instances }: RegistryView): readonly string[] =>
  instances.filter(({ reads }) => !isKnownTrue(reads)).map(({ url }) => url)

/** Names the nodes of the instances that do not answer. The wait itself reports a registry that kdr cannot read. */
const listSilentInstances = (now: Survey): readonly string[] =>
  (getRegistryView(now)?.instances ?? []).flatMap(({ member, reads }) => (isKnownTrue(reads) ? [] : (member ?? [])))

const findInstance = (view: RegistryView | null, node: string): RegistryInstance | undefined =>
  view?.instances.find((instance) => instance.member === node)

/** Adds why the instance has exited, if its log says so. Without a `name`, any instance counts. */
const addExitCause = (now: Survey, detail: string, name?: string): string => {
  const [cause] = valueForDisplay(now.members, [])
    .filter((node) => (name === undefined ? node.roles.includes('schema-registry') : node.name === name))
    .flatMap((node) => findExitCause(node) ?? [])
  return cause === undefined ? detail : `${detail}: ${cause}`
}

/**
 * Returns the progress of a restart, which is done when a new process answers. If the pod was replaced under another
 * name, every instance must answer.
 */
const checkInstanceRestarted = (now: Survey, { member: name, uid, revives }: RegistryRestartTarget): TaskProgress => {
  const view = getRegistryView(now)
  const node = findNodeByName(now, name)
  if (node === undefined && now.members.known && revives && view !== null) {
    return listSilentUrls(view).length === 0 && view.instances.length > 0
      ? { state: 'done', detail: `${name} was replaced; every instance answers` }
      : { state: 'under-way', detail: addExitCause(now, `${name} is being replaced`) }
  }
  if (node === undefined || !node.state.known || !node.uid.known)
    return { state: 'unknown', detail: `${name} could not be read` }
  // The uid identifies one start of a node. It is null in the target if the instance was not running.
  if (uid !== null && node.uid.value === uid) return { state: 'not-started', detail: `${name} has not restarted yet` }
  if (node.state.value === 'stopped')
    return {
      state: isAutoRestarting(node) ? 'under-way' : 'not-started',
      detail: addExitCause(now, `${name} does not run`, name),
    }
  if (!isKnownTrue(findInstance(view, name)?.reads ?? known(false, 'survey')))
    return { state: 'under-way', detail: addExitCause(now, `${name} runs and does not answer yet`, name) }
  // The next instance may restart only when the advertised URLs can be read again.
  if (view?.identities.known !== true)
    return { state: 'under-way', detail: `${name} answers; its group is rebalancing` }
  return { state: 'done', detail: `${name} answers again` }
}

/** Returns the schemas that an instance has after a restart, when it has read its topic from the beginning. */
const projectReloadedSchemas = ({ stored }: RegistryView): RegistryInstance['held'] =>
  mapKnown(stored, ({ keys }) => keys)

/** Predicts the survey for a dry run, in which this instance has restarted and serves. */
const withInstanceServing = (now: Survey, name: string): Survey =>
  projectRegistry(
    projectNode(now, name, { state: known('running', 'projected'), uid: known('projected', 'projected') }),
    (view) => ({
      ...view,
      instances: view.instances.map((instance) =>
        instance.member === name
          ? {
              ...pick(instance, ['url', 'member', 'mode']),
              reads: known(true, 'projected'),
              held: projectReloadedSchemas(view),
            }
          : instance,
      ),
      leader: view.leader.known
        ? known({ url: findInstance(view, name)?.url ?? '', answers: known(true, 'projected') }, 'projected')
        : view.leader,
    }),
  )

export const withAllInstancesServing = (now: Survey): Survey =>
  (getRegistryView(now)?.instances ?? []).flatMap(({ member }) => member ?? []).reduce(withInstanceServing, now)

/**
 * Returns the instances that need a restart because their memory does not match the registry's topic. If that topic was
 * recreated, an instance keeps its old position in it. It may then miss records, and it refuses mode IMPORT
 * (KafkaSchemaRegistry.setMode). Only the schemas that this run has restored are compared: they are writes that
 * the instance must read back.
 */
const listStaleMemoryRestarts = (now: Survey, incident: RegistryDecision): readonly RegistryRestartNeed[] => {
  const view = getRegistryView(now)
  // `stale` has the uids of the instances whose topic was created again.
  const { lost = [], stale = [] } = incident.valueOrNull() ?? {}
  if (view === null) return []

  const { stored } = view
  return view.instances.flatMap((instance): readonly RegistryRestartNeed[] => {
    const member = findNodeByName(now, instance.member ?? '')
    if (member === undefined) return []
    const { held } = instance
    // No instance can read the schemas that the topic itself lacks, so those do not count.
    const unreadCount =
      held.known && stored.known
        ? subtractSchemas(lost, held.value).length - subtractSchemas(lost, stored.value.keys).length
        : 0
    if (unreadCount === 0 && !stale.some((uid) => !member.uid.known || member.uid.value === uid)) return []
    return [
      { instance, member, isBehind: unreadCount > 0, because: `it must read ${view.topic} from the beginning again` },
    ]
  })
}

const listNeededRestarts = (now: Survey, incident: RegistryDecision): readonly RegistryRestartNeed[] => {
  const needs = listRegistryRestarts(now)
  return needs.length > 0 ? needs : listStaleMemoryRestarts(now, incident)
}

/** A prediction cannot be read again, so it raises no doubt. */
const findObservedRestartDoubt = (now: Survey, name: string): string | null =>
  now.registry.by === PROJECTED_SOURCE ? null : findRestartDoubt(now, name)

/** Lists the nodes that need a restart, and then those of which kdr cannot tell. */
const listRestartCandidates = (now: Survey, incident: RegistryDecision): readonly string[] =>
  unique([
    ...listNeededRestarts(now, incident).map(({ member }) => member.name),
    ...(incident.valueOrNull()?.members ?? []).filter((name) => findObservedRestartDoubt(now, name) !== null),
  ])

const judgeUnreadMemory = (
  now: Survey,
  name: string,
  incident: RegistryDecision,
): RegistryRestartTarget['unreadMemory'] => {
  const view = getRegistryView(now)
  if (view === null || !findInstance(view, name)?.hangs) return null
  const earlier = incident.value().hung.find(({ member }) => member === name)
  return {
    topic: view.topic,
    backup: earlier?.backup ?? 'not compared',
    signOfLoss: earlier?.signOfLoss ?? findSignOfTopicLoss(now, name),
  }
}

/** Returns `unreadMemory`, which a target in the journal of an older kdr lacks. */
const getUnreadMemory = (target: RegistryRestartTarget) => ('unreadMemory' in target ? target.unreadMemory : null)

const describeRestartRisk = (target: RegistryRestartTarget): string => {
  const memory = getUnreadMemory(target)
  return memory === null
    ? `${target.member} serves no reads for a few seconds`
    : `kdr cannot read the schemas in its memory, so it has judged by ${memory.topic}, the other instances and the backup (${memory.backup})`
}

const listPossibleLosses = (target: RegistryRestartTarget): PossibleLosses | undefined => {
  const memory = getUnreadMemory(target)
  if (!memory?.signOfLoss) return undefined
  return {
    headline: `The restart erases any schema that exists only in the memory of ${target.member}.`,
    partitions: [formatPartition({ topic: memory.topic, partition: 0 })],
    allPartitions: true,
    statement: [memory.signOfLoss],
    challenge: target.member,
  }
}

/**
 * Builds the restart of one instance. It has nothing to do unless `listNeeds` names that instance. For a failure that
 * no survey shows, `testAgain` runs after the answer. It returns why the restart is no longer needed, or null.
 */
export const buildRestartTask = (
  id: string,
  name: string,
  incident: RegistryDecision,
  listNeeds = (now: Survey) => listNeededRestarts(now, incident),
  testAgain?: (world: ActWorld, signal: AbortSignal) => Promise<string | null>,
): Task => {
  const spared = createReceipt<string | null>()
  return act<RegistryRestartTarget>({
    id,
    ...(testAgain && { receipt: spared }),
    title: `Restart ${name}`,
    brief: true,
    why: 'kdr restarts only instances that do not work, one at a time. The others still serve reads.',
    budget: { expected: seconds(20) },
    guards: [
      noToolManagesNodeGuard(),
      disruptionBudgetGuard(),
      registryDependencyGuard(),
      uniqueUrlsGuard(),
      registryReadsGuard(),
      noMemoryOnlySchemasGuard(() => incident.value().safe),
    ],
    resolve: async (world) => {
      const judge = async () => {
        const now = await world.survey()
        const found = listNeeds(now).find(({ member }) => member.name === name)
        const reads = findInstance(getRegistryView(now), name)?.reads
        return {
          now,
          need: found,
          answers: reads !== undefined && isKnownTrue(reads),
          doubt: found === undefined ? findObservedRestartDoubt(now, name) : null,
        }
      }
      // An instance that serves may need a moment to read what kdr has appended.
      const {
        now: latest,
        need,
        answers,
        doubt,
      } = await poll(world.clock, judge, {
        until: (found) => found.need?.isBehind !== true,
        every: seconds(1),
        attempts: 10,
      })
      const unread = doubt === null ? null : { unknown: `kdr cannot tell whether ${name} needs a restart: ${doubt}` }
      if (unread !== null && !answers) return unread
      // An instance that answers may be rebalancing, which the wait for the registry covers.
      if (need === undefined) return nothingUnless(unread, `${name} needs no restart`)

      const { member, because } = need
      if (!member.uid.known) return { unknown: `kdr cannot tell whether ${name} runs: ${member.uid.why}` }
      // A pod of a Deployment always comes back with another name.
      const getsNewName = member.workload.known && member.workload.value?.kind === 'Deployment'
      return {
        target: {
          member: name,
          uid: member.uid.value,
          revives: member.restartPolicy === 'always' || getsNewName,
          because,
          unreadMemory: judgeUnreadMemory(latest, name, incident),
        },
      }
    },
    effect: 'restart',
    raiseEffect: (target) => (listPossibleLosses(target) ? 'lose-data' : 'restart'),
    losses: listPossibleLosses,
    startsNode: ({ member }) => member,
    // A pod of a Deployment comes back under another name.
    awaits: awaitNodes(({ member }, now) => (findNodeByName(now, member) ? [member] : listSilentInstances(now))),
    aspects: ['members', 'signals', 'partitions', 'registry', 'schemas'],
    preview: (target, commands) => {
      const { member, uid, because } = target
      return {
        sentence: `${uid === null ? 'start' : 'restart'} ${member}: ${because}`,
        ...(uid === null ? { outcome: `${member} serves again` } : { changes: [describeRestartRisk(target)] }),
        commands: [uid === null ? commands.start(member) : commands.restart(member, REGISTRY_STOP_GRACE_MS)],
      }
    },
    act: async (world, { member: name, uid, revives }, signal) => {
      spared.value = await testAgain?.(world, signal)
      if (spared.value) return
      const { platform } = world.change
      if (uid !== null) await platform.stop({ name, uid }, { grace: REGISTRY_STOP_GRACE_MS }, signal)
      if (!revives || uid === null) await platform.start({ name, uid: null }, signal)
    },
    expect: (now, { member }) => withInstanceServing(now, member),
    done: (now, target) =>
      spared.value ? { state: 'done', detail: `not restarted: ${spared.value}` } : checkInstanceRestarted(now, target),
  })
}

/** Returns a restart task for each instance that needs one. `id` becomes part of the tasks' ids. */
export const rollRegistryInstances = (id: string, incident: RegistryDecision): ForEachPart =>
  forEach({
    id: `${id}-rolling`,
    title: 'Each instance that does not work, one at a time',
    sample: () => [buildRestartTask(id, SAMPLE_NAME, incident)],
    readsSurvey: true,
    items: (now) =>
      listRestartCandidates(now, incident).map((name) => ({
        key: name,
        title: name,
        parts: [buildRestartTask(id, name, incident)],
      })),
  })

/** Returns `done` when every instance answers and one of them leads. */
export const checkRegistryServing = (now: Survey): TaskProgress => {
  const view = getRegistryView(now)
  if (view === null) return { state: 'unknown', detail: 'the registry could not be read' }
  const silent = listSilentUrls(view)
  if (silent.length > 0) return { state: 'under-way', detail: `${silent.join(', ')} does not answer yet` }
  const problem = valueOrSafeChoice(findRegistryLeaderProblem(view), 'the leader of the registry could not be read')
  if (problem === null) return { state: 'done', detail: describeServingInstances(view) }
  return { state: 'under-way', detail: problem }
}

export const waitForRegistry = (id: string): Task =>
  waitFor<{ readonly count: number }>({
    id,
    title: 'Wait until every instance answers and one leads',
    brief: true,
    why: 'Without a leader the registry answers reads, but every write fails.',
    waitsFor: 'registry',
    awaits: awaitNodes((_, now) => listSilentInstances(now)),
    aspects: ['members', 'partitions', 'registry', 'schemas'],
    budget: { expected: seconds(15) },
    resolve: async (world) => ({ target: { count: getRegistryView(await world.survey())?.instances.length ?? 0 } }),
    preview: ({ count }) =>
      count === 1
        ? 'wait until the instance answers and leads'
        : `wait until all ${count} instances answer and one of them leads`,
    expect: withAllInstancesServing,
    done: checkRegistryServing,
  })
