// What one machine or one zone takes with it: brokers side by side, replicas in one rack, a quorum that cannot lose a node.
import { examined } from '../../model/evidence.ts'
import { type Known, known } from '../../model/known.ts'
import type { Member, Role } from '../../model/member.ts'
import type { Precautions } from '../../model/precautions.ts'
import type { Survey } from '../../model/survey.ts'
import { plural } from '../../units.ts'
import { few, fewOf } from '../diagnosis/evidence.ts'
import { type Answer, type Check, type Facts, fail, pass, SEE_DOCTOR, unseen } from './check.ts'

const DATA_ROLES: readonly Role[] = ['broker', 'controller', 'zookeeper']

/** Nodes that keep data and are not switched off for good. */
export const dataNodes = ({ members }: Survey): Known<readonly Member[]> =>
  members.known
    ? known(
        members.value.filter(
          ({ roles, waiting }) => roles.some((role) => DATA_ROLES.includes(role)) && !(waiting.known && waiting.value?.reason === 'ScaledDown'),
        ),
        members.by,
      )
    : members

export const NO_NODE: Answer = unseen('kdr found no node', SEE_DOCTOR)

export const precautionsIn = ({ precautions }: Facts): readonly Precautions[] => (precautions?.known === true ? precautions.value : [])

const commandsFor = (all: readonly Precautions[], names: readonly string[], subject: keyof Precautions['remedies']) =>
  all.filter(({ member }) => names.includes(member)).flatMap(({ remedies }) => remedies[subject] ?? [])

/** The words of the first remedy, and every command. */
export const remedied = (
  evidence: string,
  all: readonly Precautions[],
  names: readonly string[],
  subject: keyof Precautions['remedies'],
  otherwise: string,
) => {
  const found = commandsFor(all, names, subject)
  return { evidence, fix: found[0]?.words ?? otherwise, commands: found.flatMap(({ commands }) => commands) }
}

/** Nodes of one role that share a machine, by machine. */
const shared = (members: readonly Member[], role: Role): readonly (readonly Member[])[] => {
  const machines = new Map<string, Member[]>()
  for (const member of members) {
    const machine = member.node.known ? member.node.value : null
    if (machine !== null && member.roles.includes(role)) machines.set(machine, [...(machines.get(machine) ?? []), member])
  }
  return [...machines.values()].filter((there) => there.length > 1)
}

const machines = (facts: Facts): Answer => {
  const { survey } = facts
  if (survey.target.platform === 'process' || survey.target.platform === 'simulated') return null
  const members = dataNodes(survey)
  if (!members.known) return unseen(members.why, SEE_DOCTOR)
  const together = DATA_ROLES.flatMap((role) => shared(members.value, role))
  const [first] = together
  if (survey.target.platform === 'docker')
    return first === undefined
      ? null
      : fail(
          `${few(first.map(({ name }) => name))} run on the same machine: its loss takes every replica`,
          'keep backups on another machine; for real protection, run each broker on a machine of its own',
          [],
          'medium',
        )
  const all = precautionsIn(facts)
  const names = (first ?? []).map(({ name }) => name)
  if (first !== undefined) {
    const { evidence, fix, commands } = remedied(
      `${few(names)} run on the same machine, ${first[0]?.node.known ? first[0].node.value : ''}: it takes them down together`,
      all,
      names,
      'apart',
      'move one of them to another machine',
    )
    return fail(evidence, fix, commands)
  }
  const loose = all.filter(({ apart }) => apart !== undefined && apart !== 'always').map(({ member }) => member)
  if (loose.length > 0) {
    const now = remedied(
      `nothing keeps ${few(loose)} on different machines: after a failure, Kubernetes may put them on one`,
      all,
      loose,
      'apart',
      'require anti-affinity by machine',
    )
    return fail(now.evidence, now.fix, now.commands, 'medium')
  }
  const blind = members.value.find(({ node }) => !node.known)
  if (blind?.node.known === false) return unseen(`the machine of ${blind.name}: ${blind.node.why}`, SEE_DOCTOR)
  const placed = members.value.filter(({ node }) => node.known && node.value !== null)
  const homeless = members.value.filter((member) => !placed.includes(member)).map(({ name }) => name)
  if (homeless.length > 0) return unseen(`${few(homeless)} is on no machine now`, 'kdr diagnose says why')
  return pass(examined(placed.length, 'node'), 'each broker, controller and ZooKeeper server has a machine of its own', NO_NODE)
}

const racks = (facts: Facts): Answer => {
  const { brokers, partitions } = facts.survey
  if (!brokers.known) return unseen(brokers.why, SEE_DOCTOR)
  const own = new Map(brokers.value.map(({ id, rack }) => [id, rack]))
  const zones = new Set(precautionsIn(facts).flatMap(({ zone }) => (zone?.known === true && zone.value !== null ? [zone.value] : [])))
  const names = new Set([...own.values()].flatMap((rack) => (rack === null ? [] : [rack])))
  const without = brokers.value.filter(({ rack }) => rack === null).map(({ id }) => id)
  if (without.length > 0 && (zones.size > 1 || names.size > 0))
    return fail(
      `the machines are in ${plural(Math.max(zones.size, names.size), 'zone')}, but Kafka does not know that of broker ${few(without)}: all replicas of a partition may be in one zone`,
      'set broker.rack of each broker to the zone of its machine, restart the brokers one by one, then reassign the partitions',
    )
  if (names.size === 0 && zones.size === 0) return null
  if (names.size < 2)
    return fail(`every broker is in ${few([...names, ...zones].slice(0, 1))}: its outage stops the cluster`, 'spread the brokers over three zones', [], 'low')
  if (!partitions.known) return unseen(partitions.why, SEE_DOCTOR)
  const replicated = Array.from(partitions.value.rows()).filter(({ replicas }) => replicas.length > 1)
  const narrow = replicated.filter(({ replicas }) => new Set(replicas.map((id) => own.get(id))).size < 2)
  if (narrow.length === 0)
    return pass(examined(replicated.length, 'partition'), `${plural(replicated.length, 'partition')} with several replicas: each is in two racks or more`)
  const topics = [...new Set(narrow.map(({ topic }) => topic))]
  return fail(
    `${plural(narrow.length, 'partition')} of ${fewOf(topics, String)} with all replicas in one rack`,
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

/** Voters of ZooKeeper or KRaft, by what they say themselves, else by their configuration. */
const votesOf = ({ coordination }: Survey): Known<number> => {
  if (!coordination.known) return coordination
  const view = coordination.value
  if (view.kind === 'zookeeper') return view.votes?.known === true ? view.votes : known(view.servers.length, coordination.by)
  if (view.voters.known) return known(view.voters.value.length, view.voters.by)
  return view.expectedVoters.known ? known(view.expectedVoters.value.length, view.expectedVoters.by) : view.expectedVoters
}

const quorum = ({ survey }: Facts): Answer => {
  const votes = votesOf(survey)
  if (!votes.known) return unseen(votes.why, SEE_DOCTOR)
  const name = survey.coordination.known && survey.coordination.value.kind === 'zookeeper' ? 'ZooKeeper server' : 'controller'
  if (votes.value < 3) return fail(`${plural(votes.value, name)}: if one fails, the cluster stops`, `run three ${name}s`)
  if (votes.value % 2 === 0)
    return fail(`${votes.value} ${name}s survive no more failures than ${votes.value - 1}`, `run ${votes.value - 1} or ${votes.value + 1}`, [], 'low')
  return pass(examined(votes.value, name), `${votes.value} ${name}s: ${(votes.value - 1) / 2} may fail`)
}

export const PLACEMENT_CHECKS: readonly Check[] = [
  { id: 'quorum-size', title: 'Quorum', severity: 'high', ask: quorum },
  { id: 'machines', title: 'Machines', severity: 'high', ask: machines },
  { id: 'racks', title: 'Racks and zones', severity: 'high', ask: racks },
]
