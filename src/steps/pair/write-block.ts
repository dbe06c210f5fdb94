// The steps of the failover's "write block", which keeps applications from writing to the cluster that is not active.
// The configuration, the step ids and the screen call it a "fence". It has three kinds:
// - `acl` adds ACLs that deny the applications' principals to write;
// - `size` sets max.message.bytes to 0;
// - `stop` relies on the operator to stop the producers.
//
// In an unplanned failover, kdr can also keep the source's brokers stopped. If it can neither block nor stop the
// source, the operator must accept that both clusters may take writes.
//
// This file uses these terms:
// - A "move" is a failover or a failback. It takes the clients from the "source" cluster to the "target". The source is
//   the primary in a failover, and the standby in a failback. `move.incoming`, the mirror between them, has both
//   clusters.
// - `now` is a survey (one reading of the state) of the target, and `getPair(now).source` is that of the source. The
//   `target` that a step's `resolve` returns is not a cluster, but the input or the result of that step.
// - The pair's "record" is the state of the two clusters, which kdr stores in a topic on both. The "switch" is the
//   moment at which that record names the target as the active cluster.
import { pick, unique } from '../../collections.ts'
import { act, type Guard, type Step, type StepProgress } from '../../engine/step.ts'
import { onCode } from '../../errors.ts'
import { joinTruncated, joinTruncatedNames } from '../../judgement/findings.ts'
import {
  BLOCKING_SIZE_LIMIT,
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
  SIZE_LIMIT_KEY,
} from '../../judgement/pair.ts'
import { advise, kdr } from '../../model/advice.ts'
import { toAclKey } from '../../model/contents.ts'
import { shellQuote } from '../../model/escaping.ts'
import { nameCommand } from '../../model/kdr-command.ts'
import { mapKnown, valueOr } from '../../model/known.ts'
import type { ClusterNode, NodeWorkload } from '../../model/node.ts'
import type { WriteBlock } from '../../model/pair/pair.ts'
import type { Survey } from '../../model/survey.ts'
import type { PlatformCommands } from '../../ports/platform.ts'
import type { PairSideWriter, WriteWorld } from '../../ports/world.ts'
import { asProjected, projectAccessAndGroups, projectNode, projectPart } from '../../survey/projection.ts'
import { minutes, plural, seconds } from '../../units.ts'
import { getNodeState, getNodeStatefulSet, withNodeStopped } from '../nodes.ts'
import { SHORT_GRACE_STOP_OPTIONS } from '../quorum/stop-cluster.ts'
import {
  getWriter,
  PAIR_ASPECTS,
  type PairMove,
  projectPair,
  projectRecord,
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
    const before = getPairRecord(now).fencedTopics
    const fencedTopics = unique([...before, ...topics])
    return fencedTopics.length === before.length ? null : { fencedTopics }
  }

  // Record the topics first, so that kdr can later remove their ACLs even if a topic has been deleted by then.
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
  const now = await world.survey(PAIR_ASPECTS)
  const { writeBlock } = move.settings
  const topics = listTopicsToOpen(now, which === 'source' ? getPair(now).source : now)
  if (topics.length === 0) return

  const writer = getWriter(world, move.incoming[which])
  if (writeBlock.kind === 'acl') return writer.restore.deleteAcls(listWriteBlockAcls(writeBlock, topics), signal)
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

interface WriteBlockTarget {
  readonly topics: readonly string[]
}

const checkWriteBlock = (side: Survey, writeBlock: WriteBlock, { topics }: WriteBlockTarget): StepProgress => {
  const whyUnknown = explainUnseenWriteBlock(side, writeBlock)
  if (whyUnknown !== null) return { state: 'unknown', detail: whyUnknown }
  const unblockedCount = topics.length - listWriteBlockedTopics(side, writeBlock, topics, 'every').length
  return unblockedCount === 0
    ? { state: 'done', detail: `${plural(topics.length, 'topic')} fenced` }
    : { state: 'not-started', detail: `${plural(unblockedCount, 'topic')} not fenced` }
}

const previewWriteBlock = (
  cluster: string,
  writeBlock: WriteBlock,
  { topics }: WriteBlockTarget,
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
 * Builds the step that blocks writes to the target until the switch. It works only with the kind `acl`, because the
 * mirror must still be able to write there.
 */
export const blockTargetWrites = (move: PairMove): Step => {
  const [{ writeBlock }, { target }] = [move.settings, move.incoming]
  return act<WriteBlockTarget>({
    id: 'fence-target',
    title: `Keep applications from writing to ${target.cluster} before the switch`,
    why: 'Records that are written to both sides can be put in no order afterwards.',
    effect: 'change',
    recheckOnResume: true,
    guards: [],
    budget: SHORT_BUDGET,
    resolve: resolveOnPair<WriteBlockTarget>((now) => {
      if (writeBlock.kind !== 'acl') return { nothing: 'only a fence of ACLs lets the mirror write' }
      const blocked = new Set(listWriteBlockedTopics(now, writeBlock, listPairTopics(now), 'every'))
      const topics = listPairTopics(now).filter((topic) => !blocked.has(topic))
      return topics.length === 0 ? { nothing: 'it is fenced' } : { target: { topics } }
    }),
    preview: (topics, commands) => previewWriteBlock(target.cluster, writeBlock, topics, commands),
    act: (world, { topics }, signal) => blockWrites(world, move, 'target', topics, signal),
    expect: (now, { topics }) => projectWriteBlock(now, writeBlock, topics),
    done: (now, topics) => checkWriteBlock(now, writeBlock, topics),
  })
}

/** Builds the step that blocks writes to the source, and notes that in the pair's record. */
export const blockSourceWrites = (move: PairMove, guards: readonly Guard<unknown>[]): Step => {
  const {
    settings: { writeBlock, name },
    incoming: { source },
    kind,
  } = move
  const undo = kind === 'failback' ? kdr('failover', name, '--planned') : kdr('failback', name)
  return act<WriteBlockTarget>({
    id: 'fence-source',
    title: `Keep applications from writing to ${source.cluster}`,
    why: 'A record that arrives after the mirror has stopped would stay behind.',
    effect: 'stop',
    recheckOnResume: true,
    guards,
    budget: SHORT_BUDGET,
    resolve: resolveOnPair<WriteBlockTarget>((now) => {
      // A size limit of 0 also rejects the marker that ends a transaction. If kdr cannot read the producers, it assumes
      // that there are transactions.
      const hangsTransactions = writeBlock.kind === 'size' && valueOr(getPair(now).transactional, null)?.length !== 0
      // An unplanned failover skips a write block that it cannot set safely. Later steps then stop the brokers, or have
      // the operator accept the risk.
      if (kind === 'failover' && (writeBlock.kind === 'stop' || hangsTransactions || !isSourceServing(now)))
        return { nothing: `kdr cannot fence ${source.cluster}` }
      const isBlocked = writeBlock.kind === 'stop' || judgeWriteAccess(now, 'source') === 'fenced'
      if (isBlocked && getPairRecord(now).isSourceClosed) return { nothing: 'it is fenced' }
      // An ACL can name a topic that does not exist, but a size limit cannot.
      const existing = listMovedTopics(now).filter(
        (topic) => writeBlock.kind === 'acl' || listTopicsOf(getPair(now).source).has(topic),
      )
      return { target: { topics: existing } }
    }),
    preview: (target) => ({
      ...(writeBlock.kind === 'stop'
        ? { sentence: `confirm that every producer of ${source.cluster} is stopped` }
        : previewWriteBlock(source.cluster, writeBlock, target, source.ports.platform.commands)),
      changes: [
        'producers cannot write until the switch; those with acks=0 lose their records without an error',
        advise`before the switch, ${undo} takes this back`,
      ],
    }),
    act: async (world, { topics }, signal) => {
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
    done: (now, target) => {
      if (judgeWriteAccess(now, 'source') === 'down') return { state: 'done', detail: 'its brokers are stopped' }
      if (!getPairRecord(now).isSourceClosed) return { state: 'not-started', detail: 'it is not fenced' }
      return writeBlock.kind === 'stop'
        ? { state: 'done', detail: 'confirmed' }
        : checkWriteBlock(getPair(now).source, writeBlock, target)
    },
  })
}

/** The StatefulSets to scale to 0, and the brokers to stop. */
interface HoldTarget {
  readonly sets: readonly Pick<NodeWorkload, 'kind' | 'name' | 'version' | 'replicas'>[]
  readonly running: readonly { readonly name: string; readonly uid: string | null }[]
}

const listBrokers = ({ members }: Survey): readonly ClusterNode[] =>
  valueOr(members, []).filter(({ roles }) => roles.includes('broker'))

/**
 * Whether kdr can keep the node stopped. It cannot if scaling down would delete volume claims, or if the platform or a
 * tool that manages the node would start it again.
 */
const canHold = (node: ClusterNode): boolean => {
  const set = getNodeStatefulSet(node)
  if (set === null) return node.restartPolicy !== 'always'
  const tool = valueOr(node.owner, null)
  return !set.deletesClaims.whenScaled && node.owner.known && tool?.reconciles !== 'restart' && tool?.pause == null
}

/**
 * Builds the step that keeps the source's brokers stopped. It leaves separate controllers and ZooKeeper servers
 * running. It deletes nothing, because the disks have the records that the mirror never copied.
 */
export const holdBrokersDown = (cluster: string): Step =>
  act<HoldTarget>({
    id: 'hold-primary',
    title: `Hold the brokers of ${cluster} down`,
    why: 'A broker that comes back would take writes from every client that has not moved.',
    effect: 'stop',
    recheckOnResume: true,
    guards: [],
    budget: { expected: seconds(10), deadline: minutes(2) },
    challenge: () => cluster,
    resolve: async (world) => {
      const now = await world.survey()
      if (!now.members.known) return { nothing: `its platform does not answer: ${now.members.why}` }
      const brokers = listBrokers(now).filter(canHold)
      const setOfEachBroker = brokers
        .flatMap((node) => getNodeStatefulSet(node) ?? [])
        .filter(({ replicas }) => replicas > 0)
      const sets = [
        ...new Map(
          setOfEachBroker.map((set) => [set.name, pick(set, ['kind', 'name', 'version', 'replicas'])]),
        ).values(),
      ]
      const running = brokers
        .filter((node) => ![null, 'stopped'].includes(getNodeState(node)))
        .map(({ name, uid }) => ({ name, uid: valueOr(uid, null) }))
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
          ? sets.map(({ name }) => `kubectl scale statefulset ${shellQuote(name)} --replicas=0`)
          : running.map(({ name }) => commands.stop(name, SHORT_GRACE_STOP_OPTIONS.grace)),
    }),
    act: async ({ change: { platform } }, { sets, running }, signal) => {
      for (const set of sets) await platform.workloads?.scale(set, 0, signal)
      await Promise.all(
        running.map((node) =>
          platform.stop(node, SHORT_GRACE_STOP_OPTIONS, signal).catch(onCode(undefined, 'member-changed')),
        ),
      )
    },
    expect: (now) =>
      listBrokers(now)
        .filter((node) => canHold(node) && node.state.known)
        .reduce((after, { name }) => projectNode(withNodeStopped(after, name), name, { restartPolicy: 'never' }), now),
    // A broker whose state cannot be read counts as done here. The next step then asks the operator to accept that the
    // source may take writes.
    done: (now, { sets, running }) => {
      const isStillUp = (node: ClusterNode) =>
        (sets.some(({ name }) => name === getNodeStatefulSet(node)?.name) &&
          getNodeStatefulSet(node)?.replicas !== 0) ||
        (running.some(({ name }) => name === node.name) && ![null, 'stopped'].includes(getNodeState(node)))
      const stillUp = listBrokers(now).filter(isStillUp)
      return stillUp.length === 0
        ? { state: 'done', detail: 'no broker is seen to run' }
        : { state: 'not-started', detail: `${joinTruncatedNames(stillUp)} is not held down` }
    },
  })

/** Builds the step in which the operator accepts that the source may still take writes. */
export const acceptUnblockedSource = (move: PairMove): Step => {
  const { cluster } = move.incoming.source
  return act<{ readonly cluster: string }>({
    id: 'accept-unfenced',
    title: `Accept that ${cluster} is not fenced`,
    why: 'kdr can neither hold it down nor fence it. Only you can know whether clients still reach it.',
    effect: 'stop',
    guards: [],
    budget: SHORT_BUDGET,
    challenge: () => `${cluster} is unfenced`,
    ownFlag: () => `--unfenced ${cluster}`,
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
        ? { state: 'done', detail: `${cluster} is NOT FENCED` }
        : { state: 'not-started', detail: 'not recorded' },
  })
}
