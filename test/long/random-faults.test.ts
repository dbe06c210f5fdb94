// Random faults on real brokers, with `kdr recover` alone. KDR_SEED=7,12 plays other seeds: odd ones with KRaft, even
// ones with ZooKeeper. KDR_PLAN replaces their faults.
import { chooseEpisodes } from '../chaos/plan.ts'
import { describeRealEpisodes } from '../chaos/real-episodes.suite.ts'

const EPISODES = chooseEpisodes([
  [654123, 'hang:b2 wait:11 blackout:all wait:11 @5:start'],
  [717669, 'wipe:b2 wait:1 blackout:all wait:11 wipe:q1 wait:1'],
  [892796, 'wipe:b3 wait:1 readonly:b1 wait:1'],
  [193566, 'reassign rollback:b3 wait:1 wipe:b1 wait:1'],
  [50303, 'transact compact kill:q2,q3 wait:13 powercut:all wait:11'],
  [770008, 'compact isolate:b2 wait:1 @0:killkdr'],
  [770011, 'transact compact kill:q2,q3 wait:1 kill:b2 wait:11 @diagnosed:restart:b2'],
])

for (const [kafka, episodes] of Map.groupBy(EPISODES, ([seed]) => (seed % 2 === 1 ? '4' : '3.5')))
  describeRealEpisodes(kafka, episodes)
