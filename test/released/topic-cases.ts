// The simulated incidents in which 0.10.0 wrote the journals of `kdr recover topic`.

import { addSimAcls } from '../../src/adapters/simulated/cluster.ts'
import { ALLOW_EVERYONE_KEY } from '../../src/model/contents.ts'
import type { DataRecoveryOptions } from '../../src/steps/data-context.ts'
import { parseAcl } from '../simulated/authorizer.ts'
import { numbered, Shop } from '../simulated/data-recovery-setup.ts'

const [OLD, NEW] = [numbered('old', 30), numbered('new', 12)]

interface TopicCase {
  readonly id: string
  /** Harms the topic after its backup, and returns the flags of the recovery. */
  readonly harm: (shop: Shop) => Promise<Partial<DataRecoveryOptions>>
  /** The keys that the topic has after its recovery. */
  readonly keys: readonly string[]
  /** The appended keys, of which the group `billing` had read some. */
  readonly repeated?: readonly string[]
}

/** Both groups read all but the last 4 records of the new topic. */
const recreate = async (shop: Shop) => {
  await shop.break('recreate-topic')
  await shop.send(NEW)
  for (const group of ['billing', 'slow']) await shop.consume(group, 4)
  return {}
}

export const TOPIC_CASES: readonly TopicCase[] = [
  { id: 'deleted', keys: OLD, harm: (shop) => shop.break('delete-topic').then(() => ({})) },
  { id: 'recreated', keys: [...OLD, ...NEW], repeated: NEW, harm: recreate },
  {
    // This kdr keeps clients out with ACLs, which 0.10.0 did not do.
    id: 'acls',
    keys: [...OLD, ...NEW],
    repeated: NEW,
    harm: async (shop) => {
      await recreate(shop)
      const acls = new Map()
      addSimAcls(acls, [parseAcl('ALLOW User:app ALL TOPIC *')])
      Object.assign(shop.simulation.state.security, { acls })
      // The backup has no ACL. So the topic was open to all, and that ACL admits no new reader.
      shop.simulation.state.hooks.files = { [ALLOW_EVERYONE_KEY]: 'true' }
      return {}
    },
  },
  {
    id: 'purged',
    keys: [...OLD, ...NEW],
    harm: async (shop) => {
      await shop.purge()
      await shop.send(NEW)
      return { restorePurged: true }
    },
  },
  {
    id: 'to-time',
    keys: [...OLD, ...NEW],
    harm: async (shop) => {
      await shop.send(NEW)
      const toTime = shop.simulation.clock.now()
      await shop.send(numbered('bad', 7))
      await shop.consume('billing')
      return { toTime }
    },
  },
]

export const openTopicCase = async ({ harm }: TopicCase) => {
  const shop = new Shop()
  await shop.send(OLD)
  await shop.consume('billing')
  await shop.consume('slow', 2)
  await shop.backUp()
  return { shop, flags: await harm(shop) }
}
