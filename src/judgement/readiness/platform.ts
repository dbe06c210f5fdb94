// Readiness of the platform: where nodes and replicas are placed, and settings that turn a small failure into a large
// one: nodes killed while they stop or start, disks deleted with their claims, maintenance that stops several brokers.
import { toEvidence } from '../../model/evidence.ts'
import { type Known, known, valueOr } from '../../model/known.ts'
import type { ClusterNode, NodePrecautions, NodeRole, NodeVolume } from '../../model/node.ts'
import type { Survey } from '../../model/survey.ts'
import { GRACEFUL_STOP_MS } from '../../ports/platform.ts'
import { formatBytes, formatDuration, minutes, plural } from '../../units.ts'
import { joinTruncated, joinTruncatedBy } from '../findings.ts'
import {
  failReadiness,
  passReadiness,
  type ReadinessAnswer,
  type ReadinessCheck,
  type ReadinessFacts,
  type ReadinessSeverity,
  SEE_DOCTOR_HINT,
  unknownReadiness,
} from './check.ts'

// What fails with one machine or one zone: brokers on the same machine, replicas in one rack, a quorum that cannot lose a node.

const DATA_ROLES: readonly NodeRole[] = ['broker', 'controller', 'zookeeper']

/** Nodes that store data and are not scaled down. */
const listActiveDataNodes = ({ members: nodes }: Survey): Known<readonly ClusterNode[]> =>
  nodes.known
    ? known(
        nodes.value.filter(
          ({ roles, waiting }) => roles.some((role) => DATA_ROLES.includes(role)) && !(waiting.known && waiting.value?.reason === 'ScaledDown'),
        ),
        nodes.by,
      )
    : nodes

const NO_NODE_ANSWER: ReadinessAnswer = unknownReadiness('kdr found no node', SEE_DOCTOR_HINT)

const listPrecautions = ({ precautions }: ReadinessFacts): readonly NodePrecautions[] => (precautions?.known === true ? precautions.value : [])

const listRemedies = (all: readonly NodePrecautions[], names: readonly string[], subject: keyof NodePrecautions['remedies']) =>
  all.filter(({ member: node }) => names.includes(node)).flatMap(({ remedies }) => remedies[subject] ?? [])

/** The text of the first remedy, and the commands of all. */
const withRemedy = (
  evidence: string,
  all: readonly NodePrecautions[],
  names: readonly string[],
  subject: keyof NodePrecautions['remedies'],
  fallback: string,
) => {
  const found = listRemedies(all, names, subject)
  return { evidence, fix: found[0]?.words ?? fallback, commands: found.flatMap(({ commands }) => commands) }
}

/** Nodes of one role that share a machine, by machine. */
const groupBySharedMachine = (nodes: readonly ClusterNode[], role: NodeRole): readonly (readonly ClusterNode[])[] => {
  const machines = new Map<string, ClusterNode[]>()
  for (const node of nodes) {
    const machine = valueOr(node.node, null)
    if (machine !== null && node.roles.includes(role)) machines.set(machine, [...(machines.get(machine) ?? []), node])
  }
  return [...machines.values()].filter((there) => there.length > 1)
}

const checkMachines = (facts: ReadinessFacts): ReadinessAnswer => {
  const { survey } = facts
  if (survey.target.platform === 'process' || survey.target.platform === 'simulated') return null
  const nodes = listActiveDataNodes(survey)
  if (!nodes.known) return unknownReadiness(nodes.why, SEE_DOCTOR_HINT)
  const together = DATA_ROLES.flatMap((role) => groupBySharedMachine(nodes.value, role))
  const [first] = together
  if (survey.target.platform === 'docker')
    return first === undefined
      ? null
      : failReadiness(
          `${joinTruncated(first.map(({ name }) => name))} run on the same machine: its loss takes every replica`,
          'keep backups on another machine; for real protection, run each broker on a machine of its own',
          [],
          'medium',
        )
  const all = listPrecautions(facts)
  const names = (first ?? []).map(({ name }) => name)
  if (first !== undefined) {
    const { evidence, fix, commands } = withRemedy(
      `${joinTruncated(names)} run on the same machine, ${first[0]?.node.known ? first[0].node.value : ''}: it takes them down together`,
      all,
      names,
      'apart',
      'move one of them to another machine',
    )
    return failReadiness(evidence, fix, commands)
  }
  const withoutAffinity = all.filter(({ apart }) => apart !== undefined && apart !== 'always').map(({ member: node }) => node)
  if (withoutAffinity.length > 0) {
    const now = withRemedy(
      `nothing keeps ${joinTruncated(withoutAffinity)} on different machines: after a failure, Kubernetes may put them on one`,
      all,
      withoutAffinity,
      'apart',
      'require anti-affinity by machine',
    )
    return failReadiness(now.evidence, now.fix, now.commands, 'medium')
  }
  const unreadable = nodes.value.find(({ node }) => !node.known)
  if (unreadable?.node.known === false) return unknownReadiness(`the machine of ${unreadable.name}: ${unreadable.node.why}`, SEE_DOCTOR_HINT)
  const placed = nodes.value.filter(({ node }) => node.known && node.value !== null)
  const unscheduled = nodes.value.filter((node) => !placed.includes(node)).map(({ name }) => name)
  if (unscheduled.length > 0) return unknownReadiness(`${joinTruncated(unscheduled)} is on no machine now`, 'kdr diagnose says why')
  return passReadiness(toEvidence(placed.length, 'node'), 'each broker, controller and ZooKeeper server has a machine of its own', NO_NODE_ANSWER)
}

const checkRacks = (facts: ReadinessFacts): ReadinessAnswer => {
  const { brokers, partitions } = facts.survey
  if (!brokers.known) return unknownReadiness(brokers.why, SEE_DOCTOR_HINT)
  const own = new Map(brokers.value.map(({ id, rack }) => [id, rack]))
  const zones = new Set(listPrecautions(facts).flatMap(({ zone }) => (zone?.known === true && zone.value !== null ? [zone.value] : [])))
  const names = new Set([...own.values()].flatMap((rack) => (rack === null ? [] : [rack])))
  const without = brokers.value.filter(({ rack }) => rack === null).map(({ id }) => id)
  if (without.length > 0 && (zones.size > 1 || names.size > 0))
    return failReadiness(
      `the machines are in ${plural(Math.max(zones.size, names.size), 'zone')}, but Kafka does not know that of broker ${joinTruncated(without)}: all replicas of a partition may be in one zone`,
      'set broker.rack of each broker to the zone of its machine, restart the brokers one by one, then reassign the partitions',
    )
  if (names.size === 0 && zones.size === 0) return null
  if (names.size < 2)
    return failReadiness(
      `every broker is in ${joinTruncated([...names, ...zones].slice(0, 1))}: its outage stops the cluster`,
      'spread the brokers over three zones',
      [],
      'low',
    )
  if (!partitions.known) return unknownReadiness(partitions.why, SEE_DOCTOR_HINT)
  const replicated = Array.from(partitions.value.rows()).filter(({ replicas }) => replicas.length > 1)
  const narrow = replicated.filter(({ replicas }) => new Set(replicas.map((id) => own.get(id))).size < 2)
  if (narrow.length === 0)
    return passReadiness(
      toEvidence(replicated.length, 'partition'),
      `${plural(replicated.length, 'partition')} with several replicas: each is in two racks or more`,
    )
  const topics = [...new Set(narrow.map(({ topic }) => topic))]
  return failReadiness(
    `${plural(narrow.length, 'partition')} of ${joinTruncatedBy(topics, String)} with all replicas in one rack`,
    'let Kafka propose a new assignment, which respects racks, and execute it',
    [
      facts.commands.kafka(
        'kafka-reassign-partitions',
        ['--generate', '--broker-list', [...own.keys()].join(','), '--topics-to-move-json-file', '/dev/stdin'],
        {
          version: 1,
          topics: topics.slice(0, 50).map((topic) => ({ topic })),
        },
      ),
    ],
    'medium',
  )
}

/** Voters of ZooKeeper or KRaft, as they report it, else by their configuration. */
const countVoters = ({ coordination }: Survey): Known<number> => {
  if (!coordination.known) return coordination
  const view = coordination.value
  if (view.kind === 'zookeeper') return view.votes?.known === true ? view.votes : known(view.servers.length, coordination.by)
  if (view.voters.known) return known(view.voters.value.length, view.voters.by)
  return view.expectedVoters.known ? known(view.expectedVoters.value.length, view.expectedVoters.by) : view.expectedVoters
}

const checkQuorumSize = ({ survey }: ReadinessFacts): ReadinessAnswer => {
  const votes = countVoters(survey)
  if (!votes.known) return unknownReadiness(votes.why, SEE_DOCTOR_HINT)
  const name = survey.coordination.known && survey.coordination.value.kind === 'zookeeper' ? 'ZooKeeper server' : 'controller'
  if (votes.value < 3) return failReadiness(`${plural(votes.value, name)}: if one fails, the cluster stops`, `run three ${name}s`)
  if (votes.value % 2 === 0)
    return failReadiness(`${votes.value} ${name}s survive no more failures than ${votes.value - 1}`, `run ${votes.value - 1} or ${votes.value + 1}`, [], 'low')
  return passReadiness(toEvidence(votes.value, name), `${votes.value} ${name}s: ${(votes.value - 1) / 2} may fail`)
}

export const PLACEMENT_CHECKS: readonly ReadinessCheck[] = [
  { id: 'quorum-size', title: 'Quorum', severity: 'high', evaluate: checkQuorumSize },
  { id: 'machines', title: 'Machines', severity: 'high', evaluate: checkMachines },
  { id: 'racks', title: 'Racks and zones', severity: 'high', evaluate: checkRacks },
]

/** Log recovery after a crash takes minutes on large disks: Kafka reads every segment since the last checkpoint. */
const LOG_RECOVERY_MS = minutes(10)
/** Java needs memory besides its heap, and the container has some for the page cache. */
const MAX_HEAP_SHARE = 0.75

type RemedySubject = keyof NodePrecautions['remedies']

interface NodeSettingProblem {
  readonly evidence: string
  readonly severity?: ReadinessSeverity
}

/** Checks each node. `value` reads the setting, `wrong` returns its problem or null. */
const checkEachNode = <T>(
  facts: ReadinessFacts,
  {
    subject,
    value,
    wrong,
    good,
  }: {
    subject: RemedySubject
    value: (of: NodePrecautions) => Known<T> | undefined
    wrong: (value: T, of: NodePrecautions) => NodeSettingProblem | null
    good: string
  },
): ReadinessAnswer => {
  const { precautions } = facts
  if (precautions === null) return null
  if (!precautions.known) return unknownReadiness(precautions.why, SEE_DOCTOR_HINT)
  const asked = precautions.value.flatMap((of) => {
    const seen = value(of)
    return seen === undefined ? [] : [{ of, seen }]
  })
  const bad = asked.flatMap(({ of, seen }) => {
    const found = seen.known ? wrong(seen.value, of) : null
    return found === null ? [] : [{ ...found, name: of.member }]
  })
  const [first] = bad
  if (first !== undefined) {
    const names = bad.filter(({ evidence }) => evidence === first.evidence).map(({ name }) => name)
    const others = bad.length > names.length ? `; ${joinTruncated(bad.filter(({ name }) => !names.includes(name)).map(({ name }) => name))} are no better` : ''
    const { evidence, fix, commands } = withRemedy(
      `${joinTruncated(names)}: ${first.evidence}${others}`,
      precautions.value,
      bad.map(({ name }) => name),
      subject,
      'change it where the nodes are declared',
    )
    return failReadiness(evidence, fix, commands, first.severity)
  }
  const unreadable = asked.find(({ seen }) => !seen.known)
  if (unreadable?.seen.known === false) return unknownReadiness(`${unreadable.of.member}: ${unreadable.seen.why}`, 'look at it by hand', 'low')
  return passReadiness(toEvidence(asked.length, 'node'), good)
}

const isBroker = ({ survey }: ReadinessFacts, { member: node }: NodePrecautions): boolean =>
  survey.members.known && survey.members.value.some(({ name, roles }) => name === node && roles.includes('broker'))

const checkGracePeriod = (facts: ReadinessFacts): ReadinessAnswer =>
  checkEachNode(facts, {
    subject: 'grace',
    value: (of) => (isBroker(facts, of) ? of.grace : undefined),
    wrong: (length) =>
      length === null || length >= GRACEFUL_STOP_MS
        ? null
        : {
            evidence: `killed ${formatDuration(length)} after the order to stop. A controlled shutdown may take ${formatDuration(GRACEFUL_STOP_MS)}; a killed broker checks its whole log`,
          },
    good: `brokers have ${formatDuration(GRACEFUL_STOP_MS)} or more to stop`,
  })

const checkLivenessProbes = (facts: ReadinessFacts): ReadinessAnswer =>
  checkEachNode(facts, {
    subject: 'start',
    value: (of) => (isBroker(facts, of) ? of.start : undefined),
    wrong: (length) =>
      length === null || length >= LOG_RECOVERY_MS
        ? null
        : {
            evidence: `a liveness probe kills a broker that does not serve ${formatDuration(length)} after its start. While it recovers its log after a crash, it is killed again and again`,
          },
    good: 'no liveness probe kills a broker that recovers its log',
  })

const checkDisruptionBudgets = (facts: ReadinessFacts): ReadinessAnswer =>
  checkEachNode(facts, {
    subject: 'evictions',
    value: ({ evictions: of }) => of,
    wrong: (of) => {
      if (of === null) return { evidence: 'no PodDisruptionBudget: kubectl drain may stop all of them at once' }
      if (of.atOnce > 1) return { evidence: `${of.by} lets maintenance stop ${of.atOnce} of them at once` }
      return of.atOnce === 0 ? { evidence: `${of.by} allows no eviction: kubectl drain never ends, and people force it`, severity: 'medium' } : null
    },
    good: 'maintenance stops one node at a time',
  })

const checkMemoryLimits = (facts: ReadinessFacts): ReadinessAnswer =>
  checkEachNode(facts, {
    subject: 'memory',
    value: (of) => (of.memory.known ? of.heap : of.memory),
    wrong: (heap, { memory: limit }) =>
      heap === null || !limit.known || limit.value === null || heap <= MAX_HEAP_SHARE * limit.value
        ? null
        : { evidence: `a heap of ${formatBytes(heap)} in a limit of ${formatBytes(limit.value)}: under load, the kernel kills the node` },
    good: 'each heap leaves room in its memory limit',
  })

/** A node that nothing starts again after a reboot. Labs of processes are meant to be like that. */
const checkRestartPolicy = (facts: ReadinessFacts): ReadinessAnswer => {
  const { platform } = facts.survey.target
  const nodes = listActiveDataNodes(facts.survey)
  if (platform !== 'docker' && platform !== 'hosts') return null
  if (!nodes.known) return unknownReadiness(nodes.why, SEE_DOCTOR_HINT)
  const notStartedAtBoot = new Set(listPrecautions(facts).flatMap(({ member: node, boots }) => (boots === false ? [node] : [])))
  const names = nodes.value.filter(({ name, revives }) => revives === 'never' || notStartedAtBoot.has(name)).map(({ name }) => name)
  if (names.length === 0 && facts.precautions?.known === false) return unknownReadiness(facts.precautions.why, SEE_DOCTOR_HINT)
  if (names.length === 0) return passReadiness(toEvidence(nodes.value.length, 'node'), 'the platform starts each node again', NO_NODE_ANSWER)
  const { evidence, fix, commands } = withRemedy(
    `after a crash or a reboot, ${joinTruncated(names)} stay down`,
    listPrecautions(facts),
    names,
    'restart',
    'let the platform restart them',
  )
  return failReadiness(evidence, fix, commands)
}

const listNodesWithVolume = (nodes: readonly ClusterNode[], which: (volume: NodeVolume) => boolean): readonly string[] =>
  nodes.filter(({ volumes }) => volumes.some(which)).map(({ name }) => name)

/** Images and operators also mount folders for temporary files: only one with Kafka's data counts, or a node without any other. */
const hasEphemeralData = ({ volumes: all }: ClusterNode): boolean =>
  all.some(({ backing, state }) => backing === null && state.known && state.value === 'intact') ||
  (all.length > 0 && all.every(({ backing }) => backing === null))

const checkDataVolumes = (facts: ReadinessFacts): ReadinessAnswer => {
  const { platform } = facts.survey.target
  if (platform !== 'docker' && platform !== 'kubernetes') return null
  const members = listActiveDataNodes(facts.survey)
  if (!members.known) return unknownReadiness(members.why, SEE_DOCTOR_HINT)
  const ephemeral = members.value.filter(hasEphemeralData).map(({ name }) => name)
  if (ephemeral.length > 0)
    return failReadiness(
      `the data of ${joinTruncated(ephemeral)} ends with its ${platform === 'docker' ? 'container' : 'pod'}`,
      `keep it on ${platform === 'docker' ? 'a named volume' : 'a volume claim'}`,
      [],
      'critical',
    )
  const bare = members.value.filter(({ volumes: own }) => own.length === 0).map(({ name }) => name)
  const nodes = toEvidence(members.value.length, 'node')
  const kept = (text: string): ReadinessAnswer =>
    bare.length > 0
      ? unknownReadiness(`kdr cannot see where ${joinTruncated(bare)} stores its data`, SEE_DOCTOR_HINT)
      : passReadiness(nodes, text, NO_NODE_ANSWER)
  if (platform === 'docker') return kept('data is on named volumes')
  const scaled = members.value.filter(({ workload }) => workload.known && workload.value?.deletesClaims.whenScaled === true).map(({ name }) => name)
  const deleted = members.value.filter(({ workload }) => workload.known && workload.value?.deletesClaims.whenDeleted === true).map(({ name }) => name)
  const all = listPrecautions(facts)
  if (scaled.length + deleted.length > 0) {
    const [when, names] = scaled.length > 0 ? ['scaled down', scaled] : ['deleted', deleted]
    const found = withRemedy(
      `when their StatefulSet is ${when}, Kubernetes deletes the data of ${joinTruncated(names)}`,
      all,
      names,
      'claims',
      'keep the volume claims',
    )
    return failReadiness(found.evidence, found.fix, found.commands)
  }
  const reclaimed = listNodesWithVolume(members.value, ({ backing }) => backing?.reclaim === 'Delete')
  if (reclaimed.length > 0) {
    const found = withRemedy(
      `the volumes of ${joinTruncated(reclaimed)} have the reclaim policy Delete: if a claim or the namespace is deleted, so is the data`,
      all,
      reclaimed,
      'reclaim',
      'set the reclaim policy to Retain',
    )
    return failReadiness(found.evidence, found.fix, found.commands, 'medium')
  }
  const unreadable = listNodesWithVolume(members.value, ({ backing }) => backing?.reclaim === null)
  if (unreadable.length > 0)
    return unknownReadiness(
      `the reclaim policy of the volumes of ${joinTruncated(unreadable)}`,
      'let kdr list persistentvolumes: deploy/rbac-read-only.yaml',
      'medium',
    )
  const [hidden] = members.value.flatMap(({ workload, owner }) => (workload.known || (owner.known && owner.value !== null) ? [] : [workload]))
  if (hidden !== undefined) return unknownReadiness(`whether a StatefulSet deletes its volume claims: ${hidden.why}`, SEE_DOCTOR_HINT, 'medium')
  return kept('data outlasts pods, claims and StatefulSets')
}

export const PLATFORM_READINESS_CHECKS: readonly ReadinessCheck[] = [
  { id: 'data-volumes', title: 'Data volumes', severity: 'high', evaluate: checkDataVolumes },
  { id: 'disruption-budget', title: 'Maintenance', severity: 'high', evaluate: checkDisruptionBudgets },
  { id: 'liveness-probe', title: 'Liveness probes', severity: 'high', evaluate: checkLivenessProbes },
  { id: 'grace-period', title: 'Time to stop', severity: 'high', evaluate: checkGracePeriod },
  { id: 'restarts', title: 'Restarts', severity: 'medium', evaluate: checkRestartPolicy },
  { id: 'memory', title: 'Memory', severity: 'high', evaluate: checkMemoryLimits },
]
