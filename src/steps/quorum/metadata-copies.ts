// Reads the copies of the KRaft metadata log on all controllers and brokers, and plans the rebuild of the quorum from
// them (see rebuild-quorum.ts). kdr does this twice. The first time, the nodes still run, so that any obstacle shows
// before kdr stops them. The second time, the controllers are stopped and the copies no longer change.
import { compact } from '../../collections.ts'
import { type Decision, decide, type Task, type TaskResolution } from '../../engine/task.ts'
import { joinTruncated, joinTruncatedNames, listNames } from '../../judgement/findings.ts'
import { findBrokersClusterId, listScaledAwayVoters } from '../../judgement/quorum/identity.ts'
import {
  type ChosenCopy,
  checkCopyAgainstDisks,
  chooseMetadataCopy,
  formatCopyTable,
  hasForgottenCluster,
  isController,
  listReadCopies,
  type NodeCopy,
  type NodeMetadata,
  rankMetadataCopies,
} from '../../judgement/quorum/metadata-copies.ts'
import { findInstallObstacle, planQuorumRebuild, type QuorumRebuildPlan } from '../../judgement/quorum/rebuild-plan.ts'
import { advise, kdrNext } from '../../model/advice.ts'
import { explainUnread, hasFacts, type SurveyWith } from '../../model/facts.ts'
import { EMPTY_METADATA_LOG, type MetadataLogContent, type MetadataLogCopy } from '../../model/formats/metadata-log.ts'
import { isKnownAs, isKnownFalse, type Known, known, toKnown, valueOrSafeChoice } from '../../model/known.ts'
import type { ClusterNode } from '../../model/node.ts'
import { callWithin, mapConcurrently } from '../../ports/async.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected, projectPart } from '../../survey/projection.ts'
import { minutes, plural, seconds } from '../../units.ts'
import { canHoldDown, getNodeState } from '../nodes.ts'
import { buildDiskInspection, PARALLEL_METADATA_READS } from '../replicas/disk-inspection.ts'

const METADATA_COPY_TIMEOUT_MS = minutes(10)

/**
 * Returns the controllers and brokers, except former controllers of which only a volume claim is left after a
 * scale-down.
 */
export const listKraftNodes = (now: SurveyWith<'members'>): readonly ClusterNode[] => {
  const formerVoters = listScaledAwayVoters(now)
  return now.members.value.filter(
    (node) => (isController(node) || node.roles.includes('broker')) && !formerVoters.has(node.name),
  )
}

const hasNoDisk = ({ volumes }: ClusterNode): boolean =>
  volumes.length > 0 && volumes.every(({ state }) => isKnownAs(state, 'gone'))

/** Whether kdr must mount the node's volume claims in a pod of its own to read them. */
export const needsMount = (node: ClusterNode): boolean =>
  canHoldDown(node) && getNodeState(node) === 'stopped' && !hasNoDisk(node)

const readDiskOrUnknown = <T>(world: ReadWorld, { name }: ClusterNode, read: (signal: AbortSignal) => Promise<T>) =>
  toKnown(callWithin(world.clock, METADATA_COPY_TIMEOUT_MS, read), `the disk of ${name}`)

/** Returns a summary of each controller's metadata log that kdr can read now, without the log's content. */
export const readControllerCopies = async (
  world: ReadWorld,
  now: SurveyWith<'members'>,
): Promise<readonly NodeCopy[]> => {
  const controllers = isProjected(now) ? [] : listKraftNodes(now).filter(isController)
  const read = async (node: ClusterNode) => {
    const copy = await readDiskOrUnknown(world, node, (signal) => world.platform.metadataLog(node.name, null, signal))
    return copy.known && { node, copy: { ...copy.value, content: null } }
  }
  return compact(await mapConcurrently(controllers, PARALLEL_METADATA_READS, read))
}

/** Returns the controllers that are proven to have no metadata of this cluster, although their disks are not blank. */
export const listForgetfulControllers = async (
  world: ReadWorld,
  now: SurveyWith<'members'>,
): Promise<readonly string[]> =>
  (await readControllerCopies(world, now)).flatMap(({ node, copy }) =>
    hasForgottenCluster(now, copy) ? [node.name] : [],
  )

export interface PreparedRebuild {
  readonly chosen: ChosenCopy
  readonly content: MetadataLogContent
  readonly plan: QuorumRebuildPlan
}

/** All copies, and the plan from them. `unmounted` lists the nodes whose volume claims must be mounted first. */
type RebuildPreparation = {
  readonly all: readonly NodeMetadata[]
  readonly unmounted: readonly string[]
  readonly result: TaskResolution<PreparedRebuild>
}

/**
 * Creates a reader that remembers what this process has read, and reads again only the files that have changed.
 * `keepsMajority` tells whether the run has found the logs of a majority before it changed anything.
 */
export const createCopyReader = (keepsMajority: () => boolean) => {
  /** The last reading of each node's copy without its content, by which the platform recognises unchanged files. */
  const summaries = new Map<string, MetadataLogCopy>()
  /** The copies from mounted volume claims. Their content is kept, because reading them again needs another pod. */
  const mounted = new Map<string, Known<MetadataLogCopy>>()
  /** The copy that was last read with its content. */
  let loaded: { readonly name: string; readonly copy: MetadataLogCopy } | null = null

  const readCopy = async (world: ReadWorld, node: ClusterNode): Promise<Known<MetadataLogCopy>> => {
    const { name } = node
    if (hasNoDisk(node)) return known(EMPTY_METADATA_LOG, `the disk of ${name}`)
    const copy =
      (needsMount(node) ? mounted.get(name) : undefined) ??
      (await readDiskOrUnknown(world, node, (signal) =>
        world.platform.metadataLog(name, summaries.get(name) ?? null, signal),
      ))
    if (!copy.known) return copy

    const summary = { ...copy.value, content: null }
    summaries.set(name, summary)
    return { ...copy, value: summary }
  }

  const readAll = (world: ReadWorld, now: SurveyWith<'members'>): Promise<readonly NodeMetadata[]> => {
    const nodes = listKraftNodes(now)
    let done = 0
    return mapConcurrently(nodes, PARALLEL_METADATA_READS, async (node) => {
      world.reportProgress({ detail: `reading ${node.name}`, measure: { done, total: nodes.length, unit: 'disks' } })
      const copy = await readCopy(world, node)
      const replicas =
        node.roles.includes('broker') && !hasNoDisk(node)
          ? await readDiskOrUnknown(world, node, (signal) => world.platform.replicas(node.name, signal))
          : known([], copy.by)
      done += 1
      return { node, copy, replicas }
    })
  }

  /** Reads the chosen copy with its content. */
  const load = async (world: ReadWorld, { node, copy }: ChosenCopy): Promise<Known<MetadataLogCopy>> => {
    if (loaded?.name === node.name && loaded.copy.fingerprint === copy.fingerprint) return known(loaded.copy, 'memory')
    const full =
      (needsMount(node) ? mounted.get(node.name) : undefined) ??
      (await readDiskOrUnknown(world, node, (signal) => world.platform.metadataLog(node.name, null, signal)))
    loaded = full.known ? { name: node.name, copy: full.value } : null
    return full
  }

  /** Chooses the best copy, checks it against the brokers' disks, and plans the rebuild from it. */
  const plan = async (world: ReadWorld, now: SurveyWith<'members'>, all: readonly NodeMetadata[]) => {
    const choice = chooseMetadataCopy(now, all)
    if (!('target' in choice)) return choice
    const full = await load(world, choice.target)
    const { content = null, damage = null } = valueOrSafeChoice(full, null) ?? {}
    if (!full.known || content === null || damage !== null)
      return {
        unknown: `kdr could not read the copy of ${choice.target.node.name} again: ${full.known ? damage : full.why}`,
      }

    const chosen = { ...choice.target, copy: full.value }
    const planned =
      checkCopyAgainstDisks(now, all, chosen, content) ?? planQuorumRebuild(now, all, chosen, content, keepsMajority())
    return 'target' in planned ? { target: { chosen, content, plan: planned.target } } : planned
  }

  return {
    mounted,
    keepsMajority,
    prepare: async (world: ReadWorld, now: SurveyWith<'members'>): Promise<RebuildPreparation> => {
      const all = await readAll(world, now)
      const unmounted = all.flatMap(({ node, copy }) =>
        !copy.known && needsMount(node) && !mounted.has(node.name) ? [node.name] : [],
      )
      return { all, unmounted, result: await plan(world, now, all) }
    },
  }
}

export type CopyReader = ReturnType<typeof createCopyReader>

export const describeChosenCopy = ({ node, copy }: ChosenCopy): string =>
  `the metadata log of ${node.name} (epoch ${copy.epoch}, offset ${copy.end})`

export interface CopyComparison {
  /** The nodes that get the chosen copy: the controllers, and the brokers that cannot keep their own copy. */
  readonly members: readonly string[]
  readonly summary: string
  /** Why the rebuild may lose more records than kdr can measure afterwards, or null if there is no such reason. */
  readonly doubt: string | null
}

/** Returns a refusal if kdr cannot be sure to stop every controller and keep it stopped. Otherwise returns null. */
const findUnstoppableController = (controllers: readonly ClusterNode[]): TaskResolution<never> | null => {
  const unreachable = controllers.filter((node) => getNodeState(node) === null)
  if (unreachable.length > 0)
    return {
      blocked: `kdr cannot reach ${joinTruncatedNames(unreachable)}, which could come back as a second quorum`,
      hint: 'bring its machine back. If that is lost, set up a new one with an empty disk; then run this again',
    }

  const unstoppable = controllers.filter((node) => node.restartPolicy === 'always' && !canHoldDown(node))
  return unstoppable.length === 0
    ? null
    : {
        blocked: `the platform starts ${joinTruncatedNames(unstoppable)} again after every stop, so kdr cannot replace its log`,
        hint: 'pause its operator, and run the controllers in a StatefulSet with the same volume claims; then run this again',
      }
}

const findMissingPermission = async (world: ReadWorld): Promise<TaskResolution<never> | null> => {
  const all = await callWithin(world.clock, minutes(1), (signal) => world.platform.permissions('restore', signal))
  // Check only the permissions within the Kubernetes namespace. A rebuild needs no others.
  const denied = all.filter(({ allowed, namespace }) => namespace !== null && isKnownFalse(allowed))
  return denied.length === 0
    ? null
    : {
        blocked: `a rebuild of the quorum needs to ${joinTruncated(denied.map(({ verb, resource }) => `${verb} ${resource}`))}`,
        hint: advise`${kdrNext('doctor')} prints the Role that is missing`,
      }
}

/** Builds the task that compares the copies while the nodes still run, and finds the nodes that must stop. */
export const compareMetadataCopies = (reader: CopyReader): Decision<CopyComparison> =>
  decide<CopyComparison>({
    id: 'compare-metadata-logs',
    title: 'Compare the copies of the metadata log',
    why: 'Every controller and every broker has a copy. kdr takes the one with the highest epoch and offset.',
    budget: { expected: seconds(10), deadline: minutes(30) },
    resolve: async (world) => {
      const now = await world.survey()
      if (!hasFacts(now, 'members')) return explainUnread(now, 'members')
      const controllers = listKraftNodes(now).filter(isController)
      const obstacle = findUnstoppableController(controllers) ?? (await findMissingPermission(world))
      if (obstacle !== null) return obstacle

      const { all, unmounted, result } = await reader.prepare(world, now)
      const prepared = 'target' in result ? result.target : null
      const table = world.saveEvidence('metadata-logs-before.tsv', formatCopyTable(all, prepared?.chosen ?? null))
      if (prepared !== null) {
        const { chosen, plan } = prepared
        // `own` has the undamaged copies of this cluster's history.
        const summary = `${plural(chosen.own.length, 'usable copy', 'usable copies')} (${table}); the best is ${describeChosenCopy(chosen)}`
        return { target: { members: listNames(plan.nodes).toSorted(), summary, doubt: plan.doubt } }
      }
      // No copy could be chosen. That refusal is final, unless there are volume claims left to read.
      if (unmounted.length === 0) return result as TaskResolution<never>

      const [unwritable] = compact(
        listReadCopies(all).map((each) => isController(each.node) && findInstallObstacle(now, each)),
      )
      const summary = `kdr chooses a copy when it has mounted the volume claims of ${joinTruncated(unmounted)}`
      // The run reports this doubt only if it has not planned the rebuild itself later, that is, after a resume.
      const doubt = 'kdr has compared the copies of the metadata log before this run was resumed'

      // kdr can mount the remaining claims only after it has stopped the nodes. So list every broker whose own copy has
      // diverged, because the best copy may have to replace it.
      const clusterId = findBrokersClusterId(now)
      const diverged = clusterId === null ? [] : rankMetadataCopies(all, clusterId).diverged
      return unwritable ?? { target: { members: listNames([...controllers, ...diverged]), summary, doubt } }
    },
    summary: ({ summary }) => summary,
  })

/**
 * Builds the task that reads the metadata logs on the volume claims of stopped pods. The logs are not journalled, so a
 * resumed run repeats this task.
 */
export const mountMetadataCopies = ({ mounted }: CopyReader): Task =>
  buildDiskInspection({
    id: 'look-at-metadata-logs',
    title: 'Read the metadata log on volume claims that no pod uses',
    why: 'A stopped controller or broker may have the newest copy.',
    select: (now) => listKraftNodes(now).filter(needsMount),
    // Whether an unread disk matters is decided when kdr chooses the best copy.
    metadataLog: { isNeeded: () => true, onRead: (name, copy) => mounted.set(name, copy) },
    expect: (now) => projectPart(now, 'coordination', (view) => view),
  })
