// The checks of `kdr readiness` for the platform. They look at where nodes and replicas are placed, and at settings
// that turn a small failure into a large one: nodes killed while they stop or start, disks deleted with their claims,
// and maintenance that stops several brokers.
//
// `precautions` are those settings of each node, as the platform reports them. Their `remedies` are the platform's own
// advice and commands for each setting. `apart` says whether the platform keeps nodes of one kind on different
// machines.

import { compact, unique } from '../../collections.ts'
import { advise, kdrNext } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { shellQuote } from '../../model/escaping.ts'
import { toEvidence } from '../../model/evidence.ts'
import { explainUnread, hasFacts, listNodesWithRole } from '../../model/facts.ts'
import { isKnownAs, type Known, known, mapKnown } from '../../model/known.ts'
import { formatProtectCommand, hasUnreadVolume, listUnprotectedMachines } from '../../model/local-volumes.ts'
import { formatKubectlAt } from '../../model/location.ts'
import type { ClusterNode, NodePrecautions, NodeRole, NodeVolume } from '../../model/node.ts'
import { countMajority } from '../../model/quorum.ts'
import type { Survey } from '../../model/survey.ts'
import { describeReleasedBackups, formatRetainArguments } from '../../model/volume-deletion.ts'
import { GRACEFUL_STOP_MS } from '../../ports/platform.ts'
import { formatBytes, formatDuration, minutes, plural } from '../../units.ts'
import {
  type CheckOutcome,
  type CheckSeverity,
  failCheck,
  joinTruncated,
  joinTruncatedNames,
  listNames,
} from '../findings.ts'
import { DATA_NODE_ROLES, listDataNodes } from '../loss/complete-loss.ts'
import { isWaitingFor, listDistinctTopics } from '../survey-views.ts'
import { passReadiness, type ReadinessCheck, type ReadinessFacts, unknownReadiness } from './check.ts'
import { MAX_ITEMS_PER_COMMAND } from './cluster.ts'

/** Nodes that store data and are not scaled down. */
const listActiveDataNodes = (survey: Survey): Known<readonly ClusterNode[]> =>
  !hasFacts(survey, 'members')
    ? survey.members
    : mapKnown(survey.members, () => listDataNodes(survey).filter((node) => !isWaitingFor(node, 'ScaledDown')))

const NO_NODE_ANSWER = unknownReadiness('kdr found no node')

const listPrecautions = ({ precautions }: ReadinessFacts): readonly NodePrecautions[] =>
  precautions?.known === true ? precautions.value : []

type RemedySubject = keyof NodePrecautions['remedies']

/**
 * Returns a failed check for these nodes. The advice is the platform's own remedy for the first of them, or else
 * `fallback`. The commands cover all of them.
 */
const failWithRemedy = (
  facts: ReadinessFacts,
  subject: RemedySubject,
  names: readonly string[],
  evidence: string,
  fallback: string,
  severity?: CheckSeverity,
) => {
  const found = listPrecautions(facts).flatMap(({ member, remedies }) =>
    names.includes(member) ? (remedies[subject] ?? []) : [],
  )
  const commands = found.flatMap((remedy) => remedy.commands)
  return failCheck(evidence, found[0]?.advice ?? fallback, commands, severity)
}

/** Groups the nodes of one role by machine, and returns the groups that have more than one node. */
const groupBySharedMachine = (nodes: readonly ClusterNode[], role: NodeRole): readonly (readonly ClusterNode[])[] => {
  const placed = nodes.filter(({ roles, machine }) => roles.includes(role) && machine.known && machine.value !== null)
  return [...Map.groupBy(placed, ({ machine }) => machine.known && machine.value).values()].filter(
    (onMachine) => onMachine.length > 1,
  )
}

const checkMachines = (facts: ReadinessFacts): CheckOutcome | null => {
  const { survey } = facts
  if (survey.target.platform === 'process' || survey.target.platform === 'simulated') return null
  const nodes = listActiveDataNodes(survey)
  if (!nodes.known) return unknownReadiness(nodes.why)

  const [sharingMachine] = DATA_NODE_ROLES.flatMap((role) => groupBySharedMachine(nodes.value, role))
  if (survey.target.platform === 'docker') {
    const fix = 'keep backups on another machine; for real protection, run each broker on a machine of its own'
    return sharingMachine === undefined
      ? null
      : failCheck(
          `${joinTruncatedNames(sharingMachine)} run on the same machine: its loss takes every replica`,
          fix,
          [],
          'medium',
        )
  }
  if (sharingMachine !== undefined) {
    const machine = sharingMachine[0]?.machine.known ? sharingMachine[0].machine.value : ''
    const evidence = `${joinTruncatedNames(sharingMachine)} run on the same machine, ${machine}: it takes them down together`
    return failWithRemedy(facts, 'apart', listNames(sharingMachine), evidence, 'move one of them to another machine')
  }

  const withoutAffinity = listPrecautions(facts).flatMap(({ apart, member }) =>
    apart === undefined || apart === 'always' ? [] : [member],
  )
  if (withoutAffinity.length > 0) {
    const evidence =
      `nothing keeps ${joinTruncated(withoutAffinity)} on different machines: ` +
      'after a failure, Kubernetes may put them on one'
    return failWithRemedy(facts, 'apart', withoutAffinity, evidence, 'require anti-affinity by machine', 'medium')
  }

  const unreadable = nodes.value.find(({ machine }) => !machine.known)
  if (unreadable?.machine.known === false)
    return unknownReadiness(`the machine of ${unreadable.name}: ${unreadable.machine.why}`)

  const placed = nodes.value.filter(({ machine }) => machine.known && machine.value !== null)
  const unscheduled = nodes.value.filter((node) => !placed.includes(node)).map(({ name }) => name)
  if (unscheduled.length > 0)
    return unknownReadiness(
      `${joinTruncated(unscheduled)} is on no machine now`,
      advise`${kdrNext('diagnose')} says why`,
    )
  return passReadiness(
    toEvidence(placed.length, 'node'),
    'each broker, controller and ZooKeeper server has a machine of its own',
    NO_NODE_ANSWER,
  )
}

const checkRacks = (facts: ReadinessFacts): CheckOutcome | null => {
  const { brokers, partitions } = facts.survey
  if (!brokers.known) return unknownReadiness(brokers.why)
  const rackByBroker = new Map(brokers.value.map(({ id, rack }) => [id, rack]))
  const zones = new Set(
    listPrecautions(facts).flatMap(({ zone }) => (zone?.known === true && zone.value !== null ? [zone.value] : [])),
  )
  const racks = new Set(compact([...rackByBroker.values()]))
  const withoutRack = brokers.value.filter(({ rack }) => rack === null).map(({ id }) => id)
  if (withoutRack.length > 0 && (zones.size > 1 || racks.size > 0))
    return failCheck(
      `the machines are in ${plural(Math.max(zones.size, racks.size), 'zone')}, but Kafka does not know that of ` +
        `${nameBrokers(withoutRack)}: all replicas of a partition may be in one zone`,
      'set broker.rack of each broker to the zone of its machine, restart the brokers one by one, ' +
        'then reassign the partitions',
    )
  if (racks.size === 0 && zones.size === 0) return null

  const [onlyZone] = [...racks, ...zones]
  if (racks.size < 2)
    return failCheck(
      `every broker is in ${onlyZone}: its outage stops the cluster`,
      'spread the brokers over three zones',
      [],
      'low',
    )
  if (!partitions.known) return unknownReadiness(partitions.why)

  const replicated = Array.from(partitions.value.rows()).filter(({ replicas }) => replicas.length > 1)
  const inOneRack = replicated.filter(({ replicas }) => new Set(replicas.map((id) => rackByBroker.get(id))).size < 2)
  const good = `${plural(replicated.length, 'partition')} with several replicas: each is in two racks or more`
  if (inOneRack.length === 0) return passReadiness(toEvidence(replicated.length, 'partition'), good)

  const topics = listDistinctTopics(inOneRack)
  const args = [
    '--generate',
    '--broker-list',
    [...rackByBroker.keys()].join(','),
    '--topics-to-move-json-file',
    '/dev/stdin',
  ]
  const input = { version: 1 as const, topics: topics.slice(0, MAX_ITEMS_PER_COMMAND).map((topic) => ({ topic })) }
  const evidence = `${plural(inOneRack.length, 'partition')} of ${joinTruncated(topics)} with all replicas in one rack`
  const fix = 'let Kafka propose a new assignment, which respects racks, and execute it'
  return failCheck(evidence, fix, [facts.commands.kafka('kafka-reassign-partitions', args, input)], 'medium')
}

/** Counts the voters of ZooKeeper or KRaft, as the quorum reports them or else by their configuration. */
const countVoters = ({ coordination }: Survey): Known<number> => {
  if (!coordination.known) return coordination
  const view = coordination.value
  if (view.kind === 'zookeeper')
    return view.votes?.known === true ? view.votes : known(view.servers.length, coordination.by)
  if (view.voters.known) return known(view.voters.value.length, view.voters.by)
  return view.expectedVoters.known
    ? known(view.expectedVoters.value.length, view.expectedVoters.by)
    : view.expectedVoters
}

const checkQuorumSize = ({ survey }: ReadinessFacts): CheckOutcome | null => {
  const votes = countVoters(survey)
  if (!votes.known) return unknownReadiness(votes.why)
  const name =
    survey.coordination.known && survey.coordination.value.kind === 'zookeeper' ? 'ZooKeeper server' : 'controller'
  if (votes.value < 3)
    return failCheck(`${plural(votes.value, name)}: if one fails, the cluster stops`, `run three ${name}s`)
  if (votes.value % 2 === 0)
    return failCheck(
      `${votes.value} ${name}s survive no more failures than ${votes.value - 1}`,
      `run ${votes.value - 1} or ${votes.value + 1}`,
      [],
      'low',
    )
  return passReadiness(
    toEvidence(votes.value, name),
    `${votes.value} ${name}s: ${votes.value - countMajority(votes.value)} may fail`,
  )
}

/** Log recovery after a crash takes minutes on large disks: Kafka reads every segment since the last checkpoint. */
const LOG_RECOVERY_MS = minutes(10)
/**
 * The largest share of a memory limit that the heap may take. Java needs more than its heap, and so does the page
 * cache.
 */
const MAX_HEAP_SHARE = 0.75

interface NodeSettingRule<T> {
  readonly subject: RemedySubject
  readonly brokersOnly?: true
  /** Reads the setting. Returns undefined if the node has no such setting. */
  readonly read: (node: NodePrecautions) => Known<T> | undefined
  readonly findProblem: (
    value: T,
    node: NodePrecautions,
  ) => { readonly evidence: string; readonly severity?: CheckSeverity } | null
  /** The text to show if no node has a problem. */
  readonly good: string
}

/** Builds a check that reads one setting of every node, and fails with the first problem that it finds. */
const buildNodeSettingCheck =
  <T>({ subject, brokersOnly, read, findProblem, good }: NodeSettingRule<T>): ReadinessCheck['evaluate'] =>
  (facts) => {
    const { precautions, survey } = facts
    if (precautions === null) return null
    if (!precautions.known) return unknownReadiness(precautions.why)
    if (!hasFacts(survey, 'members')) return unknownReadiness(explainUnread(survey, 'members').unknown)

    const brokers = listNames(listNodesWithRole(survey, 'broker'))
    const nodes = precautions.value.filter(({ member }) => brokersOnly !== true || brokers.includes(member))
    const examined = nodes.flatMap((node) => compact([read(node)]).map((setting) => ({ node, setting })))
    const problems = examined.flatMap(({ node, setting }) => {
      const found = setting.known ? findProblem(setting.value, node) : null
      return found === null ? [] : [{ ...found, name: node.member }]
    })
    const [first] = problems
    if (first !== undefined) {
      const withSameProblem = problems.filter(({ evidence }) => evidence === first.evidence)
      const others =
        problems.length > withSameProblem.length
          ? `; ${joinTruncatedNames(problems.filter((each) => !withSameProblem.includes(each)))} are no better`
          : ''
      const evidence = `${joinTruncatedNames(withSameProblem)}: ${first.evidence}${others}`
      return failWithRemedy(
        facts,
        subject,
        listNames(problems),
        evidence,
        'change it where the nodes are declared',
        first.severity,
      )
    }

    const unreadable = examined.find(({ setting }) => !setting.known)
    if (unreadable?.setting.known === false)
      return unknownReadiness(`${unreadable.node.member}: ${unreadable.setting.why}`, 'look at it by hand', 'low')
    return passReadiness(toEvidence(examined.length, 'node'), good)
  }

const checkGracePeriod = buildNodeSettingCheck({
  subject: 'grace',
  brokersOnly: true,
  read: ({ grace }) => grace,
  findProblem: (gracePeriod) => {
    if (gracePeriod === null || gracePeriod >= GRACEFUL_STOP_MS) return null
    const needed = formatDuration(GRACEFUL_STOP_MS)
    const risk = `A controlled shutdown may take ${needed}; a killed broker checks its whole log`
    return { evidence: `killed ${formatDuration(gracePeriod)} after the order to stop. ${risk}` }
  },
  good: `brokers have ${formatDuration(GRACEFUL_STOP_MS)} or more to stop`,
})

const checkLivenessProbes = buildNodeSettingCheck({
  subject: 'start',
  brokersOnly: true,
  read: ({ start }) => start,
  findProblem: (timeout) => {
    if (timeout === null || timeout >= LOG_RECOVERY_MS) return null
    const problem = `a liveness probe kills a broker that does not serve ${formatDuration(timeout)} after its start`
    const risk = 'While it recovers its log after a crash, it is killed again and again'
    return { evidence: `${problem}. ${risk}` }
  },
  good: 'no liveness probe kills a broker that recovers its log',
})

const checkEvictionReadiness = buildNodeSettingCheck({
  subject: 'evictions',
  read: ({ evictions }) => evictions,
  findProblem: (budget) => {
    if (budget === null) return { evidence: 'no PodDisruptionBudget: kubectl drain may stop all of them at once' }
    if (budget.atOnce > 1) return { evidence: `${budget.by} lets maintenance stop ${budget.atOnce} of them at once` }
    if (budget.atOnce !== 0) return null
    const evidence = `${budget.by} allows no eviction: kubectl drain never ends, and people force it`
    return { evidence, severity: 'medium' }
  },
  good: 'maintenance stops one node at a time',
})

const checkMemoryLimits = buildNodeSettingCheck({
  subject: 'memory',
  read: ({ memory, heap }) => (memory.known ? heap : memory),
  findProblem: (heap, { memory: limit }) => {
    if (heap === null || !limit.known || limit.value === null || heap <= MAX_HEAP_SHARE * limit.value) return null
    const sizes = `a heap of ${formatBytes(heap)} in a limit of ${formatBytes(limit.value)}`
    return { evidence: `${sizes}: under load, the kernel kills the node` }
  },
  good: 'each heap leaves room in its memory limit',
})

/** Finds nodes that nothing starts again after a crash or a reboot. This applies only to Docker and to plain hosts. */
const checkRestartPolicy = (facts: ReadinessFacts): CheckOutcome | null => {
  const { platform } = facts.survey.target
  const nodes = listActiveDataNodes(facts.survey)
  if (platform !== 'docker' && platform !== 'hosts') return null
  if (!nodes.known) return unknownReadiness(nodes.why)

  const notAlwaysStarted = new Set(
    listPrecautions(facts).flatMap(({ member: node, boots = true, restartsAfterError = true }) =>
      boots && restartsAfterError ? [] : [node],
    ),
  )
  const names = nodes.value
    .filter(({ name, restartPolicy }) => restartPolicy === 'never' || notAlwaysStarted.has(name))
    .map(({ name }) => name)
  if (names.length === 0 && facts.precautions?.known === false) return unknownReadiness(facts.precautions.why)
  if (names.length === 0)
    return passReadiness(toEvidence(nodes.value.length, 'node'), 'the platform starts each node again', NO_NODE_ANSWER)
  return failWithRemedy(
    facts,
    'restart',
    names,
    `after a crash or a reboot, ${joinTruncated(names)} stay down`,
    'let the platform restart them',
  )
}

const listNodesWithVolume = (
  nodes: readonly ClusterNode[],
  matches: (volume: NodeVolume) => boolean,
): readonly string[] => nodes.filter(({ volumes }) => volumes.some(matches)).map(({ name }) => name)

/**
 * Whether the node's data is on a volume that ends with its container. Images and operators also mount folders for
 * temporary files, so such a volume counts only if it has Kafka's data, or if the node has no other. `backing` is null
 * if kdr knows of no storage behind the volume that outlasts the node.
 */
const hasEphemeralData = ({ volumes: all }: ClusterNode): boolean =>
  all.some(({ backing, state }) => backing === null && isKnownAs(state, 'intact')) ||
  (all.length > 0 && all.every(({ backing }) => backing === null))

/**
 * Checks that the volumes of the nodes and of the backups outlast their claims. `kdr doctor` shows this too. Returns null
 * if kdr sees no claim.
 */
export const checkReclaimPolicy = ({
  survey,
  backupVolumes,
}: Pick<ReadinessFacts, 'survey' | 'backupVolumes'>): CheckOutcome | null => {
  const nodes = listActiveDataNodes(survey)
  if (survey.target.platform !== 'kubernetes' || !nodes.known) return null

  const released = backupVolumes?.known ? backupVolumes.value.find(({ giveBack }) => giveBack) : undefined
  if (released?.giveBack !== undefined)
    return failCheck(describeReleasedBackups(released), released.giveBack.text, [released.giveBack.command], 'medium')

  const ofBackups = backupVolumes?.known ? backupVolumes.value.filter(({ reclaim }) => reclaim === 'Delete') : []
  const reclaimed = listNodesWithVolume(nodes.value, ({ backing }) => backing?.reclaim === 'Delete')
  if (reclaimed.length + ofBackups.length > 0) {
    const owners = compact([
      reclaimed.length > 0 && joinTruncated(reclaimed),
      ofBackups.length > 0 && `the backups (${ofBackups.map(({ claim }) => claim).join(', ')})`,
    ])
    const evidence =
      `the volumes of ${owners.join(' and of ')} have the reclaim policy Delete: ` +
      'if a claim or the namespace is deleted, so is the data'
    const volumes = [
      ...nodes.value.flatMap((node) => node.volumes).map(({ backing }) => backing),
      ...ofBackups,
    ].flatMap((each) => (each?.reclaim === 'Delete' && each.volume !== null ? shellQuote(each.volume) : []))
    const fix = 'set the reclaim policy of these volumes to Retain, and that of their StorageClass for new ones'
    return failCheck(evidence, fix, [formatKubectlAt(survey.target, formatRetainArguments(unique(volumes)))], 'medium')
  }

  const unreadable = listNodesWithVolume(nodes.value, ({ backing }) => backing?.reclaim === null)
  const grant = 'let kdr list persistentvolumes: deploy/rbac-read-only.yaml'
  if (unreadable.length > 0)
    return unknownReadiness(`the reclaim policy of the volumes of ${joinTruncated(unreadable)}`, grant, 'medium')

  const kept = listNodesWithVolume(nodes.value, ({ backing }) => backing?.reclaim === 'Retain')
  if (kept.length > 0 && backupVolumes?.known === false)
    return unknownReadiness(`whether a volume with backups would be deleted: ${backupVolumes.why}`, null, 'medium')
  return passReadiness(toEvidence(kept.length, 'node'), 'the volumes outlast their claims and the namespace')
}

const checkDataVolumes = (facts: ReadinessFacts): CheckOutcome | null => {
  const { platform } = facts.survey.target
  if (platform !== 'docker' && platform !== 'kubernetes') return null
  const members = listActiveDataNodes(facts.survey)
  if (!members.known) return unknownReadiness(members.why)

  const ephemeral = members.value.filter(hasEphemeralData).map(({ name }) => name)
  const [runtime, storage] = platform === 'docker' ? ['container', 'a named volume'] : ['pod', 'a volume claim']
  if (ephemeral.length > 0)
    return failCheck(
      `the data of ${joinTruncated(ephemeral)} ends with its ${runtime}`,
      `keep it on ${storage}`,
      [],
      'critical',
    )

  const withoutVolumes = members.value.filter(({ volumes: own }) => own.length === 0).map(({ name }) => name)
  const examined = toEvidence(members.value.length, 'node')
  const passUnlessUnseen = (text: string): CheckOutcome | null =>
    withoutVolumes.length > 0
      ? unknownReadiness(`kdr cannot see where ${joinTruncated(withoutVolumes)} stores its data`)
      : passReadiness(examined, text, NO_NODE_ANSWER)

  if (platform === 'docker') return passUnlessUnseen('data is on volumes or folders that outlive the containers')
  const deletedOnScaleDown = members.value
    .filter(({ workload }) => workload.known && workload.value?.deletesClaims.whenScaled === true)
    .map(({ name }) => name)
  const deletedWithStatefulSet = members.value
    .filter(({ workload }) => workload.known && workload.value?.deletesClaims.whenDeleted === true)
    .map(({ name }) => name)
  if (deletedOnScaleDown.length + deletedWithStatefulSet.length > 0) {
    const [when, names] =
      deletedOnScaleDown.length > 0 ? ['scaled down', deletedOnScaleDown] : ['deleted', deletedWithStatefulSet]
    const evidence = `when their StatefulSet is ${when}, Kubernetes deletes the data of ${joinTruncated(names)}`
    return failWithRemedy(facts, 'claims', names, evidence, 'keep the volume claims')
  }

  const reclaim = checkReclaimPolicy(facts)
  if (reclaim !== null && reclaim.result !== 'PASS') return reclaim

  const [unreadWorkload] = members.value.flatMap(({ workload, owner }) =>
    workload.known || (owner.known && owner.value !== null) ? [] : [workload],
  )
  if (unreadWorkload !== undefined)
    return unknownReadiness(`whether a StatefulSet deletes its volume claims: ${unreadWorkload.why}`, null, 'medium')
  return passUnlessUnseen('data outlasts pods, claims and StatefulSets')
}

const checkLocalVolumes = ({ survey }: ReadinessFacts): CheckOutcome | null => {
  if (survey.target.platform !== 'kubernetes') return null
  const nodes = listActiveDataNodes(survey)
  if (!nodes.known) return unknownReadiness(nodes.why)

  const machines = listUnprotectedMachines(nodes.value)
  if (machines.length > 0)
    return failCheck(
      `the local volumes on ${joinTruncated(machines)} end with these machines: ` +
        'a node autoscaler may delete them while a recovery has removed their pods',
      'annotate the Kubernetes nodes, and new ones in their node pool; an annotation on a pod ends with the pod. ' +
        'With Karpenter, also set expireAfter: Never',
      [formatProtectCommand(survey, machines)],
    )
  // The check of the data volumes names the permission that kdr lacks.
  if (nodes.value.some(hasUnreadVolume)) return null
  const local = nodes.value.filter(({ localDisks }) => localDisks !== undefined)
  return passReadiness(toEvidence(local.length, 'node'), 'node autoscalers spare the machines with local volumes')
}

/** The first broker always starts alone, so a smaller StatefulSet gains nothing from the policy Parallel. */
const MIN_PODS_FOR_GROUPS = 3

const checkPodManagement = ({ survey }: ReadinessFacts): CheckOutcome | null => {
  if (survey.target.platform !== 'kubernetes') return null
  if (!hasFacts(survey, 'members')) return unknownReadiness(explainUnread(survey, 'members').unknown)
  const workloads = listNodesWithRole(survey, 'broker').map(({ workload }) => workload)
  const unread = workloads.find((each) => !each.known)
  if (unread?.known === false) return unknownReadiness(unread.why)

  const sets = workloads.flatMap((each) =>
    each.known && each.value?.kind === 'StatefulSet' && each.value.replicas >= MIN_PODS_FOR_GROUPS ? [each.value] : [],
  )
  if (sets.length === 0) return null
  const ordered = unique(listNames(sets.filter((set) => set.ordered)))
  if (ordered.length === 0) return passReadiness(toEvidence(sets.length, 'broker'), 'the brokers can start together')
  return failCheck(
    `StatefulSet ${joinTruncated(ordered)} is OrderedReady: after an outage, each broker waits for the one before it`,
    'set podManagementPolicy: Parallel in its manifest, delete the StatefulSet with --cascade=orphan, and apply the manifest',
  )
}

export const PLATFORM_READINESS_CHECKS: readonly ReadinessCheck[] = [
  { id: 'quorum-size', title: 'Quorum', severity: 'high', evaluate: checkQuorumSize },
  { id: 'machines', title: 'Machines', severity: 'high', evaluate: checkMachines },
  { id: 'racks', title: 'Racks and zones', severity: 'high', evaluate: checkRacks },
  { id: 'data-volumes', title: 'Data volumes', severity: 'high', evaluate: checkDataVolumes },
  { id: 'local-volumes', title: 'Local volumes', severity: 'medium', evaluate: checkLocalVolumes },
  { id: 'disruption-budget', title: 'Maintenance', severity: 'high', evaluate: checkEvictionReadiness },
  { id: 'liveness-probe', title: 'Liveness probes', severity: 'high', evaluate: checkLivenessProbes },
  { id: 'grace-period', title: 'Time to stop', severity: 'high', evaluate: checkGracePeriod },
  { id: 'restarts', title: 'Restarts', severity: 'medium', evaluate: checkRestartPolicy },
  { id: 'pod-management', title: 'Start order of pods', severity: 'low', evaluate: checkPodManagement },
  { id: 'memory', title: 'Memory', severity: 'high', evaluate: checkMemoryLimits },
]
