// kdr blocks writes before it deletes a topic, so that no acknowledged record is lost with it.
import { describe, expect, it } from 'vitest'
import { loadManifestPair } from '../../../src/backup/read/read-archive.ts'
import { readJournal } from '../../../src/engine/journal.ts'
import { checkLeftChanges } from '../../../src/engine/left-changes/check.ts'
import { describeLeftChanges } from '../../../src/engine/left-changes/describe.ts'
import { readTemporaryChanges } from '../../../src/engine/left-changes/journal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { known } from '../../../src/model/known.ts'
import { topicScenario } from '../../../src/scenarios/topic/index.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { abandon, killRebuild, listTopics, openLoss } from '../abandon-topics-setup.ts'
import { numbered, Shop } from '../data-recovery-setup.ts'
import { openSimulation } from '../harness.ts'
import { composeRestore } from '../restore-setup.ts'
import type { Simulation } from '../simulation.ts'

const [OLD, NEW] = [numbered('old', 9), numbered('new', 3)]
const ALL = [...OLD, ...NEW].sort()
const PURGED = { restorePurged: true } as const
const OWN = { 'retention.ms': '86400000', 'max.message.bytes': '5000000' }
const WARNING = 'during the deletion is lost'

const getConfigs = ({ state }: Simulation, topic = 'orders') =>
  Object.fromEntries(state.topics.get(topic)?.configs ?? [])
const listKeys = async (shop: Shop) => (await shop.readKeys()).flat().sort()

const openPurged = async () => {
  const shop = new Shop()
  await shop.simulation.write.restore.alterTopics(new Map([['orders', OWN]]), NO_ABORT)
  await shop.send(OLD)
  await shop.backUp()
  await shop.purge()
  await shop.send(NEW)
  return shop
}

/** Runs `work` once, right before kdr's request to delete this topic. */
const beforeDeletion = ({ write: { restore } }: Simulation, topic: string, work: () => unknown): void => {
  const { deleteTopics } = restore
  const hooked: typeof deleteTopics = async (topics, signal) => {
    if (topics.includes(topic)) {
      Object.assign(restore, { deleteTopics })
      await work()
    }
    return deleteTopics(topics, signal)
  }
  Object.assign(restore, { deleteTopics: hooked })
}

/** Lets `answer` stand in for Kafka at each request that sets the limit to 0. */
const atBlock = (
  { write: { restore } }: Simulation,
  answer: (send: () => ReturnType<typeof restore.alterTopics>, keys: readonly string[]) => ReturnType<typeof send>,
): void => {
  const { alterTopics } = restore
  const hooked: typeof alterTopics = (changes, signal) => {
    const block = [...changes.values()].find((each) => each['max.message.bytes'] === '0')
    return block ? answer(() => alterTopics(changes, signal), Object.keys(block)) : alterTopics(changes, signal)
  }
  Object.assign(restore, { alterTopics: hooked })
}

/** Returns `acknowledged`, or the error of the write. */
const writeLate = ({ write }: Simulation, topic = 'orders'): Promise<string> =>
  write.kafka
    .append({ topic, partition: 0 }, [{ key: Buffer.from('late'), value: null }], NO_ABORT)
    .then(() => 'acknowledged', String)

const recover = async (shop: Shop) => {
  const result = await shop.recover(topicScenario, PURGED)
  return {
    ...result,
    questions: result.gates.map(({ text }) => text.join('\n')).filter((text) => text.includes('delete')),
  }
}

const killBlocked = async (shop: Shop): Promise<string> => {
  const { simulation } = shop
  beforeDeletion(simulation, 'orders', () => simulation.kill())
  await expect(shop.recover(topicScenario, PURGED)).rejects.toThrow('killed')
  shop.simulation = simulation.reboot()
  await shop.simulation.clock.sleep(1000)
  expect(getConfigs(shop.simulation)['max.message.bytes']).toBe('0')
  return shop.simulation.store.list()[0] ?? ''
}

describe('a late producer', () => {
  it('gets an error after the last comparison', async () => {
    const shop = await openPurged()
    let answer = ''
    beforeDeletion(shop.simulation, 'orders', async () => (answer = await writeLate(shop.simulation)))
    const { exit, why, questions } = await recover(shop)
    expect([exit, await listKeys(shop), getConfigs(shop.simulation)], why).toEqual(['ok', ALL, OWN])
    expect(answer).toContain('MESSAGE_TOO_LARGE')
    expect(questions.join()).not.toContain(WARNING)
  })

  it('keeps the topic if it comes just before the block, which kdr then lifts', async () => {
    const shop = await openPurged()
    atBlock(shop.simulation, (send) => writeLate(shop.simulation).then(send))
    const { why, verdict } = await recover(shop)
    expect(why).toContain('1 record that the saved copy lacks')
    expect([await listKeys(shop), getConfigs(shop.simulation)]).toEqual([['late', ...NEW], OWN])
    expect(verdict.left?.map(({ kind }) => kind) ?? []).not.toContain('blocked-topics')
  })

  it('keeps the topic with a record that only the leader has', async () => {
    const shop = await openPurged()
    const { kafka } = shop.simulation.ports
    const { offsets } = kafka
    const ahead: typeof offsets = async (query, ...rest) =>
      (await offsets(query, ...rest)).map((row) =>
        query.kind === 'local-end' && row.offset.known && row.topic === 'orders' && row.partition === 0
          ? { ...row, offset: known(row.offset.value + 1n, 'test') }
          : row,
      )
    atBlock(shop.simulation, (send) => Object.assign(kafka, { offsets: ahead }) && send())
    expect((await recover(shop)).why).toContain('1 record that the saved copy lacks')
  })

  it('gets an error from kdr runs abandon, also behind the fence', async () => {
    const loss = await openLoss(true)
    const run = await killRebuild(loss, 'find-written-topics')
    let answer = ''
    beforeDeletion(loss.simulation, 'people', async () => (answer = await writeLate(loss.simulation, 'people')))
    const { exit, why } = await abandon(loss, run, { topics: 'delete' })
    expect([exit, listTopics(loss), answer], why).toEqual(['ok', [], expect.stringContaining('MESSAGE_TOO_LARGE')])
  })
})

it('deletes nothing while a leader lacks the limit', async () => {
  const shop = await openPurged()
  Object.assign(shop.simulation.ports.kafka, { topicConfigsOnNode: async () => new Map(Object.entries(OWN)) })
  expect((await recover(shop)).why).toContain('could not see that every leader of orders refuses writes')
  expect([await listKeys(shop), getConfigs(shop.simulation)]).toEqual([NEW, OWN])
})

describe('a topic without the block', () => {
  const refuse = async () => new Map([['orders', 'POLICY_VIOLATION: too small']])

  it.each([
    ['refuses', refuse, 'POLICY_VIOLATION'],
    ['ignores', async () => new Map<string, string>(), 'ignores the limit'],
  ])('is deleted after a second question if the cluster %s the limit', async (_, answer, reason) => {
    const shop = await openPurged()
    atBlock(shop.simulation, answer)
    const { exit, why, questions } = await recover(shop)
    expect([exit, await listKeys(shop)], why).toEqual(['ok', ALL])
    expect(questions.map((text) => text.includes(WARNING) && text.includes(reason))).toEqual([false, true])
  })

  it('is not one whose cluster only refuses the first marker', async () => {
    const shop = await openPurged()
    atBlock(shop.simulation, (send, keys) => (keys.includes('flush.ms') ? refuse() : send()))
    const { exit, why, questions } = await recover(shop)
    expect([exit, questions.join().includes(WARNING)], why).toEqual(['ok', false])
  })

  it.each([
    ['__transaction_state', 'transactions hanging'],
    ['mm2-offset-syncs.b.internal', 'MirrorMaker'],
  ])('keeps the warning if the block would do harm (%s)', async (name, reason) => {
    const shop = await openPurged()
    const { ports, write } = shop.simulation
    await write.restore.createTopics([{ name, partitions: 1, replicationFactor: 3, configs: {} }], NO_ABORT)
    const committed = { producerId: 7n, producerEpoch: 0, lastTimestamp: 0, coordinatorEpoch: 0, openSince: null }
    const producers: typeof ports.kafka.producers = async (rows) =>
      rows.map((at) => ({ ...at, producers: known([committed], 'test') }))
    Object.assign(ports.kafka, { producers })
    atBlock(shop.simulation, () => Promise.reject(new Error('no block may be set')))
    const { exit, why, questions } = await recover(shop)
    expect([exit, questions], why).toEqual(['ok', [expect.stringMatching(`${WARNING}.*${reason}`)]])
  })
})

describe('a kdr that is killed while the block is set', () => {
  it('has left a change, whose command has the own limit, and a resume finishes', async () => {
    const shop = await openPurged()
    const run = await killBlocked(shop)
    const { deps } = await shop.compose(topicScenario, PURGED, { takeOver: run })
    const survey = await deps.observe(['partitions', 'contents', 'restore-signs'], null, NO_ABORT)
    const changes = readTemporaryChanges(readJournal(shop.simulation.store.find(run)).lines)
    const left = describeLeftChanges(checkLeftChanges(changes, survey), {
      survey,
      commands: deps.ports.platform.commands,
    })
    expect(left).toMatchObject([
      { kind: 'blocked-topics', command: expect.stringContaining('max.message.bytes=5000000') },
    ])

    const { exit, why } = await executeRun(deps, run)
    expect([exit, await listKeys(shop), getConfigs(shop.simulation)], why).toEqual(['ok', ALL, OWN])
  })

  it('is followed by a resume that lifts the block if it may not delete', async () => {
    const shop = await openPurged()
    const run = await killBlocked(shop)
    const { deps } = await shop.compose(topicScenario, PURGED, { takeOver: run })
    const ask: typeof deps.approver.ask = async () => ({ approved: false, why: 'declined' }) as never
    await executeRun({ ...deps, approver: { ...deps.approver, ask } }, run)
    expect([await listKeys(shop), getConfigs(shop.simulation)]).toEqual([NEW, OWN])
  })

  it.each(['keep', 'delete'] as const)('can be abandoned with --topics %s, which lifts the block', async (topics) => {
    const shop = await openPurged()
    const { exit, why } = await abandon(shop, await killBlocked(shop), { topics, producersStopped: true })
    expect([exit, await listKeys(shop), getConfigs(shop.simulation)], why).toEqual(['ok', NEW, OWN])
  })

  it('misleads neither a backup nor a run without its journal', async () => {
    const shop = await openPurged()
    const run = await killBlocked(shop)
    const name = await shop.backUp()
    expect(JSON.stringify(await loadManifestPair(shop.store, name, NO_ABORT))).not.toContain('90000537')
    const other = openSimulation({ topics: [], groups: [] })
    await executeRun(composeRestore(other, shop.store, { name }).deps)
    expect(getConfigs(other)).toEqual(OWN)

    const { exit, why } = await shop.recover(topicScenario, PURGED, { takeOver: run, history: undefined })
    expect([exit, await listKeys(shop), getConfigs(shop.simulation)], why).toEqual(['ok', ALL, OWN])
  })

  it('does not keep the next rebuild from continuing the load', async () => {
    const loss = await openLoss(true)
    const run = await killRebuild(loss, 'load-data')
    const { simulation } = loss
    beforeDeletion(simulation, 'people', () => simulation.kill())
    await expect(abandon(loss, run, { topics: 'delete' })).rejects.toThrow('killed')
    loss.simulation = simulation.reboot()
    expect(getConfigs(loss.simulation, 'people')['max.message.bytes']).toBe('0')
    const { exit, why } = await loss.run({ takeOver: loss.simulation.store.list()[0] ?? '' })
    expect(exit, why).toBe('ok')
    await loss.expectAllRecords()
    expect(JSON.stringify(getConfigs(loss.simulation, 'people'))).not.toContain('90000537')
  })
})
