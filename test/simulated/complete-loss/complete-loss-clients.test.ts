// A complete loss while clients keep running: they hold up only their own topics, and lose no acknowledged record.
import { describe, expect, it } from 'vitest'
import { createDrillApprover } from '../../../src/engine/approval.ts'
import type { Approver } from '../../../src/engine/interaction.ts'
import { readJournal } from '../../../src/engine/journal.ts'
import { listOpenings } from '../../../src/engine/run-state.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { ALLOW_EVERYONE_KEY } from '../../../src/model/contents.ts'
import { mapKnown } from '../../../src/model/known.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { authorizeByAcls, parseAcl } from '../authorizer.ts'
import { openSimulation } from '../harness.ts'
import { onceAt, openLiveLoss } from '../live-clients-setup.ts'
import {
  backUpSimulation,
  composeRestore,
  dumpAllPartitions,
  dumpPartition,
  openSourceCluster,
} from '../restore-setup.ts'
import type { Simulation } from '../simulation.ts'

const setBilling = ({ state }: Simulation, isRunning: boolean) =>
  state.groups.set('billing', {
    state: isRunning ? 'Stable' : 'Empty',
    protocolType: 'consumer',
    topics: isRunning ? ['orders'] : [],
    offsets: new Map(),
  })

describe('a producer that writes during a rebuild without ACLs', () => {
  it.each([
    ['check-target', 'survey', 0],
    ['create-topics', 'survey', 0],
    ['preserve-offsets', 'survey', 1],
    ['preserve-offsets', 'write', 1],
    ['load-data', 'survey', 0],
    ['load-data', 'write', 2],
  ])(
    "delays the restore of its own topic but of no other if it writes in the step %s, before kdr's next %s",
    async (step, moment, partition) => {
      const loss = await openLiveLoss()
      const first = await loss.run({ client: onceAt(step, () => loss.write('orders', partition), moment) })
      expect(first, first.why).toMatchObject({
        exit: 'stopped',
        why: expect.stringContaining('except orders (it is silent'),
        opened: ['empty,people'],
      })
      expect(first.hint).toContain(`runs resume ${first.run}`)
      expect(first.lines.filter((line) => line.type === 'step.intent' && line.effect === 'delete')).toEqual([])
      expect(await dumpPartition(loss.simulation, 'people', 0)).toEqual(loss.before['people-0'])
      await loss.write('orders', partition)
      await loss.write('people')
      const second = await loss.run({ resume: first.run })
      expect(second, second.why).toMatchObject({ exit: 'ok', opened: ['empty,people', 'billing,orders'] })
      expect(second.verdict.followUps?.find(({ kind }) => kind)).toMatchObject({
        kind: 'restart-clients',
        topics: ['orders'],
      })
      expect(loss.acknowledged).toHaveLength(3)
      await loss.expectAllRecords()
      expect(await loss.readOffsets()).toEqual([55n, 56n, 57n])
    },
  )

  it('is noticed although its records have timestamps older than the backup', async () => {
    const loss = await openLiveLoss()
    const { run, exit } = await loss.run({ client: onceAt('load-data', () => loss.write('people', 0, 5)) })
    expect([exit, (await loss.run({ resume: run })).exit]).toEqual(['stopped', 'ok'])
    await loss.expectAllRecords()
  })

  it('delays nothing if it writes after the records are restored', async () => {
    const loss = await openLiveLoss()
    const { exit, why } = await loss.run({ client: onceAt('find-written-topics', () => loss.write('orders')) })
    expect([exit, loss.acknowledged.length], why).toEqual(['ok', 1])
    await loss.expectAllRecords()
  })

  it.each(['written-choose-topics', 'written-replace-topics', 'written-load-data'])(
    'loses no record if it pauses and writes again in the step %s',
    async (step) => {
      const loss = await openLiveLoss()
      const { run } = await loss.run({ client: onceAt('check-target', () => loss.write('people')) })
      const second = await loss.run({ resume: run, client: (current) => current === step && loss.write('people') })
      expect(second.why).toContain('except people')
      const third = await loss.run({ resume: run })
      expect(third.exit, third.why).toBe('ok')
      await loss.expectAllRecords()
    },
  )

  it.each([true, false])(
    'stops the rebuild, unless the operator confirms at the prompt that the producer is stopped (confirmed: %s)',
    async (confirms) => {
      const loss = await openLiveLoss()
      const approver: Approver = {
        needsPlan: true,
        ask: async ({ text }) => ({
          approved: confirms || !text.join().includes('you confirm'),
          by: 'operator',
          answer: '',
        }),
      }
      const client = onceAt('check-target', () => loss.write('orders'))
      const { exit, why, opened } = await loss.run({ approver, client, backup: { first: ['orders'] } })
      expect([exit, ...opened], why).toEqual(
        confirms ? ['ok', 'billing,orders', 'empty,people'] : ['stopped', 'empty,people'],
      )
    },
  )

  it("loses no record if kdr is killed right after it deleted the producer's topic to restore it, and a new run takes over", async () => {
    const loss = await openLiveLoss()
    const { run } = await loss.run({ client: onceAt('check-target', () => loss.write('orders')) })
    await expect(
      loss.run({ resume: run, client: onceAt('written-check-replaced', () => loss.simulation.kill()) }),
    ).rejects.toThrow('killed')
    loss.simulation = loss.simulation.reboot()
    const { exit, why } = await loss.run({ takeOver: run, approver: createDrillApprover(true) })
    expect(exit, why).toBe('ok')
    await loss.expectAllRecords()
  })
})

it('a rebuild finishes with one command if ACLs keep the producer out, and leaves no DENY ACL behind', async () => {
  const acls = [parseAcl('ALLOW User:app ALL TOPIC *')]
  const loss = await openLiveLoss({ rights: { acls }, faults: { files: { [ALLOW_EVERYONE_KEY]: 'true' } } })
  const mayWrite = authorizeByAcls(loss.simulation, 'User:app', true)
  let isUp = false
  const client = (step: string) => {
    isUp ||= step === 'plan-fence'
    return isUp && mayWrite('TOPIC', 'orders', 'WRITE') && loss.write('orders')
  }
  const { exit, why, opened } = await loss.run({ client, backup: { first: ['orders'] } })
  expect([exit, ...opened], why).toEqual(['ok', 'billing,orders', 'empty,people'])
  await loss.expectAllRecords()
  expect([...(loss.simulation.state.security.acls?.values() ?? [])]).toEqual(acls)
})

it.each(['load-data', 'commit-groups'])(
  "a rebuild names a consumer group that starts too early, in the step %s, and sets that group's offsets on resume",
  async (step) => {
    const loss = await openLiveLoss()
    const first = await loss.run({ client: onceAt(step, () => setBilling(loss.simulation, true)) })
    expect(first, first.why).toMatchObject({
      exit: 'stopped',
      why: expect.stringContaining('billing started without their offsets'),
      opened: ['empty,orders,people'],
    })
    setBilling(loss.simulation, false)
    const second = await loss.run({ resume: first.run })
    expect(second, second.why).toMatchObject({
      exit: 'backupIncomplete',
      why: expect.stringContaining('may process records twice'),
      opened: ['empty,orders,people', 'billing'],
    })
    expect(await loss.readOffsets()).toEqual([55n, 56n, 57n])
  },
)

describe('a rebuild with running clients after a kill of kdr', () => {
  const killAt = async (
    loss: Awaited<ReturnType<typeof openLiveLoss>>,
    step: string,
    other: ReturnType<typeof onceAt>,
    moment = 'survey',
  ) => {
    const kill = onceAt(step, () => loss.simulation.kill(), moment)
    await expect(loss.run({ client: (...now) => Promise.all([other(...now), kill(...now)]) })).rejects.toThrow('killed')
    loss.simulation = loss.simulation.reboot()
    return loss.simulation.store.list()[0] ?? ''
  }

  it('resumes the restore although a client has created a topic with fewer partitions', async () => {
    const loss = await openLiveLoss()
    const resume = await killAt(
      loss,
      'load-data',
      onceAt('check-target', () => loss.write('empty')),
      'write',
    )
    const { exit, why } = await loss.run({ resume })
    expect(exit, why).toBe('ok')
    await loss.expectAllRecords()
  })

  it('still restores the offsets of a consumer group although Kafka had refused them before kdr was killed', async () => {
    const loss = await openLiveLoss()
    const resume = await killAt(
      loss,
      'verify-topics',
      onceAt('commit-groups', () => setBilling(loss.simulation, true)),
    )
    setBilling(loss.simulation, false)
    const ends = [100n, 120n, 140n].map((offset, partition) => ({
      topic: 'orders',
      partition,
      offset,
      leaderEpoch: -1,
      metadata: '',
    }))
    await loss.simulation.write.restore.commitOffsets('billing', ends, NO_ABORT)
    expect((await loss.run({ resume })).exit).toBe('backupIncomplete')
    expect(await loss.readOffsets()).toEqual([55n, 56n, 57n])
  })

  it("recognises the half-restored cluster by kdr's DENY ACLs in a new run, and removes them", async () => {
    const acls = [parseAcl('ALLOW User:app ALL TOPIC *')]
    const loss = await openLiveLoss({ rights: { acls } })
    const takeOver = await killAt(
      loss,
      'check-target',
      onceAt('plan-fence', () => loss.write('orders')),
    )
    const { exit, why } = await loss.run({ takeOver, approver: createDrillApprover(true) })
    expect(exit, why).toBe('ok')
    await loss.expectAllRecords()
    expect([...(loss.simulation.state.security.acls?.values() ?? [])]).toEqual(acls)
  })
})

describe('a restore that gives chosen topics priority with --first', () => {
  it('restores the schemas and the chosen topic, and starts the Schema Registry, before it restores the other topics', async () => {
    const loss = await openLiveLoss({ registries: 1 })
    const client = onceAt('preserve-offsets', async () => {
      expect(await dumpPartition(loss.simulation, 'orders', 0)).toEqual(['0 to 0'])
      expect(loss.simulation.world.effects).toContainEqual(
        expect.objectContaining({ what: 'release', target: 'schema-registry' }),
      )
      await loss.write('people')
    })
    const { exit, why, opened } = await loss.run({ client, backup: { first: ['peo*'] } })
    expect([exit, ...opened], why).toEqual(['ok', '_schemas,people', 'billing,empty,orders'])
    expect(loss.acknowledged).toHaveLength(1)
    await loss.expectAllRecords()
  })

  it('does not start the Schema Registry before the other topics are restored if that would also start an application', async () => {
    const loss = await openLiveLoss({ registries: 1 })
    const hasStarted = () => loss.simulation.world.effects.some(({ what }) => what === 'release')
    const started: boolean[] = []
    const { exit, why } = await loss.run({
      client: onceAt('preserve-offsets', () => started.push(hasStarted())),
      backup: { first: ['peo*'] },
      amend: (now) => ({
        ...now,
        applications: mapKnown(now.applications, (all) => all.map((each) => ({ ...each, startsClients: ['seed'] }))),
      }),
    })
    expect([exit, ...started, hasStarted()], why).toEqual(['ok', false, true])
  })

  it('restores the chosen topic first, then the other topics that its consumer group reads, and then the rest', async () => {
    const [source, target, store] = [await openSourceCluster(), openSimulation({ topics: [] }), createMemoryStore()]
    await source.write.restore.commitOffsets(
      'billing',
      [{ topic: 'people', partition: 0, offset: 3n, leaderEpoch: -1, metadata: '' }],
      NO_ABORT,
    )
    const { deps, events } = composeRestore(target, store, {
      name: await backUpSimulation(source, store),
      first: ['people'],
    })
    const { exit, why, run } = await executeRun(deps)
    expect(exit, why).toBe('ok')
    expect(JSON.stringify(events)).toContain('first people; then orders; then the rest; group billing waits for orders')
    expect(listOpenings(readJournal(deps.store.find(run)).lines)).toMatchObject([
      { topics: ['people'], groups: [] },
      { topics: ['orders'], groups: ['billing'] },
      { topics: ['empty'], groups: [] },
    ])
    expect(await dumpAllPartitions(target)).toEqual(await dumpAllPartitions(source))
    expect((await target.ports.backup.groupOffsets(['billing'], NO_ABORT))[0]?.offsets).toHaveLength(4)
  })
})
