// One short episode on real brokers: a broker comes back on an older disk, and kdr is killed during its recovery.
import { describeRealEpisodes } from '../chaos/real-episodes.suite.ts'

describeRealEpisodes('4', [[103, 'rollback:b1 wait:1 @0:killkdr']])
