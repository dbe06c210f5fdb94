// Finds brokers that the quorum has dropped while clients still reach them. Such a broker never learns that its
// partitions have new leaders. It acknowledges writes with acks=1, and deletes them when it rejoins as a follower.
import type { SurveyWith } from '../../model/facts.ts'
import { isKnownFalse, isKnownTrue } from '../../model/known.ts'
import { getBrokerStatus, hasQuorum } from './status.ts'

export const listCutOffBrokers = (now: SurveyWith<'brokers'>): readonly number[] =>
  now.brokers.value
    .filter(
      ({ registered, reachable, uninformed }) => isKnownFalse(registered) && isKnownTrue(reachable) && !uninformed,
    )
    .map(({ id }) => id)
    .filter((id) => hasQuorum(now) && getBrokerStatus(now, id).status !== 'starting')
