// Rebuilds a KRaft quorum whose majority has lost the metadata log:
// 1. Compare all copies of the log, and offer a backup while brokers still serve.
// 2. Stop every controller. From then on no copy changes.
// 3. Choose the best copy again, save it as evidence, and put it on every controller with a later epoch.
// 4. Start the controllers together. Brokers that still run follow the new leader as after any election.
//
// If a run is interrupted during step 3, some controllers have the copy with the later epoch. The next run then chooses
// one of those as the best copy.
//
// A "set" is a StatefulSet.
//
// The "seal" consists of the records that kdr appends to the copy in step 3. Their later epoch keeps every old
// controller from leading the new quorum. They may also take replicas that lack records out of the ISR, and switch
// unclean leader election off.

import { compact, compareNames, unique } from '../../collections.ts'
import { act, type Decision, type Guard, inspect, perform, type Task, type TaskProgress } from '../../engine/task.ts'
import { onCode } from '../../errors.ts'
import { isOutOfService } from '../../judgement/brokers/status.ts'
import { buildRefusal, buildUnknownRefusal, joinTruncated, listNames } from '../../judgement/findings.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { claimRetentionGuard, noToolManagesStatefulSetGuard } from '../../judgement/guards/platform.ts'
import { intactQuorumGuard, rebuiltDisksGuard } from '../../judgement/guards/start-stop.ts'
import { explainForgetfulQuorum } from '../../judgement/quorum/identity.ts'
import { formatCopyTable, isController } from '../../judgement/quorum/metadata-copies.ts'
import { describeSeal } from '../../judgement/quorum/rebuild-plan.ts'
import { awaitNodes } from '../../judgement/starts/outlook.ts'
import { getKraftView, listBrokersOnNodes } from '../../judgement/survey-views.ts'
import { advise, kdr, kdrNext, type Message } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { KEPT_FILES_DIR } from '../../model/damaged-files/formats.ts'
import { shellQuote } from '../../model/escaping.ts'
import { explainUnread, hasFacts, type SurveyWith } from '../../model/facts.ts'
import { MAJORITY_GUARD } from '../../model/guards.ts'
import { isKnownAs, isKnownTrue, isUnknownBecause, mapKnown, unknown, valueOrSafeChoice } from '../../model/known.ts'
import { getNodeStatefulSet } from '../../model/node.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import { formatKubectl, type PlatformCommands } from '../../ports/platform.ts'
import type { WriteWorld } from '../../ports/world.ts'
import {
  asProjected,
  isProjected,
  PROJECTED_SOURCE,
  projectBrokerDown,
  projectQuorumNodeUp,
} from '../../survey/projection.ts'
import { minutes, seconds } from '../../units.ts'
import { ensureOperatorCreatesPods, pauseOperatorToHold } from '../brokers/operator.ts'
import {
  describeClaimReplacement,
  holdNodeDown,
  isAutoRestarting,
  listNodesToStop,
  observeNode,
  planOperatedStart,
  unknownNodeState,
  warnOfPodRemoval,
  warnOfPodReplacement,
  withNodeStopped,
  withVolumesChanged,
} from '../nodes.ts'
import { checkQuorumRoute } from '../outage/no-quorum-route.ts'
import { QUORUM_ASPECTS, type QuorumTaskInputs } from './failed-quorum.ts'
import {
  type CopyComparison,
  type CopyReader,
  compareMetadataCopies,
  createCopyReader,
  describeChosenCopy,
  listForgetfulControllers,
  listKraftNodes,
  mountMetadataCopies,
  type PreparedRebuild,
} from './metadata-copies.ts'
import { SHORT_GRACE_STOP_OPTIONS } from './stop-cluster.ts'

interface NodesTarget {
  readonly members: readonly string[]
}

const QUORUM_IS_BACK = { nothing: 'the controllers have a quorum with the metadata of this cluster' }

/**
 * Whether the controllers have a quorum, and nothing suggests that it lacks this cluster's metadata. `detached` is such
 * a sign: it lists brokers that serve clients while none fetches from the quorum's leader.
 */
const isQuorumBack = (now: Survey): boolean => {
  const view = getKraftView(now)
  return (
    view !== null && isKnownTrue(view.quorum) && view.detached === undefined && explainForgetfulQuorum(now) === null
  )
}

/** Returns the command for a backup, or null if kdr has seen that no broker answers. */
const findBackupCommand = (now: Survey): Message | null =>
  !now.brokers.known ||
  now.brokers.value.some(({ id, reachable }) => (reachable.known ? reachable.value : !isOutOfService(now, id)))
    ? kdr('backup', 'create', '--cluster', now.target.cluster)
    : null

const offerBackup = (command: Message | null): readonly Message[] =>
  command === null ? [] : [advise`to back up first, run this in another terminal before you answer: ${command}`]

const suggestBackup = (): Task =>
  inspect<{ readonly command: Message }>({
    id: 'offer-backup',
    title: 'Offer a backup while brokers still serve',
    why: 'Brokers serve from memory. A backup now has every record, whatever happens to the metadata.',
    budget: { expected: seconds(1) },
    resolve: async (world) => {
      const command = findBackupCommand(await world.survey(['brokers']))
      return command === null ? { nothing: 'no broker serves' } : { target: { command } }
    },
    summary: ({ command }) => advise`you can back up now, in another terminal: ${command}`,
  })

// Step 2: stop the nodes that get the copy.

interface StopTarget extends NodesTarget {
  /** The StatefulSets that would restart these nodes. All their nodes are among `members`. */
  readonly sets: readonly string[]
  /** Brokers on these nodes. */
  readonly brokers: readonly number[]
  readonly backup: Message | null
}

/** Returns the StatefulSets of these nodes that are not scaled to 0, each once. */
export const findScaledSets = (now: Survey, names: readonly string[]) => {
  const sets = compact(names.map((name) => getNodeStatefulSet(findNodeByName(now, name))))
  return [...new Map(sets.filter(({ replicas }) => replicas > 0).map((set) => [set.name, set])).values()]
}

const listNotStopped = (now: Survey, names: readonly string[]): readonly string[] =>
  names.filter((name) => observeNode(now, name)?.state !== 'stopped')

/** How often kdr repeats a stop. The platform may restart a crashing node between the survey and the stop. */
const MAX_STOP_ROUNDS = 3

/**
 * Stops these nodes and keeps them stopped. The quorum's leader stops last, to avoid elections. If the quorum has
 * started empty, elections could raise its epoch to the one that the brokers know, and the brokers would then exit.
 */
export const stopNodes = async (world: WriteWorld, { members }: NodesTarget, signal: AbortSignal): Promise<void> => {
  const { platform } = world.change
  const getLeader = (now: Survey) => getKraftView(now)?.leaderId ?? mapKnown(now.coordination, () => null)
  // kdr asks again after a missed answer. If no node names a leader even then, there is no order to keep.
  const first = await world.survey(QUORUM_ASPECTS, (now) =>
    isUnknownBecause(getLeader(now), 'no-quorum-leader') ? [] : [getLeader(now)],
  )
  const leaderId = valueOrSafeChoice(getLeader(first), null)
  const followers = members.filter((name) => {
    const node = findNodeByName(first, name)
    return leaderId === null || node === undefined || !isKnownAs(node.id, leaderId)
  })

  for (const set of findScaledSets(first, members)) await platform.workloads?.scale(set, 0, signal)
  // The first round stops the followers. The others stop whichever node still runs.
  for (const names of [followers, ...Array.from({ length: MAX_STOP_ROUNDS }, () => members)]) {
    const now = await world.survey(['members'])
    const stop = async (name: string) => {
      // `heldDown` is null for a node that has a Kubernetes operator and is not held yet.
      if (findNodeByName(now, name)?.operator?.heldDown === null) await holdNodeDown(world, name, signal)
      await platform
        .stop({ name, uid: observeNode(now, name)?.uid ?? null }, SHORT_GRACE_STOP_OPTIONS, signal)
        .catch(onCode(undefined, 'member-changed'))
    }
    await Promise.all(listNodesToStop(now, names).map(stop))
  }
}

export const formatHoldCommands = (
  { members, sets }: Pick<StopTarget, 'members' | 'sets'>,
  commands: PlatformCommands,
) =>
  sets.length > 0
    ? sets.map((name) => formatKubectl(commands, `scale statefulset ${shellQuote(name)} --replicas=0`))
    : members.map((name) => commands.stop(name, SHORT_GRACE_STOP_OPTIONS.grace))

export const checkNodesHeld = (now: Survey, { members }: NodesTarget): TaskProgress => {
  if (!now.members.known) return { state: 'unknown', detail: `the platform could not be read: ${now.members.why}` }
  const left = [...listNames(findScaledSets(now, members)), ...listNodesToStop(now, members)]
  return left.length === 0
    ? { state: 'done', detail: `${joinTruncated(members)} no longer runs` }
    : { state: 'not-started', detail: `${joinTruncated(left)} still runs` }
}

const projectStopped = (now: Survey, { members, brokers }: StopTarget): Survey => {
  const stopped = members.reduce((after, name) => withNodeStopped(after, name), brokers.reduce(projectBrokerDown, now))
  const view = getKraftView(stopped)
  return view === null ? stopped : { ...stopped, coordination: asProjected({ ...view, quorum: asProjected(false) }) }
}

const stopForRebuild = (compared: Decision<CopyComparison>): Task =>
  act<StopTarget>({
    id: 'stop-controllers',
    title: 'Stop the controllers',
    brief: true,
    why: 'No controller may write or vote while kdr replaces the metadata log.',
    effect: 'stop',
    aspects: QUORUM_ASPECTS,
    budget: { expected: seconds(20), deadline: minutes(10) },
    guards: [noToolManagesStatefulSetGuard(), claimRetentionGuard(), intactQuorumGuard()],
    resolve: async (world) => {
      const now = await world.survey()
      if (!hasFacts(now, 'members')) return explainUnread(now, 'members')
      if (isQuorumBack(now)) return QUORUM_IS_BACK
      const planned = compared.value().members
      const sets = listNames(findScaledSets(now, planned))
      // Scaling a StatefulSet to 0 also stops its other nodes.
      const alongside = listKraftNodes(now).filter((node) => sets.includes(getNodeStatefulSet(node)?.name ?? ''))
      const members = unique([...listNodesToStop(now, planned), ...listNames(alongside)]).sort()
      if (members.length === 0) return { nothing: 'no controller runs' }
      return { target: { members, sets, brokers: listBrokersOnNodes(now, members), backup: findBackupCommand(now) } }
    },
    preview: ({ members, sets, brokers, backup }, commands) => ({
      sentence: `stop ${joinTruncated(members)}`,
      changes: [
        brokers.length === 0
          ? 'the brokers keep running'
          : `partitions that ${nameBrokers(brokers, 'leads', 'lead')} are down until the quorum is back`,
        ...offerBackup(backup),
      ],
      commands: formatHoldCommands({ members, sets }, commands),
    }),
    warnings: (now, { members }) => warnOfPodRemoval(now, members),
    act: stopNodes,
    expect: projectStopped,
    done: checkNodesHeld,
  })

// Step 3: install the chosen metadata log on each controller.

interface InstallTarget extends NodesTarget {
  readonly source: string
  readonly changes: readonly string[]
  /** What the copy may lack. The list is empty if it has every committed record. */
  readonly risks: readonly string[]
  readonly backup: Message | null
}

/** Refuses while one of the nodes may run, because it would continue with its old log. */
const nodesStoppedGuard: Guard<NodesTarget> = defineGuard({
  name: MAJORITY_GUARD,
  needs: ['members'],
  check: (now, { members }) => {
    const left = listNotStopped(now, members)
    if (left.length === 0) return null
    const because = `${joinTruncated(left)} may still run, and would continue with its old metadata log`
    return left.every((name) => observeNode(now, name) === null)
      ? buildUnknownRefusal(MAJORITY_GUARD, because, left)
      : buildRefusal(
          MAJORITY_GUARD,
          because,
          left,
          advise`start a new run, which stops it: ${kdrNext('recover', 'quorum')}`,
        )
  },
})

const toInstallTarget = ({ chosen, plan }: PreparedRebuild, backup: Message | null): InstallTarget => ({
  members: listNames(plan.nodes).toSorted(),
  source: describeChosenCopy(chosen),
  changes: [
    `the quorum continues at epoch ${plan.seal.epoch}, so no old controller can lead it`,
    ...describeSeal(plan.seal),
    ...(plan.risks.length === 0 ? ['the copy has every change that the old quorum committed'] : []),
  ],
  risks: plan.risks,
  backup,
})

/**
 * Returns a placeholder for the preview of a dry run. A dry run starts no pod to read volume claims, so it cannot
 * choose a copy.
 */
const toUnreadTarget = (
  { members }: CopyComparison,
  backup: Message | null,
  keepsMajority: boolean,
): InstallTarget => ({
  members,
  source: 'the best copy of the metadata log',
  changes: [],
  risks: keepsMajority ? [] : ['the copy may lack the last changes that only the lost controllers had'],
  backup,
})

async function* streamBytes(content: Buffer): AsyncGenerator<Uint8Array> {
  yield content
}

/** Saves the chosen copy in the run's folder, and then writes it with its seal to each node of the plan. */
const installOnNodes = async (world: WriteWorld, { chosen, content, plan }: PreparedRebuild, signal: AbortSignal) => {
  const { files } = content
  for (const file of files)
    await world.saveFile(
      `metadata-log-${chosen.node.name.replaceAll('/', '-')}-${file.name}`,
      streamBytes(file.content),
    )

  const seal = { ...plan.seal, at: world.clock.now() }
  for (const [done, { name, ...identity }] of plan.nodes.entries()) {
    world.reportProgress({ detail: `writing to ${name}`, measure: { done, total: plan.nodes.length, unit: 'disks' } })
    await world.change.platform.installMetadataLog({ name, uid: null }, { files, seal, ...identity }, signal)
  }
}

const projectInstalled = (now: Survey, { members }: NodesTarget): Survey => {
  const intact = members.reduce(
    (after, name) =>
      withVolumesChanged(after, name, (volume) => ({
        ...volume,
        state: asProjected('intact'),
        metadata: true,
        clusterId: now.clusterId,
      })),
    now,
  )
  const view = getKraftView(intact)
  if (view === null) return intact

  // Remove the two signs that the quorum has lost the cluster's metadata.
  const { forgot: _, detached: __, ...rest } = view
  return {
    ...intact,
    coordination: asProjected(rest),
    // A quorum that has lost the cluster's metadata lists no partitions. Do not predict the same for the rebuilt
    // quorum.
    partitions:
      now.partitions.known && now.partitions.value.size === 0
        ? unknown('the quorum is not back yet', PROJECTED_SOURCE)
        : now.partitions,
  }
}

/**
 * Builds the task that installs the best copy. It reads the copies and plans again each time, because an earlier plan
 * could overwrite a log that has grown since.
 */
const installBestCopy = (reader: CopyReader, compared: Decision<CopyComparison>) => {
  let prepared: (PreparedRebuild & { readonly table: string }) | null = null
  const step = perform<InstallTarget & { readonly lostClaims: readonly string[] }, void>({
    id: 'install-metadata-log',
    title: 'Put the best copy of the metadata log on every controller',
    brief: true,
    why: 'Controllers without the log would elect each other and forget every topic (apache/kafka#12597).',
    effect: 'change',
    raiseEffect: ({ risks, lostClaims }) => {
      if (risks.length > 0) return 'lose-data'
      return lostClaims.length > 0 ? 'delete' : 'change'
    },
    losses: () => ({
      headline: 'The last changes to the metadata, such as new topics, ACLs and leaders, may be lost.',
      partitions: [],
      allPartitions: true,
      statement: [],
      challenge: 'rebuild',
    }),
    aspects: QUORUM_ASPECTS,
    budget: { expected: seconds(15), deadline: minutes(30) },
    guards: [noToolManagesStatefulSetGuard(), intactQuorumGuard(), nodesStoppedGuard],
    resolve: async (world) => {
      const now = await world.survey()
      if (!hasFacts(now, 'members')) return explainUnread(now, 'members')
      if (isQuorumBack(now)) return QUORUM_IS_BACK
      const { all, unmounted, result } = await reader.prepare(world, now)
      const backup = findBackupCommand(now)

      const resolveTo = (target: InstallTarget) => {
        // Volume claims whose volumes are gone must be replaced before the copy can be written.
        const lostClaims = target.members.flatMap((name) => planOperatedStart(now, name)?.lostClaims ?? [])
        return { target: { ...target, lostClaims } }
      }
      if (unmounted.length > 0 && isProjected(now))
        return resolveTo(toUnreadTarget(compared.value(), backup, reader.keepsMajority()))
      if (!('target' in result)) return result

      prepared = { ...result.target, table: formatCopyTable(all, result.target.chosen) }
      return resolveTo(toInstallTarget(prepared, backup))
    },
    preview: ({ members, source, changes, risks, backup, lostClaims }) => ({
      sentence: `put ${source} on ${joinTruncated(members)}`,
      changes: [
        ...lostClaims.map(describeClaimReplacement),
        `${lostClaims.length > 0 ? 'no file' : 'nothing'} is deleted: an old log moves to ${KEPT_FILES_DIR} on the same disk`,
        'the run keeps the copy as evidence. It has password hashes and secret settings: keep it safe',
        ...changes,
        ...risks,
        ...offerBackup(backup),
      ],
    }),
    act: async (world, _, signal) => {
      if (prepared === null) throw new Error('no copy of the metadata log was chosen')
      world.saveEvidence('metadata-logs.tsv', prepared.table)
      await installOnNodes(world, prepared, signal)
    },
    expect: projectInstalled,
    summary: (_, { members, source }) => `${source} is on ${joinTruncated(members)}`,
  })
  // `doubt` returns why the chosen copy may have cost records, or null. A resumed run that skips this task has no plan,
  // so it takes the answer from step 1, which has compared the copies.
  const doubt = () => (prepared === null ? (compared.valueOrNull()?.doubt ?? null) : prepared.plan.doubt)
  return { step, doubt }
}

// Step 4: start the controllers.

const checkControllersBack = (now: Survey, { members }: NodesTarget): TaskProgress => {
  const observed = members.map((name) => observeNode(now, name))
  if (observed.includes(null)) return { state: 'unknown', detail: 'not every controller could be read' }
  const down = compact(observed).filter(({ state, node }) => state === 'stopped' && !isAutoRestarting(node))
  if (down.length > 0)
    return { state: 'not-started', detail: `${joinTruncated(down.map(({ node }) => node.name))} does not run` }
  return isKnownTrue(getKraftView(now)?.quorum ?? asProjected(false))
    ? { state: 'done', detail: 'the controllers have elected a leader' }
    : (checkQuorumRoute(now) ?? { state: 'under-way', detail: 'no majority has a leader yet' })
}

const findUnseenController = (now: SurveyWith<'members'>) =>
  listKraftNodes(now).find((node) => isController(node) && !node.state.known)

const startRebuiltControllers = ({ disks }: QuorumTaskInputs): Task => {
  /** The brokers on the nodes that start. kdr must read their disks again after that. */
  let brokers: readonly number[] = []
  return act<NodesTarget & { readonly unpause: readonly string[] }>({
    id: 'start-controllers',
    title: 'Start the controllers and wait until they have a leader',
    brief: true,
    why: 'They all have the same log, so any of them may lead.',
    effect: 'restart',
    recheckOnResume: true,
    aspects: QUORUM_ASPECTS,
    budget: { expected: seconds(30), deadline: minutes(12) },
    guards: [noToolManagesStatefulSetGuard(), rebuiltDisksGuard()],
    raiseEffect: ({ unpause }) => (unpause.length > 0 ? 'change' : 'restart'),
    resolve: async (world) => {
      const now = await world.survey()
      if (!hasFacts(now, 'members')) return explainUnread(now, 'members')
      const unseen = findUnseenController(now)
      if (unseen !== undefined) return unknownNodeState(unseen.name)
      const stopped = listKraftNodes(now).filter((node) => isController(node) && isKnownAs(node.state, 'stopped'))
      const members = listNames(stopped).toSorted(compareNames)
      if (members.length === 0) return { nothing: 'every controller runs' }

      // A controller whose disk has other metadata than this cluster's must not start.
      const withoutCopy = isQuorumBack(now) ? [] : await listForgetfulControllers(world, now)
      if (withoutCopy.length > 0)
        return {
          blocked: `${joinTruncated(withoutCopy)} does not have the copy`,
          hint: advise`start a new run: ${kdrNext('recover', 'quorum')}`,
        }

      brokers = listBrokersOnNodes(now, members)
      // `unpause` has the sentence that the start ends the pause of the Kubernetes operator. One such sentence is
      // enough.
      const unpause = compact(members.map((name) => planOperatedStart(now, name)?.unpause)).slice(0, 1)
      return { target: { members, unpause } }
    },
    preview: ({ members, unpause }, commands) => ({
      sentence: `start ${joinTruncated(members)}`,
      changes: [...unpause, 'the controllers elect a leader, and running brokers follow it'],
      commands: unique(members.map((name, at) => commands.start(name, members.slice(0, at)))),
    }),
    warnings: (now, { members }) => warnOfPodReplacement(now, members),
    startsTogether: ({ members }) => members,
    awaits: awaitNodes(({ members }) => members),
    act: async (world, { members }, signal) => {
      disks.expire(brokers)
      // Ignore `member-changed`: the node's StatefulSet may already have started it together with another node.
      for (const name of members)
        await world.change.platform.start({ name, uid: null }, signal).catch(onCode(undefined, 'member-changed'))
    },
    expect: (now, { members }) => members.reduce(projectQuorumNodeUp, now),
    done: checkControllersBack,
  })
}

/**
 * Returns the tasks of the rebuild. The result's `doubt` says why the rebuild may have lost more records than kdr can
 * measure, or returns null.
 */
export const rebuildKraftQuorum = (inputs: QuorumTaskInputs) => {
  const reader = createCopyReader(() => inputs.failedQuorum.value().keepsMajority)
  const compared = compareMetadataCopies(reader)
  const { step: install, doubt } = installBestCopy(reader, compared)
  const parts = [
    compared.step,
    suggestBackup(),
    pauseOperatorToHold(
      (now) => (isQuorumBack(now) ? [] : listNodesToStop(now, compared.value().members)),
      inputs.disks,
    ),
    stopForRebuild(compared),
    mountMetadataCopies(reader),
    install,
    ensureOperatorCreatesPods('operator-again', inputs.disks),
    startRebuiltControllers(inputs),
  ]
  return { parts, doubt }
}
