// UNCLEAN, by the disks: no broker starts if that makes Kafka delete acknowledged records. Either the broker would lead without them, or it
// has them and would follow a leader that lacks them. Can be forced only as a loss, for each partition.

import type { Guard, Refusal, Resolution } from '../../engine/step.ts'
import { type PartitionRow, partitionName } from '../../model/partitions.ts'
import { companyOf } from '../../model/stateful-sets.ts'
import { memberOfBroker, type Survey } from '../../model/survey.ts'
import { plural } from '../../units.ts'
import { few } from '../diagnosis/evidence.ts'
import { brokerStatus, outOfService } from '../diagnosis/status.ts'
import { type Behind, type Comparison, compareExposed, compareRow, describeBehind, describeDamage, type ReplicaFacts } from '../replicas/compare.ts'
import { copyOn } from '../replicas/copies.ts'
import { diskOf } from './disk-guards.ts'
import { type BrokerTarget, hosting, refusal } from './refusals.ts'

const asLoss = (because: string, partitions: readonly string[], instead: string): Refusal => ({
  ...refusal('UNCLEAN', because, partitions, instead),
  force: { as: 'lose-data', partitions },
})

const namesOf = (compared: readonly Pick<Comparison, 'name'>[]): readonly string[] => compared.map(({ name }) => name)

const checkUnread = ({ disks }: ReplicaFacts, mayLead: readonly Comparison[], broker: number): Refusal | null => {
  const listing = disks.get(broker)
  // A start takes nothing from a partition without another replica.
  const shared = mayLead.filter(({ replicas }) => replicas.length > 1)
  if (listing?.known === true || shared.length === 0) return null
  const because = `broker ${broker} may become the leader of these partitions, and kdr could not read them on its disk (${listing?.why ?? 'not read yet'}). If it lacks records, the other replicas delete theirs`
  return { ...asLoss(because, namesOf(shared), 'make its disk readable for kdr, then run this again; kdr doctor shows what kdr cannot reach'), blind: true }
}

/** Its copy is damaged, and a disk that kdr could not read may have what it lacks. */
const checkDamaged = (mayLead: readonly Comparison[], broker: number): Refusal | null => {
  const found = mayLead.flatMap(({ name, copies, unread, behind }) => {
    const own = copies.find((copy) => copy.broker === broker && copy.damage !== null)
    const isNamed = behind.some(({ copy, harmful }) => harmful && copy === own)
    return own === undefined || unread.length === 0 || isNamed ? [] : [{ name, unread, detail: `${name}: ${describeDamage(own)}` }]
  })
  if (found.length === 0) return null
  const others = few([...new Set(found.flatMap(({ unread }) => unread))])
  const details = found.map(({ detail }) => detail)
  const because = `broker ${broker} may become the leader of these partitions, and the disk of broker ${others} may have records that it lacks: ${few(details, 3)}`
  return asLoss(
    because,
    namesOf(found),
    `make the disk of broker ${others} readable for kdr, then run this again; if it is lost for good, name the broker with --gone`,
  )
}

const checkBehind = (now: Survey, mayLead: readonly Comparison[], broker: number): Refusal | null => {
  const found = mayLead.flatMap((compared) =>
    compared.behind.flatMap((behind) => (behind.harmful && behind.copy.broker === broker ? [{ ...compared, behind }] : [])),
  )
  const [first] = found
  if (first === undefined) return null
  const details = found.map(({ name, behind }) => describeBehind(name, behind))
  const because = `Kafka may make broker ${broker} the leader of these partitions, and the other replicas then delete the records that it lacks: ${few(details, 3)}`
  const instead = found.some(({ whole }) => whole.length === 0)
    ? 'no replica has every record: keep a copy of the folders of these partitions, then accept a loss'
    : `kdr recover multi-broker first starts a broker that has the records, and elects it. If that broker cannot start first, copy the folder ${first.name} from broker ${first.behind.ahead.broker} to broker ${broker}${found.length > 1 ? ', and so for each partition,' : ''} and run this again`
  // The controller may be about to elect another broker that has just come back.
  const pending = found.every(({ eligible, crashed }) => !crashed && eligible?.some((id) => id !== broker && brokerStatus(now, id).status === 'up'))
  return { ...asLoss(because, namesOf(found), instead), ...(pending ? { blind: true as const } : {}) }
}

/** No disk has more, but the folder may only have been moved. After the start the partition begins again at offset 0, and it cannot be put back. */
const checkEmptied = (mayLead: readonly Comparison[], broker: number): Refusal | null => {
  const found = mayLead.flatMap(({ name, copies, missing, unread }) => {
    const own = copies.find((copy) => copy.broker === broker)
    if (own?.missing !== true || unread.length > 0 || copies.some(({ end }) => end > 0)) return []
    const records = Math.max(missing, own.foreignRecords)
    return records === 0 ? [] : [{ name, detail: `${name}: ${describeDamage(own)}, and had ${plural(records, 'record')}` }]
  })
  if (found.length === 0) return null
  const details = found.map(({ detail }) => detail)
  const because = `broker ${broker} would lead these partitions with an empty log, and no other disk has their records: ${few(details, 3)}`
  return asLoss(because, namesOf(found), 'put each folder back with its partition.metadata, then run this again')
}

const lacksAtLeader = (broker: number, details: readonly string[]): string =>
  `broker ${broker} has acknowledged records that the running leaders lack, and deletes them when it starts: ${few(details, 3)}`

const stopLeader = (leader: number): string =>
  `stop broker ${leader}, then run kdr diagnose: the recovery that it names elects the replica that has the records. If the leader has new records too, keep a copy of both folders and accept a loss`

/** A leader that came back without its records is already running, and this disk may have the last copy. */
const checkLeaders = (now: Survey, { disks, leaderEnds, uncleanTopics }: ReplicaFacts, broker: number): Refusal | null => {
  const [listing, ends] = [disks.get(broker), leaderEnds.get(broker)]
  if (listing?.known !== true || ends === undefined || !now.partitions.known) return null
  const lackedBy = (row: PartitionRow): number => {
    const [own, end] = [listing.value.replicas.get(partitionName(row)), ends.get(partitionName(row))]
    if (own === undefined || end === undefined || row.leader < 0 || uncleanTopics.has(row.topic)) return 0
    return Math.min(own.end, own.highWatermark ?? 0) - end
  }
  const found = hosting(now.partitions.value, broker).filter((row) => lackedBy(row) > 0)
  const [first] = found
  if (first === undefined) return null
  const details = found.map((row) => `${partitionName(row)}: the leader, broker ${row.leader}, lacks ${plural(lackedBy(row), 'record')}`)
  return asLoss(lacksAtLeader(broker, details), found.map(partitionName), stopLeader(first.leader))
}

/** The same before that broker is elected, or where it has not said how far its log reaches: the listings of both disks tell. */
const checkRunning = (now: Survey, facts: ReplicaFacts, broker: number): Refusal | null => {
  if (facts.disks.get(broker)?.known !== true) return null
  const running = new Set([...facts.disks.keys()].filter((id) => id !== broker && !outOfService(now, id)))
  const isOpen = (row: PartitionRow): boolean => facts.leaderEnds.get(broker)?.has(partitionName(row)) !== true && row.replicas.some((id) => running.has(id))
  // Without a quorum, this start may complete it, and Kafka may elect any running broker.
  const compared = now.partitions.known
    ? hosting(now.partitions.value, broker)
        .filter(isOpen)
        .map((row) => ({ ...compareRow(now, facts, row), leader: row.leader }))
    : compareExposed(now, facts, []).map((each) => ({ ...each, leader: -1 }))
  const found = compared.flatMap(({ name, behind, whole, eligible, leader }) => {
    const leads = ({ copy }: Behind): boolean => running.has(copy.broker) && (leader < 0 || leader === copy.broker)
    // Without the table, the running broker may be the one with the right topic id.
    const lacking = behind.find((each) => each.harmful && each.lost && leads(each) && (eligible !== null || each.copy.damage !== 'foreign'))
    return lacking === undefined || !whole.some((copy) => copy.broker === broker) ? [] : [{ name, lacking }]
  })
  const [first] = found
  if (first === undefined) return null
  const details = found.map(({ name, lacking }) => describeBehind(name, lacking))
  return asLoss(lacksAtLeader(broker, details), namesOf(found), stopLeader(first.lacking.copy.broker))
}

/** One refusal that names every partition, so that a force covers none unseen. */
const combine = (refusals: readonly (Refusal | null)[]): Refusal | null => {
  const all = refusals.filter((each) => each !== null)
  const [first] = all
  if (first === undefined || all.length === 1) return first ?? null
  return asLoss(all.map(({ because }) => because).join('; '), [...new Set(all.flatMap(({ protects }) => protects))], first.instead ?? '')
}

const checkBroker = (now: Survey, facts: ReplicaFacts, broker: number): readonly (Refusal | null)[] => {
  // G2 judges a disk that is empty or not mounted.
  if (!diskOf(memberOfBroker(now, broker)).fit) return []
  const mayLead = compareExposed(now, facts, [broker]).filter(({ replicas, eligible }) => (eligible ?? replicas).includes(broker))
  return [
    checkUnread(facts, mayLead, broker),
    checkDamaged(mayLead, broker),
    checkBehind(now, mayLead, broker),
    checkEmptied(mayLead, broker),
    checkLeaders(now, facts, broker),
    checkRunning(now, facts, broker),
  ]
}

/** The broker on this node, if it has one. */
export const brokersOn = ({ brokers }: Survey, members: readonly string[]): readonly number[] =>
  brokers.known ? brokers.value.flatMap(({ id, member }) => (member.known && members.includes(member.value) ? [id] : [])) : []

/** The broker, and those that its StatefulSet starts with it. */
export const startingWith = (now: Survey, broker: number): readonly number[] => {
  const member = memberOfBroker(now, broker)
  const company = member === undefined || !now.members.known ? [] : companyOf(member, now.members.value).map(({ name }) => name)
  return [broker, ...brokersOn(now, company)]
}

/** `starting`: the brokers that the step starts. */
export const recordsKept = <T>(facts: () => ReplicaFacts, starting: (now: Survey, target: T) => readonly number[]): Guard<T> => ({
  name: 'UNCLEAN',
  check: (now, target) => combine(starting(now, target).flatMap((broker) => checkBroker(now, facts(), broker))),
})

export const recordsKeptAtStart = <T extends BrokerTarget>(facts: () => ReplicaFacts): Guard<T> =>
  recordsKept(facts, (now, { broker }) => startingWith(now, broker))

/** If the platform restarts every stopped node, a stop is also a start. */
export const recordsKeptIfRevived = <T extends BrokerTarget>(facts: () => ReplicaFacts): Guard<T> =>
  recordsKept(facts, (now, { broker }) => (memberOfBroker(now, broker)?.revives === 'always' ? [broker] : []))

/** With ZooKeeper, a broker never replicates a partition whose folder has another topic id (INCONSISTENT_TOPIC_ID). null: it has no such folder. */
export const foreignFolders = ({ coordination, partitions }: Survey, { disks }: ReplicaFacts, broker: number): Resolution<never> | null => {
  const listing = disks.get(broker)
  if (listing?.known !== true || !partitions.known || !coordination.known || coordination.value.kind === 'kraft') return null
  const foreign = hosting(partitions.value, broker)
    .filter((row) => copyOn(broker, listing.value, { ...row, topicId: partitions.value.topic(row.topic)?.id ?? null }, false).damage === 'foreign')
    .map(partitionName)
  if (foreign.length === 0) return null
  return {
    blocked: `on broker ${broker}, the folder ${few(foreign)} has the id of another topic. The broker would never serve or copy that partition`,
    hint: 'move that folder out of the log directory, or correct its partition.metadata. Then run this again',
  }
}
