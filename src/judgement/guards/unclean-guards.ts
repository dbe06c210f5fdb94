// UNCLEAN: no broker starts while a stale replica could be elected without the operator's consent (KIP-106), or while that is not known.
import type { Guard, Refusal } from '../../engine/step.ts'
import { mayLead } from '../../model/may-lead.ts'
import { type PartitionRow, type PartitionTable, partitionName } from '../../model/partitions.ts'
import { memberOfBroker, type Survey, unmatchedBrokers } from '../../model/survey.ts'
import { few } from '../diagnosis/evidence.ts'
import { brokerStatus, quorumHeld } from '../diagnosis/status.ts'
import { type BrokerTarget, blind, hosting, isOfQuorum, refusal } from './refusals.ts'

/** A partition without a leader that the controller would not normally give to this replica. With unclean election on it would, although the replica lacks records (KafkaController, KIP-106). */
const couldBeStale = (row: PartitionRow, broker: number): boolean => row.leader < 0 && mayLead(row)?.includes(broker) !== true

/** The controller might elect it if unclean election is on, or if the last known ISR is not known. */
export const staleCouldWin = (table: PartitionTable, row: PartitionRow, broker: number): boolean => {
  const unclean = table.topic(row.topic)?.uncleanElection
  return couldBeStale(row, broker) && (unclean === undefined || (unclean.known ? unclean.value : mayLead(row) === null))
}

const UNSEEN = 'if it starts now, it could lead although it lacks records, and the other replicas would delete theirs'

/** If there is no other broker, none can have more records. */
const isAlone = (now: Survey, broker: number): boolean =>
  now.brokers.known && now.brokers.value.length === 1 && now.brokers.value[0]?.id === broker && now.members.known && unmatchedBrokers(now).length === 0

const KEY = 'unclean.leader.election.enable'

/**
 * Without a quorum it is not known which replicas are in sync, and a node of that quorum has to start to bring it back. So this refuses
 * only if a broker's own configuration file switches unclean election on. Kafka's default is off.
 */
const checkByFile = (now: Survey, broker: number): Refusal | null => {
  const members = now.members.known ? now.members.value.filter(({ roles }) => roles.includes('broker')) : []
  const on = members.filter(({ configured }) => configured?.known === true && configured.value[KEY]?.trim().toLowerCase() === 'true').map(({ name }) => name)
  if (on.length === 0) return null
  const because = `${KEY}=true is in the configuration of ${few(on)}, and without a quorum it is not known which replicas are in sync: ${UNSEEN}`
  return {
    ...refusal('UNCLEAN', because, [`broker ${broker}`]),
    force: { as: 'lose-data', partitions: [] },
    instead: `set ${KEY}=false in the configuration of ${few(on)}`,
  }
}

/** If kdr cannot tell whether unclean election is on, a broker that it could elect starts only after the operator has typed the possible loss. */
export const checkUnsure = (now: Survey, { broker }: BrokerTarget): Refusal | null => {
  if (!now.partitions.known) {
    if (isAlone(now, broker)) return null
    if (!quorumHeld(now) && isOfQuorum(now, memberOfBroker(now, broker))) return checkByFile(now, broker)
    const because = `kdr cannot tell which replicas are in sync, or whether unclean election is on (${now.partitions.why}): ${UNSEEN}`
    return blind('UNCLEAN', because, [`broker ${broker}`])
  }
  const table = now.partitions.value
  const unsure = hosting(table, broker).filter((row) => couldBeStale(row, broker) && table.topic(row.topic)?.uncleanElection.known !== true)
  if (unsure.length === 0) return null
  const partitions = unsure.map(partitionName)
  const because = `these partitions have no leader, broker ${broker} is not in their last known ISR, and kdr cannot tell whether unclean election is on: ${UNSEEN}`
  const first = [...new Set(unsure.flatMap((row) => mayLead(row) ?? []))]
  const instead = `${first.length === 0 ? '' : `start broker ${few(first)} first; or `}make sure that ${KEY} is false in the configuration file of every broker`
  return { ...blind('UNCLEAN', because, partitions, instead), force: { as: 'lose-data', partitions } }
}

const checkUnclean = (now: Survey, target: BrokerTarget): Refusal | null => {
  // Without a broker that answers, kdr cannot switch it off yet. G2 then judges each partition by its last known ISR.
  const answered = now.brokers.known && now.brokers.value.some(({ id }) => brokerStatus(now, id).status === 'up')
  const topics = answered && now.partitions.known ? now.partitions.value.topics : []
  const on = topics.filter(({ uncleanElection }) => uncleanElection.known && uncleanElection.value).map(({ name }) => name)
  if (on.length === 0) return checkUnsure(now, target)
  return {
    ...refusal('UNCLEAN', `unclean election is on for ${few(on)}: if broker ${target.broker} starts now, it could lead although it lacks records`, on),
    instead: `kafka-configs --alter --topic <topic> --add-config ${KEY}=false, then run this again`,
  }
}

/** Cannot be forced if unclean election is on. If that is only not known, it can be forced as a loss of data. */
export const uncleanOff = <T extends BrokerTarget>(): Guard<T> => ({ name: 'UNCLEAN', check: checkUnclean })

/** For any start: a replica that is elected unnoticed may be stale. */
export const knownClean = <T extends BrokerTarget>(): Guard<T> => ({ name: 'UNCLEAN', check: checkUnsure })
