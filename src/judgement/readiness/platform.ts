// Settings of the platform that turn a small failure into a large one: nodes killed while they stop or start, disks deleted with
// their claims, maintenance that stops several brokers at once.
import { examined } from '../../model/evidence.ts'
import type { Known } from '../../model/known.ts'
import type { Member, Volume } from '../../model/member.ts'
import type { Precautions } from '../../model/precautions.ts'
import { GRACEFUL_STOP } from '../../ports/platform.ts'
import { formatBytes, formatDuration, minutes } from '../../units.ts'
import { few } from '../diagnosis/evidence.ts'
import { type Answer, type Check, type Facts, fail, pass, SEE_DOCTOR, type Severity, unseen } from './check.ts'
import { dataNodes, NO_NODE, precautionsIn, remedied } from './placement.ts'

/** Log recovery after a crash takes minutes on large disks: Kafka reads every segment since the last checkpoint. */
const RECOVERY = minutes(10)
/** Java needs memory besides its heap, and the container has some for the page cache. */
const HEAP_SHARE = 0.75

type Subject = keyof Precautions['remedies']

interface Wrong {
  readonly evidence: string
  readonly severity?: Severity
}

/** Asks each node. `value` is what decides, `wrong` its problem, or null. */
const eachNode = <T>(
  facts: Facts,
  {
    subject,
    value,
    wrong,
    good,
  }: { subject: Subject; value: (of: Precautions) => Known<T> | undefined; wrong: (value: T, of: Precautions) => Wrong | null; good: string },
): Answer => {
  const { precautions } = facts
  if (precautions === null) return null
  if (!precautions.known) return unseen(precautions.why, SEE_DOCTOR)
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
    const others = bad.length > names.length ? `; ${few(bad.filter(({ name }) => !names.includes(name)).map(({ name }) => name))} are no better` : ''
    const { evidence, fix, commands } = remedied(
      `${few(names)}: ${first.evidence}${others}`,
      precautions.value,
      bad.map(({ name }) => name),
      subject,
      'change it where the nodes are declared',
    )
    return fail(evidence, fix, commands, first.severity)
  }
  const blind = asked.find(({ seen }) => !seen.known)
  if (blind?.seen.known === false) return unseen(`${blind.of.member}: ${blind.seen.why}`, 'look at it by hand', 'low')
  return pass(examined(asked.length, 'node'), good)
}

const isBroker = ({ survey }: Facts, { member }: Precautions): boolean =>
  survey.members.known && survey.members.value.some(({ name, roles }) => name === member && roles.includes('broker'))

const grace = (facts: Facts): Answer =>
  eachNode(facts, {
    subject: 'grace',
    value: (of) => (isBroker(facts, of) ? of.grace : undefined),
    wrong: (length) =>
      length === null || length >= GRACEFUL_STOP
        ? null
        : {
            evidence: `killed ${formatDuration(length)} after the order to stop. A controlled shutdown may take ${formatDuration(GRACEFUL_STOP)}; a killed broker checks its whole log`,
          },
    good: `brokers have ${formatDuration(GRACEFUL_STOP)} or more to stop`,
  })

const probes = (facts: Facts): Answer =>
  eachNode(facts, {
    subject: 'start',
    value: (of) => (isBroker(facts, of) ? of.start : undefined),
    wrong: (length) =>
      length === null || length >= RECOVERY
        ? null
        : {
            evidence: `a liveness probe kills a broker that does not serve ${formatDuration(length)} after its start. While it recovers its log after a crash, it is killed again and again`,
          },
    good: 'no liveness probe kills a broker that recovers its log',
  })

const evictions = (facts: Facts): Answer =>
  eachNode(facts, {
    subject: 'evictions',
    value: ({ evictions: of }) => of,
    wrong: (of) => {
      if (of === null) return { evidence: 'no PodDisruptionBudget: kubectl drain may stop all of them at once' }
      if (of.atOnce > 1) return { evidence: `${of.by} lets maintenance stop ${of.atOnce} of them at once` }
      return of.atOnce === 0 ? { evidence: `${of.by} allows no eviction: kubectl drain never ends, and people force it`, severity: 'medium' } : null
    },
    good: 'maintenance stops one node at a time',
  })

const memory = (facts: Facts): Answer =>
  eachNode(facts, {
    subject: 'memory',
    value: (of) => (of.memory.known ? of.heap : of.memory),
    wrong: (heap, { memory: limit }) =>
      heap === null || !limit.known || limit.value === null || heap <= HEAP_SHARE * limit.value
        ? null
        : { evidence: `a heap of ${formatBytes(heap)} in a limit of ${formatBytes(limit.value)}: under load, the kernel kills the node` },
    good: 'each heap leaves room in its memory limit',
  })

/** A node that nothing starts again after a reboot. Labs of processes are meant to be like that. */
const restarts = (facts: Facts): Answer => {
  const { platform } = facts.survey.target
  const members = dataNodes(facts.survey)
  if (platform !== 'docker' && platform !== 'hosts') return null
  if (!members.known) return unseen(members.why, SEE_DOCTOR)
  const asleep = new Set(precautionsIn(facts).flatMap(({ member, boots }) => (boots === false ? [member] : [])))
  const names = members.value.filter(({ name, revives }) => revives === 'never' || asleep.has(name)).map(({ name }) => name)
  if (names.length === 0 && facts.precautions?.known === false) return unseen(facts.precautions.why, SEE_DOCTOR)
  if (names.length === 0) return pass(examined(members.value.length, 'node'), 'the platform starts each node again', NO_NODE)
  const { evidence, fix, commands } = remedied(
    `after a crash or a reboot, ${few(names)} stay down`,
    precautionsIn(facts),
    names,
    'restart',
    'let the platform restart them',
  )
  return fail(evidence, fix, commands)
}

const volumesOf = (members: readonly Member[], which: (volume: Volume) => boolean): readonly string[] =>
  members.filter(({ volumes }) => volumes.some(which)).map(({ name }) => name)

/** Images and operators also mount folders for temporary files: only one with Kafka's data counts, or a node without any other. */
const losesData = ({ volumes: all }: Member): boolean =>
  all.some(({ backing, state }) => backing === null && state.known && state.value === 'intact') ||
  (all.length > 0 && all.every(({ backing }) => backing === null))

const volumes = (facts: Facts): Answer => {
  const { platform } = facts.survey.target
  if (platform !== 'docker' && platform !== 'kubernetes') return null
  const members = dataNodes(facts.survey)
  if (!members.known) return unseen(members.why, SEE_DOCTOR)
  const passing = members.value.filter(losesData).map(({ name }) => name)
  if (passing.length > 0)
    return fail(
      `the data of ${few(passing)} ends with its ${platform === 'docker' ? 'container' : 'pod'}`,
      `keep it on ${platform === 'docker' ? 'a named volume' : 'a volume claim'}`,
      [],
      'critical',
    )
  const bare = members.value.filter(({ volumes: own }) => own.length === 0).map(({ name }) => name)
  const nodes = examined(members.value.length, 'node')
  const kept = (words: string): Answer =>
    bare.length > 0 ? unseen(`kdr cannot see where ${few(bare)} stores its data`, SEE_DOCTOR) : pass(nodes, words, NO_NODE)
  if (platform === 'docker') return kept('data is on named volumes')
  const scaled = members.value.filter(({ workload }) => workload.known && workload.value?.deletesClaims.whenScaled === true).map(({ name }) => name)
  const deleted = members.value.filter(({ workload }) => workload.known && workload.value?.deletesClaims.whenDeleted === true).map(({ name }) => name)
  const all = precautionsIn(facts)
  if (scaled.length + deleted.length > 0) {
    const [when, names] = scaled.length > 0 ? ['scaled down', scaled] : ['deleted', deleted]
    const found = remedied(`when their StatefulSet is ${when}, Kubernetes deletes the data of ${few(names)}`, all, names, 'claims', 'keep the volume claims')
    return fail(found.evidence, found.fix, found.commands)
  }
  const reclaimed = volumesOf(members.value, ({ backing }) => backing?.reclaim === 'Delete')
  if (reclaimed.length > 0) {
    const found = remedied(
      `the volumes of ${few(reclaimed)} have the reclaim policy Delete: if a claim or the namespace is deleted, so is the data`,
      all,
      reclaimed,
      'reclaim',
      'set the reclaim policy to Retain',
    )
    return fail(found.evidence, found.fix, found.commands, 'medium')
  }
  const blind = volumesOf(members.value, ({ backing }) => backing?.reclaim === null)
  if (blind.length > 0)
    return unseen(`the reclaim policy of the volumes of ${few(blind)}`, 'let kdr list persistentvolumes: deploy/rbac-read-only.yaml', 'medium')
  const [hidden] = members.value.flatMap(({ workload, owner }) => (workload.known || (owner.known && owner.value !== null) ? [] : [workload]))
  if (hidden !== undefined) return unseen(`whether a StatefulSet deletes its volume claims: ${hidden.why}`, SEE_DOCTOR, 'medium')
  return kept('data outlasts pods, claims and StatefulSets')
}

export const PLATFORM_CHECKS: readonly Check[] = [
  { id: 'data-volumes', title: 'Data volumes', severity: 'high', ask: volumes },
  { id: 'disruption-budget', title: 'Maintenance', severity: 'high', ask: evictions },
  { id: 'liveness-probe', title: 'Liveness probes', severity: 'high', ask: probes },
  { id: 'grace-period', title: 'Time to stop', severity: 'high', ask: grace },
  { id: 'restarts', title: 'Restarts', severity: 'medium', ask: restarts },
  { id: 'memory', title: 'Memory', severity: 'high', ask: memory },
]
