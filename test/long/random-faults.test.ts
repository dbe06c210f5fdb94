// Random faults on real brokers, with `kdr recover` alone. KDR_SEED=7,12 plays other seeds: odd ones with KRaft, even
// ones with ZooKeeper. KDR_PLAN replaces their faults.
import { groupBy } from '../../src/collections.ts'
import { describeRealEpisodes } from '../chaos/real-episodes.suite.ts'

const SEEDS = process.env['KDR_SEED']?.split(',').map(Number) ?? [654123, 407183, 717669, 892796, 297144, 193566]

for (const [kafka, seeds] of groupBy(SEEDS, (seed) => (seed % 2 === 1 ? '4' : '3.5')))
  describeRealEpisodes(kafka, seeds)
