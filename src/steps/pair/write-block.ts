// The tasks of a failover or failback that keep applications from writing to the cluster that is not active. The code
// calls this the "write block". The configuration, the task ids and the screen call it a "fence". It has three kinds:
// - `acl` adds ACLs that deny writes to the applications' principals;
// - `size` sets max.message.bytes to 0;
// - `stop` relies on the operator to stop the producers.
//
// In an unplanned failover, kdr can also hold the source's brokers. If it can neither block nor hold the source, the
// operator must accept that both clusters may take writes.
//
// The clients move from the source cluster to the target cluster; `move.incoming` has both. In the code, `now` is a
// survey of the target cluster, and `getPair(now).source` is that of the source. `getPairRecord(now)` is the state of
// the move, which kdr stores on both clusters.

import { pick, unique } from '../../collections.ts'
import { act, type Guard, type Task, type TaskProgress } from '../../engine/task.ts'
import { KdrError, onCode } from '../../errors.ts'
import { joinTruncated, joinTruncatedNames } from '../../judgement/findings.ts'
import {
  divideDenials,
  explainUnreadSettings,
  explainUnseenWriteBlock,
  getPair,
  getPairRecord,
  isSourceServing,
  judgeWriteAccess,
  listMovedTopics,
  listPairTopics,
  listTopicsOf,
  listTopicsToOpen,
  listWriteBlockAcls,
  listWriteBlockedTopics,
} from '../../judgement/pair.ts'
import { advise, kdr } from '../../model/advice.ts'
import { toAclKey } from '../../model/contents.ts'
import { shellQuote } from '../../model/escaping.ts'
import { explainUnread, hasFacts, listNodesWithRole } from '../../model/facts.ts'
import { nameCommand } from '../../model/kdr-command.ts'
import { mapKnown, valueOrSafeChoice } from '../../model/known.ts'
import type { ClusterNode, NodeWorkload } from '../../model/node.ts'
import { getNodeStatefulSet } from '../../model/node.ts'
import type { WriteBlock } from '../../model/pair/pair.ts'
import { BLOCKING_SIZE_LIMIT, SIZE_LIMIT_KEY } from '../../model/size-block.ts'
import type { Survey } from '../../model/survey.ts'
import { formatKubectl, type PlatformCommands } from '../../ports/platform.ts'
import type { PairSideWriter, WriteWorld } from '../../ports/world.ts'
import { asProjected, projectAccessAndGroups, projectNode, projectPart } from '../../survey/projection.ts'
import { plural, seconds } from '../../units.ts'
import { getNodeState, warnOfPodRemoval, withNodeStopped } from '../nodes.ts'
import { SHORT_GRACE_STOP_OPTIONS } from '../quorum/stop-cluster.ts'
import {
  collectSizeLimits,
  getWriter,
  type PairMove,
  projectPair,
  projectRecord,
  requirePairFacts,
  resolveOnPair,
  SHORT_BUDGET,
  updatePairRecord,
} from './context.ts'

const setSizeLimits = async (
  { restore }: PairSideWriter,
  limits: readonly (readonly [topic: string, limit: string | null])[],
  signal: AbortSignal,
): Promise<void> => {
  const changes = new Map(limits.map(([topic, limit]) => [topic, { [SIZE_LIMIT_KEY]: limit }]))
  const [refused] = await restore.alterTopics(changes, signal)
  if (refused !== undefined) throw new Error(`cannot change ${SIZE_LIMIT_KEY} of ${refused.join(': ')}`)
}

/** Sets a write block of the kind `acl` or `size` on these topics of one cluster. */
const blockWrites = async (
  world: WriteWorld,
  move: PairMove,
  which: 'source' | 'target',
  topics: readonly string[],
  signal: AbortSignal,
) => {
  const [writer, { writeBlock }] = [getWriter(world, move.incoming[which]), move.settings]
  if (writeBlock.kind === 'size')
    return setSizeLimits(
      writer,
      topics.map((topic) => [topic, BLOCKING_SIZE_LIMIT]),
      signal,
    )

  const addTopics = (now: Survey) => {
    const { fencedTopics: before, userDenials } = getPairRecord(now)
    const fencedTopics = unique([...before, ...topics])
    const { alias } = move.incoming[which]
    if (alias in userDenials) return fencedTopics.length === before.length ? null : { fencedTopics }
    const unread = explainUnseenWriteBlock(which === 'source' ? getPair(now).source : now, writeBlock)
    if (unread !== null) throw new KdrError(unread, { code: 'not-seen', exit: 'unknown' })
    return { fencedTopics, userDenials: { ...userDenials, [alias]: divideDenials(now, which).user.map(toAclKey) } }
  }

  // Record the topics and the user's equal ACLs first, so that kdr can later remove exactly its own, even if a topic
  // has been deleted by then.
  await updatePairRecord(world, move, addTopics, signal)
  return writer.restore.createAcls(listWriteBlockAcls(writeBlock, topics), signal)
}

/** Removes the write block from one cluster. With the kind `size`, each topic gets its saved max.message.bytes back. */
export const liftWriteBlock = async (
  world: WriteWorld,
  move: PairMove,
  which: 'source' | 'target',
  signal: AbortSignal,
) => {
  const now = await requirePairFacts(world)
  const { writeBlock } = move.settings
  const topics = listTopicsToOpen(now, which)
  if (topics.length === 0) return

  const writer = getWriter(world, move.incoming[which])
  if (writeBlock.kind === 'acl') return writer.restore.deleteAcls(divideDenials(now, which).block, signal)
  const limits = new Map(Object.entries(getPairRecord(now).sizeLimits))
  return setSizeLimits(
    writer,
    topics.map((topic) => [topic, limits.get(topic) ?? null]),
    signal,
  )
}

/** Predicts the survey of one cluster after its write block is set, for a dry run. */
const projectWriteBlock = (side: Survey, writeBlock: WriteBlock, topics: readonly string[]): Survey => {
  const keys = listWriteBlockAcls(writeBlock, topics).map(toAclKey)
  if (writeBlock.kind !== 'size')
    return projectAccessAndGroups(side, (all) => ({
      ...all,
      acls: mapKnown(all.acls, (old) => new Set([...old, ...keys])),
    }))

  const overrides = asProjected(new Map([[SIZE_LIMIT_KEY, BLOCKING_SIZE_LIMIT]]))
  return projectPart(side, 'contents', (contents) => ({
    ...contents,
    topics: new Map(Array.from(contents.topics, ([name, topic]) => [name, { ...topic, overrides }])),
  }))
}

/** The data of a task that sets a write block. Its `resolve` returns it as `{ target: … }`, which is not a cluster. */
interface TopicsToBlock {
  readonly topics: readonly string[]
}

const checkWriteBlock = (side: Survey, writeBlock: WriteBlock, { topics }: TopicsToBlock): TaskProgress => {
  const whyUnknown = explainUnseenWriteBlock(side, writeBlock)
  if (whyUnknown !== null) return { state: 'unknown', detail: whyUnknown }
  const unblockedCount = topics.length - listWriteBlockedTopics(side, writeBlock, topics).length
  return unblockedCount === 0
    ? { state: 'done', detail: `${plural(topics.length, 'topic')} fenced` }
    : { state: 'not-started', detail: `${plural(unblockedCount, 'topic')} not fenced` }
}

const previewWriteBlock = (
  cluster: string,
  writeBlock: WriteBlock,
  { topics }: TopicsToBlock,
  commands: PlatformCommands,
) => {
  const what = `${plural(topics.length, 'topic')} of ${cluster}`
  if (writeBlock.kind !== 'acl') return { sentence: `set ${SIZE_LIMIT_KEY} to 0 in ${what}` }
  const principals = writeBlock.principals.flatMap((principal) => ['--deny-principal', principal])
  const args = ['--add', ...principals, '--operation', 'Write', '--resource-pattern-type', 'prefixed']
  return {
    sentence: `deny ${joinTruncated(writeBlock.principals)} to write to ${what}`,
    commands: [commands.kafka('kafka-acls', [...args, ...topics.flatMap((topic) => ['--topic', topic])])],
  }
}

/**
 * Builds the task that blocks writes to the target until it becomes the active cluster. It works only with the kind
 * `acl`, because the mirror must still be able to write there.
 */
export const blockTargetWrites = (move: PairMove): Task => {
  const [{ writeBlock }, { target }] = [move.settings, move.incoming]
  return act<TopicsToBlock>({
    id: 'fence-target',
    title: `Keep applications from writing to ${target.cluster} before the switch`,
    why: 'If clients write to both clusters, nobody can tell afterwards in which order the records belong.',
    effect: 'change',
    recheckOnResume: true,
    guards: [],
    budget: SHORT_BUDGET,
    resolve: resolveOnPair<TopicsToBlock>((now) => {
      if (writeBlock.kind !== 'acl') return { nothing: 'only a fence of ACLs lets the mirror write' }
      const blocked = new Set(listWriteBlockedTopics(now, writeBlock, listPairTopics(now)))
      const topics = listPairTopics(now).filter((topic) => !blocked.has(topic))
      return topics.length === 0 ? { nothing: 'it is fenced' } : { target: { topics } }
    }),
    preview: (toBlock, commands) => previewWriteBlock(target.cluster, writeBlock, toBlock, commands),
    act: (world, { topics }, signal) => blockWrites(world, move, 'target', topics, signal),
    expect: (now, { topics }) => projectWriteBlock(now, writeBlock, topics),
    done: (now, toBlock) => checkWriteBlock(now, writeBlock, toBlock),
  })
}

/** Returns the change to the record that saves the limits which the write block overwrites, or null if it has them. */
const saveSizeLimits = (now: Survey, topics: readonly string[]) => {
  const unread = explainUnreadSettings(getPair(now).source, topics)
  if (unread !== null) throw new KdrError(unread, { code: 'not-seen', exit: 'unknown' })
  const sizeLimits = collectSizeLimits(now)
  return topics.every((topic) => sizeLimits[topic] === getPairRecord(now).sizeLimits[topic]) ? null : { sizeLimits }
}

/** This is the last question before kdr takes a group without members for stopped. */
const MEMBERLESS_WARNING =
  'kdr cannot see consumers that work without group members, such as Flink jobs: ' +
  'stop them first, or they read some records again after the switch'

/** Builds the task that blocks writes to the source, and stores that as `isSourceClosed` in the state of the move. */
export const blockSourceWrites = (move: PairMove, guards: readonly Guard<unknown>[]): Task => {
  const {
    settings: { writeBlock, name },
    incoming: { source },
    kind,
  } = move
  const undo = kind === 'failback' ? kdr('failover', name, '--planned') : kdr('failback', name)
  return act<TopicsToBlock>({
    id: 'fence-source',
    title: `Keep applications from writing to ${source.cluster}`,
    why: 'A record that arrives after the mirror has stopped would stay behind.',
    effect: 'stop',
    recheckOnResume: true,
    guards,
    budget: SHORT_BUDGET,
    resolve: resolveOnPair<TopicsToBlock>((now) => {
      // A size limit of 0 also rejects the marker that ends a transaction, which would then hang. If kdr cannot tell
      // which topics have transactional producers, it assumes that some do.
      const hangsTransactions =
        writeBlock.kind === 'size' && valueOrSafeChoice(getPair(now).transactional, null)?.length !== 0
      // An unplanned failover skips a write block that it cannot set safely. Later tasks then stop the brokers, or have
      // the operator accept the risk.
      if (kind === 'failover' && (writeBlock.kind === 'stop' || hangsTransactions || !isSourceServing(now)))
        return { nothing: `kdr cannot fence ${source.cluster}`, warning: 'followed-up' }

      const isBlocked = writeBlock.kind === 'stop' || judgeWriteAccess(now, 'source') === 'fenced'
      if (isBlocked && getPairRecord(now).isSourceClosed) return { nothing: 'it is fenced' }
      // An ACL can name a topic that does not exist, but a size limit cannot.
      const blockable = listMovedTopics(now).filter(
        (topic) => writeBlock.kind === 'acl' || listTopicsOf(getPair(now).source).has(topic),
      )
      const unread = writeBlock.kind === 'size' ? explainUnreadSettings(getPair(now).source, blockable) : null
      if (unread === null) return { target: { topics: blockable } }
      return kind === 'failover'
        ? { nothing: `kdr cannot fence ${source.cluster}: ${unread}`, warning: 'followed-up' }
        : { unknown: unread }
    }),
    preview: (toBlock) => ({
      ...(writeBlock.kind === 'stop'
        ? { sentence: `confirm that every producer of ${source.cluster} is stopped` }
        : previewWriteBlock(source.cluster, writeBlock, toBlock, source.ports.platform.commands)),
      changes: [
        'producers cannot write until the switch; those with acks=0 lose their records without an error',
        ...(kind === 'failover' ? [] : [MEMBERLESS_WARNING]),
        advise`before the switch, ${undo} takes this back`,
      ],
    }),
    act: async (world, { topics }, signal) => {
      if (writeBlock.kind === 'size') await updatePairRecord(world, move, (now) => saveSizeLimits(now, topics), signal)
      if (writeBlock.kind !== 'stop') await blockWrites(world, move, 'source', topics, signal)
      await updatePairRecord(world, move, () => ({ isSourceClosed: true }), signal)
    },
    expect: (now, { topics }) => {
      const { source: side, growing } = getPair(now)
      const change = {
        source: projectWriteBlock(side, writeBlock, topics),
        growing: { ...growing, source: new Set<string>() },
      }
      return projectRecord(projectPair(now, change), { isSourceClosed: true })
    },
    done: (now, toBlock) => {
      if (judgeWriteAccess(now, 'source') === 'down') return { state: 'done', detail: 'its brokers are stopped' }
      if (!getPairRecord(now).isSourceClosed) return { state: 'not-started', detail: 'it is not fenced' }
      return writeBlock.kind === 'stop'
        ? { state: 'done', detail: 'confirmed' }
        : checkWriteBlock(getPair(now).source, writeBlock, toBlock)
    },
  })
}

/** The StatefulSets to scale to 0, and the brokers to stop. */
interface BrokersToHold {
  readonly sets: readonly Pick<NodeWorkload, 'kind' | 'name' | 'version' | 'replicas'>[]
  readonly running: readonly { readonly name: string; readonly uid: string | null }[]
}

/**
 * Whether kdr can keep the node stopped. It cannot if scaling down would delete volume claims, or if the platform or a
 * tool that manages the node would start it again.
 */
const canHold = (node: ClusterNode): boolean => {
  const statefulSet = getNodeStatefulSet(node)
  if (statefulSet === null) return node.restartPolicy !== 'always'
  if (!node.owner.known) return false
  const tool = node.owner.value
  return !statefulSet.deletesClaims.whenScaled && tool?.reconciles !== 'restart' && tool?.pause == null
}

/**
 * Builds the task that keeps the source's brokers stopped. It leaves separate controllers and ZooKeeper servers
 * running. It deletes nothing, because the disks have the records that the mirror never copied.
 */
export const holdBrokersDown = (cluster: string): Task =>
  act<BrokersToHold>({
    id: 'hold-primary',
    title: `Hold the brokers of ${cluster} down`,
    why: 'A broker that comes back would take writes from every client that has not moved.',
    effect: 'stop',
    recheckOnResume: true,
    guards: [],
    budget: { expected: seconds(10) },
    challenge: () => cluster,
    resolve: async (world) => {
      const now = await world.survey()
      if (!hasFacts(now, 'members')) return { nothing: explainUnread(now, 'members').unknown, warning: 'followed-up' }
      const brokers = listNodesWithRole(now, 'broker').filter(canHold)
      const statefulSetOfEachBroker = brokers
        .flatMap((node) => getNodeStatefulSet(node) ?? [])
        .filter(({ replicas }) => replicas > 0)
      // Several brokers share a StatefulSet, so keep each one only once.
      const sets = [
        ...new Map(
          statefulSetOfEachBroker.map((set) => [set.name, pick(set, ['kind', 'name', 'version', 'replicas'])]),
        ).values(),
      ]
      const running = brokers
        .filter((node) => ![null, 'stopped'].includes(getNodeState(node)))
        .map(({ name, uid }) => ({ name, uid: valueOrSafeChoice(uid, null) }))
      return sets.length + running.length === 0
        ? { nothing: 'kdr sees no broker that it can stop' }
        : { target: { sets, running } }
    },
    preview: ({ sets, running }, commands) => ({
      sentence: `stop ${joinTruncated((sets.length > 0 ? sets : running).map(({ name }) => name))} of ${cluster}`,
      changes: sets.map(
        ({ kind, name, replicas }) => `${kind} ${name} goes from ${replicas} to 0; its volume claims stay`,
      ),
      commands:
        sets.length > 0
          ? sets.map(({ name }) => formatKubectl(commands, `scale statefulset ${shellQuote(name)} --replicas=0`))
          : running.map(({ name }) => commands.stop(name, SHORT_GRACE_STOP_OPTIONS.grace)),
    }),
    warnings: (now) =>
      hasFacts(now, 'members')
        ? warnOfPodRemoval(
            now,
            listNodesWithRole(now, 'broker')
              .filter(canHold)
              .map(({ name }) => name),
          )
        : [],
    act: async ({ change: { platform } }, { sets, running }, signal) => {
      for (const set of sets) await platform.workloads?.scale(set, 0, signal)
      await Promise.all(
        // `member-changed` means that this process or pod has already ended, for example through the scaling above.
        running.map((node) =>
          platform.stop(node, SHORT_GRACE_STOP_OPTIONS, signal).catch(onCode(undefined, 'member-changed')),
        ),
      )
    },
    expect: (now) =>
      !hasFacts(now, 'members')
        ? now
        : listNodesWithRole(now, 'broker')
            .filter((node) => canHold(node) && node.state.known)
            .reduce(
              (after, { name }) => projectNode(withNodeStopped(after, name), name, { restartPolicy: 'never' }),
              now as Survey,
            ),
    // A broker whose state cannot be read counts as done here. The next task then asks the operator to accept that the
    // source may take writes.
    done: (now, { sets, running }) => {
      if (!hasFacts(now, 'members'))
        return {
          state: 'done',
          detail: `not confirmed: ${explainUnread(now, 'members').unknown}`,
          warning: 'followed-up',
        }
      // A broker is not held yet if its StatefulSet still has replicas, or if it is seen to run.
      const isStillUp = (node: ClusterNode) =>
        (sets.some(({ name }) => name === getNodeStatefulSet(node)?.name) &&
          getNodeStatefulSet(node)?.replicas !== 0) ||
        (running.some(({ name }) => name === node.name) && ![null, 'stopped'].includes(getNodeState(node)))
      const stillUp = listNodesWithRole(now, 'broker').filter(isStillUp)
      return stillUp.length === 0
        ? { state: 'done', detail: 'no broker is seen to run' }
        : { state: 'not-started', detail: `${joinTruncatedNames(stillUp)} is not held down` }
    },
  })

/** Builds the task in which the operator accepts that the source may still take writes. */
export const acceptUnblockedSource = (move: PairMove): Task => {
  const { cluster } = move.incoming.source
  return act<{ readonly cluster: string }>({
    id: 'accept-unfenced',
    title: `Accept that ${cluster} is not fenced`,
    why: 'kdr can neither hold it down nor fence it. Only you can know whether clients still reach it.',
    effect: 'stop',
    guards: [],
    budget: SHORT_BUDGET,
    challenge: () => `${cluster} is unfenced`,
    requires: () => ({ unfenced: cluster }),
    resolve: resolveOnPair((now) => {
      const access = judgeWriteAccess(now, 'source')
      if (access === 'down' || access === 'fenced') return { nothing: `${cluster} is ${access}` }
      return getPairRecord(now).unfenced ? { nothing: 'this is accepted already' } : { target: { cluster } }
    }),
    preview: () => ({
      sentence: `go on although ${cluster} may take writes, now or when it comes back`,
      changes: [
        `both clusters may then take writes; ${nameCommand('failback')} finds those of ${cluster} as stranded records`,
      ],
    }),
    act: (world, _, signal) => updatePairRecord(world, move, () => ({ unfenced: true }), signal),
    expect: (now) =>
      projectRecord(projectPair(now, { growing: { source: new Set(), target: new Set() } }), { unfenced: true }),
    done: (now) =>
      getPairRecord(now).unfenced
        ? {
            state: 'done',
            detail: `${cluster} is NOT FENCED`,
            warning: { toDo: `keep all clients away from ${cluster}` },
          }
        : { state: 'not-started', detail: 'not recorded' },
  })
}
