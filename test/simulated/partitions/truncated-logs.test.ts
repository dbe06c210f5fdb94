// A log that comes back shorter under the same topic id: kdr names the backup that has its earlier records.
import { expect, it } from 'vitest'
import { chooseLatest } from '../../../src/backup/choose/latest.ts'
import { findOmittedTopics } from '../../../src/backup/open/omissions.ts'
import { topicScenario } from '../../../src/scenarios/topic/index.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { numbered, Shop } from '../data-recovery-setup.ts'
import { backUpSimulation } from '../restore-setup.ts'

const listLacks = async ({ store }: Shop, topics: readonly string[] = []) => {
  const latest = await chooseLatest(store, { identify: async () => null }, NO_ABORT)
  return (await findOmittedTopics({ store, keyring: null }, latest, { topics }, NO_ABORT)).lacks
}

it.each(['incremental', 'full'] as const)(
  'kdr names the last backup that still has the records of a log that was truncated before the next %s backup',
  async (type) => {
    const shop = new Shop()
    await shop.backUp()
    await shop.send(numbered('old', 30))
    const name = await backUpSimulation(shop.simulation, shop.store, type)
    expect(await listLacks(shop)).toEqual([])
    const cluster = shop.simulation.state
    const partition = cluster.partition('orders', 0) ?? expect.unreachable()
    for (const broker of partition.replicas) cluster.getLog(broker, partition).records.length = 0
    await shop.send(numbered('new', 3))
    await backUpSimulation(shop.simulation, shop.store, type)
    await shop.send(numbered('newer', 60))
    await shop.backUp()
    expect(await listLacks(shop)).toEqual([
      { what: 'the truncated records of orders', why: expect.stringContaining(`restore ${name} all --topic orders`) },
    ])
    expect(await listLacks(shop, ['other'])).toEqual([])
    expect(await shop.recover(topicScenario)).toMatchObject({ outcome: 'refused', why: expect.stringContaining(name) })
  },
)
