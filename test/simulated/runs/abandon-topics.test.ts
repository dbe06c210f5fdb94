// What `kdr runs abandon` does with the topics of an unfinished restore, and how the next restore continues.

import { describe, expect, it, vi } from 'vitest'
import { UNMANAGED_BY_KDR } from '../../../src/adapters/kubernetes/strimzi/topics.ts'
import { createDrillApprover } from '../../../src/engine/approval.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { selectFenceAcls, toFenceMarker } from '../../../src/model/fence-acls.ts'
import { topicScenario } from '../../../src/scenarios/topic/index.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import {
  APP_ACLS,
  abandon,
  composeTopicAbandon,
  killRebuild,
  listAcls,
  listCopies,
  listTopics,
  openLoss,
  readNamedCopies,
} from '../abandon-topics-setup.ts'
import { parseAcl } from '../authorizer.ts'
import { numbered, Shop } from '../data-recovery-setup.ts'
import { onceAt, openLiveLoss } from '../live-clients-setup.ts'
import { SimOperators } from '../operators.ts'
import { dumpAllPartitions, dumpPartition, SOURCE_TOPICS } from '../restore-setup.ts'

const ALL = ['empty', 'orders', 'people']
/** The first task after the load. */
const LOADED = 'find-written-topics'
const DELETE = { topics: 'delete' } as const
const CONFIRMED = { ...DELETE, producersStopped: true }

const openLoaded = async (isFenced: boolean) => {
  const loss = await openLoss(isFenced)
  return { loss, run: await killRebuild(loss, LOADED) }
}

it('changes nothing without a choice, nor in a dry run', async () => {
  const { loss, run } = await openLoaded(false)
  const { length } = loss.simulation.world.effects
  expect(await abandon(loss, run, {})).toMatchObject({ exit: 'refused', hint: expect.stringContaining('--topics') })
  for (const topics of ['keep', 'delete'] as const) {
    const { deps } = await composeTopicAbandon(loss, run, { topics })
    const { exit, why, changes } = await rehearse({ ...deps, isDryRun: true })
    expect([exit, changes[0]?.key], why).toEqual(['ok', `abandon-${topics}-topics`])
  }
  expect([loss.simulation.world.effects.length, await listCopies(loss)]).toEqual([length, []])
})

describe('--topics delete', () => {
  it('needs neither a copy nor a confirmation behind the fence, which the next rebuild lifts', async () => {
    const { loss, run } = await openLoaded(true)
    const fence = listAcls(loss)
    const { exit, why } = await abandon(loss, run, DELETE)
    expect([exit, listTopics(loss), await listCopies(loss), listAcls(loss)], why).toEqual(['ok', [], [], fence])
    // As if only the first backup had had these two.
    const others = ['DENY User:* ALL TOPIC gone*', 'DENY User:* READ GROUP gone'].map(parseAcl)
    await loss.simulation.write.restore.createAcls([...others, ...others.map(toFenceMarker)], NO_ABORT)
    expect((await loss.run()).exit).toBe('ok')
    await loss.expectAllRecords()
    expect(listAcls(loss)).toEqual(APP_ACLS)
  })

  it.each([false, true])(
    'saves what a client wrote, and waits for a confirmation (DENY ACLs: %s)',
    async (isFenced) => {
      const loss = await openLoss(isFenced)
      const run = await killRebuild(loss, 'load-data')
      await loss.write('people', 0, 5)
      const first = await abandon(loss, run, DELETE)
      expect([first.hint, listTopics(loss)], first.why).toEqual([expect.stringContaining('--producers-stopped'), ALL])

      const second = await abandon(loss, run, { ...DELETE, resume: first.run })
      expect([second.exit, listTopics(loss)], second.why).toEqual(['ok', []])
      expect(await readNamedCopies(loss, second.toDo, 'people')).toContain('live-0')
      const copies = await listCopies(loss)
      expect(copies).toHaveLength(1)

      const rebuilt = await loss.run()
      expect(JSON.stringify(rebuilt.verdict.followUps), rebuilt.why).toContain(copies[0])
      expect(await dumpAllPartitions(loss.simulation)).toEqual(loss.before)
    },
  )

  it('saves the topics if their backup is gone', async () => {
    const { loss, run } = await openLoaded(true)
    const removeBackup = () => loss.store.objects.clear()
    expect((await abandon(loss, run, { ...DELETE, atQuestion: removeBackup })).why).toContain('unsaved-records')
    expect(listTopics(loss)).toEqual(ALL)
    const { exit, why, toDo } = await abandon(loss, run, DELETE)
    expect([exit, listTopics(loss)], why).toEqual(['ok', []])
    expect(await readNamedCopies(loss, toDo, 'people')).toBe(loss.before['people-0']?.join('\n'))
  })

  it('deletes nothing if the fence is removed during the question', async () => {
    const { loss, run } = await openLoaded(true)
    const atQuestion = () => loss.simulation.write.restore.deleteAcls(selectFenceAcls(listAcls(loss)), NO_ABORT)
    expect([(await abandon(loss, run, { ...DELETE, atQuestion })).exit, listTopics(loss)]).toEqual(['refused', ALL])
  })

  it.each(['gate.asked', 'step.intent'])('keeps a topic that gets a record at the journal line %s', async (type) => {
    const { loss, run } = await openLoaded(false)
    let writing = Promise.resolve()
    const onEvent = (event: RunEvent) => {
      const isDue = event.type === type && 'step' in event && event.step === 'abandon-delete-topics'
      if (isDue) writing = loss.write('people')
    }
    // The record is acknowledged before kdr next asks for the topics.
    const { deps } = await composeTopicAbandon(loss, run, { ...CONFIRMED, onEvent })
    const { backup } = deps.ports
    const topics: typeof backup.topics = (...given) => writing.then(() => backup.topics(...given))
    const first = await executeRun({ ...deps, ports: { ...deps.ports, backup: { ...backup, topics } } })
    expect(first.why).toMatch(/lacks some records of people|still writes \[people/)
    expect(listTopics(loss)).toContain('people')
    expect(await readNamedCopies(loss, (await abandon(loss, run, CONFIRMED)).toDo, 'people')).toContain('live-0')
  })

  it('neither saves nor deletes a topic that still grows, whatever the operator confirms', async () => {
    const { loss, run } = await openLoaded(false)
    const { deps } = await composeTopicAbandon(loss, run, CONFIRMED)
    const observe: typeof deps.observe = (...given) => loss.write('people').then(() => deps.observe(...given))
    expect((await executeRun({ ...deps, observe })).why).toContain('running-producers')
    expect([listTopics(loss), await listCopies(loss)]).toEqual([ALL, []])
  })

  it('leaves an opened topic, and prints the command that replaces it', async () => {
    const loss = await openLoss(false)
    const run = await killRebuild(loss, LOADED, { backup: { first: ['people'] } })
    await loss.write('people')
    const { toDo, why } = await abandon(loss, run, CONFIRMED)
    expect(listTopics(loss), why).toEqual(['people'])
    expect(toDo).toContain('--existing recreate --topic people')
    const rebuilt = await loss.run()
    expect(rebuilt.exit, rebuilt.why).toBe('ok')
    await loss.expectAllRecords()
  })

  it('leaves the fence of a later rebuild on a topic that the run had opened', async () => {
    const loss = await openLoss(true)
    const run = await killRebuild(loss, LOADED, { backup: { first: ['orders'] } })
    await abandon(loss, run, CONFIRMED)
    await loss.simulation.write.restore.deleteTopics(['orders'], NO_ABORT)
    await killRebuild(loss, LOADED)
    const fence = listAcls(loss)
    expect(fence.map(({ resourceName }) => resourceName)).toContain('orders')
    const { exit, why } = await abandon(loss, run, CONFIRMED)
    expect([exit, listAcls(loss)], why).toEqual(['ok', fence])
  })

  it("leaves a topic whose opening a colleague's incomplete journal lacks", async () => {
    const loss = await openLoss(true)
    const run = await killRebuild(loss, LOADED, { backup: { first: ['people'] } })
    const { find } = loss.simulation.store
    const journal = find(run).read()
    const lines = journal.lines.slice(
      0,
      journal.lines.findLastIndex((line) => line.includes('"step":"first-load-data"')),
    )
    const shared = { store: 'shared', lock: null, copy: { by: 'ann@other', complete: false, diverged: false } }
    const copy = { ...find(run), shared, read: () => ({ ...journal, lines }) }
    Object.assign(loss.simulation.store, { find: (id: string) => (id === run ? copy : find(id)) })
    const { toDo, why } = await abandon(loss, run, CONFIRMED)
    expect(listTopics(loss), why).toEqual(['people'])
    expect(toDo).toContain('the journal is incomplete')
  })

  it.each([
    ['check-target', true, []],
    ['create-topics', true, []],
    ['check-target', false, ['orders']],
  ])('deletes a topic that was there, empty, at %s only behind a fence (%s)', async (step, isFenced, left) => {
    const loss = await openLoss(isFenced)
    const orders = { name: 'orders', partitions: 3, replicationFactor: 3, configs: {} }
    const client = onceAt(step, () => loss.simulation.write.restore.createTopics([orders], NO_ABORT))
    const run = await killRebuild(loss, LOADED, { client })
    const { exit, why } = await abandon(loss, run, CONFIRMED)
    expect([exit, listTopics(loss)], why).toEqual(['ok', left])
    expect((await loss.run()).exit).toBe('ok')
    await loss.expectAllRecords()
  })

  it('leaves the topics that a client has created, before the restore or since', async () => {
    const loss = await openLoss(false)
    const run = await killRebuild(loss, LOADED, { client: onceAt('check-target', () => loss.write('orders')) })
    await loss.simulation.write.restore.deleteTopics(['people'], NO_ABORT)
    await loss.write('people')
    const { why, questions } = await abandon(loss, run, CONFIRMED)
    expect(listTopics(loss), why).toEqual(['orders', 'people'])
    expect(questions.join()).toMatch(/these topics stay, because .*: orders\n.*created again since the restore: people/)
    const rebuilt = await loss.run({ approver: createDrillApprover(true) })
    expect(rebuilt.exit, rebuilt.why).toBe('ok')
    await loss.expectAllRecords()
  })

  it.each(['written-check-replaced', 'written-find-written-topics'])(
    'names the copy of a topic whose replacement stopped at %s, and the next rebuild appends nothing',
    async (step) => {
      const loss = await openLoss(false)
      const client = onceAt('load-data', () => loss.write('orders'), 'write')
      const run = await killRebuild(loss, step, { client, approver: createDrillApprover(true) })
      const { toDo, why } = await abandon(loss, run, CONFIRMED)
      expect(listTopics(loss), why).toEqual(['empty', 'people'])
      const rebuilt = await loss.run()
      expect(await dumpAllPartitions(loss.simulation), rebuilt.why).toEqual(loss.before)
      for (const text of [toDo, JSON.stringify(rebuilt.verdict.followUps)])
        expect(await readNamedCopies(loss, text, 'orders')).toContain('live-0')
    },
  )

  it('loses no record of a client if it is killed at one of its changes', async () => {
    for (const step of ['abandon-save-topics', 'abandon-delete-topics'])
      for (const type of ['step.intent', 'step.acted']) {
        const { loss, run } = await openLoaded(false)
        await loss.write('people')
        const onEvent = (event: RunEvent) =>
          event.type === type && 'step' in event && event.step === step && loss.simulation.kill()
        await expect(abandon(loss, run, { ...CONFIRMED, onEvent })).rejects.toThrow('killed')
        loss.simulation = loss.simulation.reboot()
        await loss.write('people')
        const { toDo } = await abandon(loss, run, { ...CONFIRMED, resume: loss.simulation.store.list()[0] ?? '' })
        const live = listTopics(loss).includes('people') ? await dumpPartition(loss.simulation, 'people', 0) : []
        const found = `${await readNamedCopies(loss, toDo, 'people')} ${live}`
        expect([found.includes('live-0'), found.includes('live-1')], `${type} ${step}`).toEqual([true, true])
      }
  })

  it.each(['load-data', 'restore-configs'])(
    'lets kdr recover topic start again with a later time after %s',
    async (step) => {
      const shop = new Shop()
      await shop.send(numbered('old', 6))
      const tooEarly = shop.simulation.clock.now()
      await shop.send(numbered('new', 6))
      const [toTime, good] = [shop.simulation.clock.now(), await shop.read()]
      await shop.send(numbered('bad', 6))
      const { deps } = await shop.compose(topicScenario, { toTime: tooEarly })
      const events = (event: RunEvent) =>
        void (event.type === 'step.acted' && event.step === step && shop.simulation.kill())
      await expect(executeRun({ ...deps, events })).rejects.toThrow('killed')
      shop.simulation = shop.simulation.reboot()
      const [original] = await listCopies(shop)

      const { toDo, why } = await abandon(shop, shop.simulation.store.list()[0] ?? '', CONFIRMED)
      expect(listTopics(shop), why).not.toContain('orders')
      expect(toDo).toContain(original)
      const again = await shop.recover(topicScenario, { toTime })
      expect(await shop.read(), again.why).toEqual(good)
    },
  )
})

it.each(['keep', 'delete'] as const)(
  'gives a declared topic back to its operator only if it is kept (%s)',
  async (topics) => {
    const loss = await openLoss(true)
    const operators = new SimOperators(loss.simulation)
    const client = onceAt('order-topics', () => operators.declare('orders', 3, { 'retention.ms': -1 }))
    const run = await killRebuild(loss, LOADED, { client })
    operators.attach(loss.simulation)
    const { exit, why } = await abandon(loss, run, { topics, producersStopped: true })
    expect([exit, operators.listAnnotations()['orders']?.length === 0], why).toEqual(['ok', topics === 'keep'])
  },
)

it('names at its end a topic that the deployment has left unmanaged', async () => {
  const { loss, run } = await openLoaded(true)
  new SimOperators(loss.simulation).declare('orders', 3, {}, UNMANAGED_BY_KDR)
  const { left } = (await abandon(loss, run, DELETE)).verdict
  expect(left?.find(({ kind }) => kind === 'unmanaged-topics')?.items).toEqual([{ name: 'orders' }])
})

it.each([
  ['verify-restore', true],
  ['check-still-stopped', false],
])('says how the backups continue if the run has opened all topics, and stopped at %s: %s', async (step, expected) => {
  const loss = await openLoss(false)
  const { toDo, exit, why } = await abandon(loss, await killRebuild(loss, step), {})
  expect([exit, toDo.includes('kdr backup create')], why).toEqual(['ok', expected])
})

describe('--topics keep', () => {
  it('makes producers fail the records that they have queued for another number of partitions', async () => {
    const loss = await openLoss(true)
    const client = onceAt('plan-fence', () => loss.write('orders'))
    const run = await killRebuild(loss, 'written-load-data', { client, approver: createDrillApprover(true) })
    const createAcls = vi.spyOn(loss.simulation.write.restore, 'createAcls')
    const { why } = await abandon(loss, run, { topics: 'keep' })
    expect(
      createAcls.mock.calls.flatMap(([acls]) => acls),
      why,
    ).toContainEqual(expect.objectContaining({ resourceName: 'orders', operation: 'WRITE', permission: 'DENY' }))
    expect(listAcls(loss)).toEqual(APP_ACLS)
  })

  it('asks before retention deletes records', async () => {
    const topics = SOURCE_TOPICS.map((each) => (each.name === 'people' ? { ...each, configs: {} } : each))
    const loss = await openLiveLoss({ topics })
    const { questions } = await abandon(loss, await killRebuild(loss, LOADED), { topics: 'keep' })
    expect(questions[0]).toMatch(/lose-data.*people: up to 30 records beyond its retention of 168 h/s)
  })

  it("deletes the filler of an interrupted restore, but not a client's record after it", async () => {
    const loss = await openLoss(false)
    const { restore } = loss.simulation.write
    Object.assign(restore, { deleteRecords: async () => loss.simulation.kill() })
    const run = await killRebuild(loss, 'load-data')
    await loss.write('orders', 1)
    expect((await dumpPartition(loss.simulation, 'orders', 1))[0]).toBe('0 to 41')
    await abandon(loss, run, { topics: 'keep' })
    expect(await dumpPartition(loss.simulation, 'orders', 1)).toEqual(['40 to 41', expect.stringContaining('live-0')])
  })

  it('says what is missing, restores the settings and lifts the fence; no later abandon deletes the topics', async () => {
    const loss = await openLoss(true)
    const run = await killRebuild(loss, 'load-data')
    const { exit, why, questions } = await abandon(loss, run, { topics: 'keep' })
    expect([exit, listAcls(loss)], why).toEqual(['ok', APP_ACLS])
    for (const fact of ['orders lacks', '320 records', 'offsets of billing', 'retention', 'kdr backup create'])
      expect(questions[0]).toContain(fact)
    expect([...(loss.simulation.state.topics.get('people')?.configs ?? [])]).toEqual([['cleanup.policy', 'compact']])
    await abandon(loss, run, CONFIRMED)
    expect(listTopics(loss)).toEqual(ALL)
  })
})
