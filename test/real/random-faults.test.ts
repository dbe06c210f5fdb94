// Two episodes on real brokers in each mode. test/long has more, and plays other seeds.
import { describeRealEpisodes } from '../chaos/real-episodes.suite.ts'

describeRealEpisodes('4', [
  [103, 'rollback:b1 wait:1 @0:killkdr'],
  [407183, 'rollback:b2 wait:1 powercut:all wait:1 wipe:b1 wait:11'],
])

describeRealEpisodes('3.5', [
  [297144, 'kill:all wait:1 kill:all wait:11 @6:killkdr'],
  [881202, 'transact powercut:all wait:1 isolate:b3 wait:11 @5:kill:q3'],
])
