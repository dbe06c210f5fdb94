// Advises on a broker that runs and is registered, but does not answer kdr. It hangs, most often on a stalled disk,
// or its ports are blocked, or only kdr cannot reach it. status.ts decides what kdr can prove.

import { advise, adviseLongerTimeout, kdr, type Message } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { hasFacts, listAllBrokerIds } from '../../model/facts.ts'
import { findBrokerById, type Survey } from '../../model/survey.ts'
import { getZooKeeperView } from '../survey-views.ts'
import { isBrokerUp, isHungWhileRegistered, isSilentWithoutProof } from './status.ts'

export const adviseDiskRepair = (brokers: readonly number[]): string =>
  `repair the ${brokers.length === 1 ? 'disk' : 'disks'} of ${nameBrokers(brokers)} (see dmesg and the storage system)`

export const advisePortCheck = (brokers: readonly number[]): string =>
  `check whether a firewall or a network policy blocks the ports of ${nameBrokers(brokers)}. ` +
  `If not, ${adviseDiskRepair(brokers)}`

/** Whether the only evidence against the broker is that its peers cannot connect to it. It may well be running. */
export const isOnlyUnreached = (now: Survey, id: number): boolean =>
  isHungWhileRegistered(now, id) && findBrokerById(now, id)?.droppedBy === undefined

export const adviseHangRepair = (now: Survey, brokers: readonly number[]): string =>
  brokers.some((id) => isOnlyUnreached(now, id)) ? advisePortCheck(brokers) : adviseDiskRepair(brokers)

/** Whether the broker is registered and has had the time to start, but does not answer kdr. */
export const staysUnreachable = (now: Survey, id: number): boolean =>
  isSilentWithoutProof(now, id) || isHungWhileRegistered(now, id)

/** Returns the controller of a ZooKeeper cluster if it is silent, and otherwise null. No ISR shrinks while it hangs. */
export const findSilentController = (now: Survey): number | null => {
  const controller = getZooKeeperView(now)?.controller
  const id = controller?.known ? controller.value : null
  return id !== null && isSilentWithoutProof(now, id) ? id : null
}

/** Leaves the stop to the operator. It names no next command, because the broker may serve its clients. */
export const adviseOnSilentBroker = (broker: number): Message =>
  advise`check whether clients can write to the partitions that broker ${broker} leads. If they can, check the network
    between kdr and that broker, or give it more time: ${adviseLongerTimeout()}. If they cannot, restart it:
    ${kdr('recover', 'single-broker', '--broker', broker)}`

/** Returns that advice if one broker is silent while all others are up, and otherwise null. */
export const findSilentBrokerAdvice = (now: Survey): Message | null => {
  if (!hasFacts(now, 'brokers', 'partitions')) return null
  const ids = listAllBrokerIds(now)
  const [broker, ...others] = ids.filter((id) => !isBrokerUp(now, id))
  return broker !== undefined && others.length === 0 && ids.length > 1 && isSilentWithoutProof(now, broker)
    ? adviseOnSilentBroker(broker)
    : null
}
