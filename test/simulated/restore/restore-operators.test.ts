// A restore under operators that undo what nothing declares: what kdr calls restored is still there minutes later.

import { describe, expect, it } from 'vitest'
import { UNMANAGED_BY_KDR } from '../../../src/adapters/kubernetes/strimzi/topics.ts'
import type { RestoreOptions } from '../../../src/backup/restore/options.ts'
import { createDrillApprover, createGrantApprover } from '../../../src/engine/approval.ts'
import { findMarkedChanges } from '../../../src/engine/left-changes/check.ts'
import { describeLeftChanges } from '../../../src/engine/left-changes/describe.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import type { AclBinding } from '../../../src/model/contents.ts'
import { DIAGNOSIS_ASPECTS } from '../../../src/model/survey.ts'
import { topicScenario } from '../../../src/scenarios/topic/index.ts'
import { manageKeptTopics } from '../../../src/steps/restore/declared-topics.ts'
import { days, minutes } from '../../../src/units.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { composeRebuild, openLostCluster } from '../complete-loss-setup.ts'
import { numbered, Shop } from '../data-recovery-setup.ts'
import { openPair, RECOVERED } from '../failover-setup.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { SimOperators } from '../operators.ts'
import {
  backUpSimulation,
  composeRestore,
  dumpAllPartitions,
  dumpPartition,
  findRestoreReport,
  openSourceCluster,
  produceSampleRecords,
} from '../restore-setup.ts'
import type { Simulation, SimulationOptions } from '../simulation.ts'

const MARKED = Object.keys(UNMANAGED_BY_KDR)
const SHORT = { 'retention.ms': 900_000 }
const FOREVER = { 'retention.ms': -1 }
const COMPACT = { 'cleanup.policy': 'compact' }
const ORDERS = ['orders-0', 'orders-1', 'orders-2']

const grant = (acceptLoss: readonly string[] = []) =>
  createGrantApprover(
    { allow: ['change', 'stop', 'delete', 'lose-data'], confirm: 'simulated', acceptLoss },
    'simulated',
  )

const allowRead = (user: string): AclBinding => ({
  resourceType: 'TOPIC',
  resourceName: 'orders',
  patternType: 'LITERAL',
  principal: `User:${user}`,
  host: '*',
  operation: 'READ',
  permission: 'ALLOW',
})

/** The records are 14 days old. In the backup, orders keeps them for ever, and people is compacted. */
const backUp = async (rights: SimulationOptions['rights'] = {}) => {
  const [source, store] = [await openSourceCluster({ rights }), createMemoryStore()]
  return { store, name: await backUpSimulation(source, store), before: await dumpAllPartitions(source) }
}
type Backup = Awaited<ReturnType<typeof backUp>>
const plain = await backUp()

const openTarget = () => {
  const target = openSimulation({ topics: [], rights: { acls: [] } })
  return { target, operators: new SimOperators(target) }
}

const compose = (
  target: Simulation,
  { store, name }: Backup,
  loss: string[] = [],
  more: Partial<RestoreOptions> = {},
) => {
  const { deps, events } = composeRestore(target, store, { name, ...more })
  return { deps: { ...deps, approver: grant(loss) }, events }
}

const restore = async (...request: Parameters<typeof compose>) => {
  const { deps, events } = compose(...request)
  const result = await executeRun(deps)
  await request[0].clock.sleep(minutes(5))
  return { ...result, report: findRestoreReport(events) }
}

const listLeft = async (target: Simulation) => {
  const survey = await composeRun(target).deps.observe(DIAGNOSIS_ASPECTS, null, NO_ABORT)
  return describeLeftChanges(findMarkedChanges(survey), { survey, commands: target.ports.platform.commands })
}

describe('restored topics that the Strimzi Topic Operator manages', () => {
  it('are marked as unmanaged during the restore, and are managed again afterwards with their declared settings', async () => {
    const { target, operators } = openTarget()
    operators.declare('orders', 3, { 'retention.ms': -1, 'segment.ms': 60_000 }).declare('people', 1, COMPACT)
    // Some turns of the operator pass during the load.
    const { exit, report } = await restore(target, plain, [], { bytesPerSecond: 1000 })
    expect([exit, report?.status]).toEqual(['ok', 'complete'])
    expect(report?.notRestored).toContainEqual({
      what: 'topic orders: settings',
      why: expect.stringMatching(/orders-resource: min.insync.replicas=default instead of 2, .*segment.ms=60000/),
    })
    expect(await dumpAllPartitions(target)).toEqual(plain.before)
    expect(operators.listAnnotations()).toEqual({ orders: [], people: [] })
    expect(await listLeft(target)).toEqual([])
    const again = await restore(target, plain)
    expect([again.exit, again.gates]).toEqual(['ok', []])
  })

  it('have unlimited retention (retention.ms=-1) in the command that kdr prints for restoring their settings', async () => {
    const { target, operators } = openTarget()
    operators.declare('people', 1, COMPACT)
    const { deps, events } = compose(target, plain)
    await executeRun(deps)
    const commands = events.flatMap((event) =>
      event.type === 'step.intent' && event.step === 'restore-configs' ? event.preview.commands : [],
    )
    expect(commands.find((command) => command.includes('people'))).toMatch(/--add-config \S*retention\.ms=-1/)
  })

  it.each([
    ['a short retention', SHORT, 'beyond the declared retention of 15 min'],
    ['no retention setting', {}, 'beyond the default retention'],
    ['a retention that is shorter than in the backup', { 'retention.ms': days(100) }, 'is shorter than before'],
    ['a size limit', { ...FOREVER, 'retention.bytes': 10 }, 'beyond the declared limit'],
    ['compaction', COMPACT, 'compacts it'],
  ])(
    'stay unmanaged and keep every record if their KafkaTopic declares %s and the loss is not accepted',
    async (_, config, because) => {
      const { target, operators } = openTarget()
      operators.declare('orders', 3, config).declare('people', 1, COMPACT)
      const { exit, why, hint, gates } = await restore(target, plain, ['all'])
      const command = 'kubectl annotate kafkatopic orders-resource strimzi.io/managed- kdr.dev/unmanaged-'
      expect([exit, hint]).toEqual(['ok', `to do what the run has left out: ${command}`])
      expect(why).toContain('left out: let the Topic Operator manage orders again')
      expect(gates.find(({ effect }) => effect === 'lose-data')?.text.join()).toContain(because)
      expect(await dumpAllPartitions(target)).toEqual(plain.before)
      expect(operators.listAnnotations()).toEqual({ orders: MARKED, people: [] })
      expect(await listLeft(target)).toMatchObject([
        { what: expect.stringContaining('left orders unmanaged'), command },
      ])
    },
  )

  it('lose records to a short declared retention only with --accept-loss, even in a repeated restore or a restore of the metadata alone', async () => {
    const { target, operators } = openTarget()
    operators.declare('orders', 3, SHORT)
    await restore(target, plain)
    await restore(target, plain, [], { what: 'metadata' })
    expect(await dumpAllPartitions(target)).toEqual(plain.before)
    expect(await restore(target, plain, ORDERS)).toMatchObject({ exit: 'ok', lossAccepted: ORDERS })
    expect(await dumpPartition(target, 'orders', 0)).toEqual(['100 to 100'])
    expect(operators.listAnnotations()).toEqual({ orders: [] })
  })

  it('stay unmanaged if the team or another restore has marked them so', async () => {
    const { target, operators } = openTarget()
    operators.declare('orders', 3, SHORT, { 'strimzi.io/managed': 'false' }).declare('x', 1, {}, UNMANAGED_BY_KDR)
    expect(await restore(target, plain, ORDERS)).toMatchObject({ exit: 'ok', hint: null, lossAccepted: [] })
    expect(operators.listAnnotations()).toEqual({ orders: ['strimzi.io/managed'], x: MARKED })
  })

  it('are left unchanged by a dry run, which shows the approval prompts about them', async () => {
    const { target, operators } = openTarget()
    operators.declare('orders', 3, SHORT).declare('people', 1, COMPACT)
    const { changes } = await rehearse(compose(target, plain).deps)
    expect(changes.filter(({ key }) => key.includes('manage')).map(({ key, gate }) => `${key} ${gate.effect}`)).toEqual(
      ['unmanage-topics change', 'manage-topics change', 'manage-expiring-topics lose-data'],
    )
    expect(operators.listAnnotations()).toEqual({ orders: [], people: [] })
  })

  it('are restored while the operator is stopped, but the restore is reported as incomplete', async () => {
    const { target, operators } = openTarget()
    operators.declare('orders', 3, FOREVER).state = 'stopped'
    const { report } = await restore(target, plain)
    expect(report?.status).toBe('incomplete')
    expect(report?.notRestored[0]?.why).toContain('the Topic Operator does not run')
    expect(await dumpAllPartitions(target)).toEqual(plain.before)
  })

  it('stop the restore before any change if kdr may not read their KafkaTopic resources', async () => {
    const { target, operators } = openTarget()
    operators.isForbidden = true
    expect(await restore(target, plain)).toMatchObject({ exit: 'unknown', why: expect.stringContaining('forbidden') })
    expect(target.state.topics.has('orders')).toBe(false)
  })

  it.each([[[]], [ORDERS]])(
    'end in the same state if kdr is killed at any point while it marks them as unmanaged or managed, and is resumed (accepted loss: %j)',
    async (loss) => {
      const open = () => {
        const { target, operators } = openTarget()
        return { target, operators: operators.declare('orders', 3, SHORT).declare('people', 1, COMPACT) }
      }
      const whole = open()
      const { run } = await restore(whole.target, plain, loss)
      const pattern = /"type":"step\.(?:intent|acted|settled)".*"step":"(?:(?:un)?manage-|wait-for-operators)/
      const { lines } = whole.target.store.find(run).read()
      const kills = lines.flatMap((line, at) => (pattern.test(line) ? [at + 1] : []))
      expect(kills).toHaveLength(loss.length === 0 ? 7 : 10)
      for (const line of kills) {
        const { target, operators } = open()
        target.crashAfterLine(line)
        await executeRun(compose(target, plain, loss).deps).catch(() => {})
        const second = operators.attach(target.reboot())
        await second.clock.sleep(minutes(1))
        const [id = ''] = second.store.list()
        const result = await executeRun({ ...compose(second, plain, loss).deps, takeOver: id }, id)
        await second.clock.sleep(minutes(1))
        expect(result.exit, `line ${line}: ${result.why}`).toBe('ok')
        expect(operators.listAnnotations(), `line ${line}`).toEqual(whole.operators.listAnnotations())
        expect(await dumpAllPartitions(second), `line ${line}`).toEqual(await dumpAllPartitions(whole.target))
      }
    },
  )

  it('keep every record in a complete-loss recovery despite a short declared retention, and a topic that the backup lacks is managed again', async () => {
    const lost = await openLostCluster()
    const operators = new SimOperators(lost.simulation)
    operators.declare('orders', 3, SHORT, UNMANAGED_BY_KDR).declare('new', 1, {}, UNMANAGED_BY_KDR)
    const result = await executeRun(composeRebuild(lost, {}, { approver: grant(['all']) }).deps)
    expect(result.outcome, result.why).toBe('recovered')
    await lost.simulation.clock.sleep(minutes(5))
    const after = await dumpAllPartitions(lost.simulation)
    for (const name of ORDERS) expect(after[name]).toEqual(expect.arrayContaining(lost.before[name]?.slice(1) ?? ['']))
    expect(operators.listAnnotations()).toEqual({ orders: MARKED, new: [] })
    expect(lost.simulation.state.topics.has('new')).toBe(true)
  })

  it('are managed again after a complete loss if the backup lacks them, although a client has written to them', async () => {
    const lost = await openLostCluster()
    const { simulation } = lost
    const operators = new SimOperators(simulation).declare('new', 1, {}, UNMANAGED_BY_KDR)
    const { createTopics } = simulation.write.restore
    simulation.write.restore.createTopics = async (topics, ...rest) => {
      if (!simulation.state.topics.has('new') && topics.some(({ name }) => name === 'orders')) {
        await createTopics([{ name: 'new', partitions: 1, replicationFactor: 3, configs: {} }], NO_ABORT)
        await simulation.clock.sleep(minutes(1))
        await produceSampleRecords(simulation, 'new', 0, 0, 1, 1)
      }
      return createTopics(topics, ...rest)
    }
    await executeRun(composeRebuild(lost, {}, { approver: grant(['all']) }).deps)
    expect((await dumpPartition(simulation, 'new', 0))[0]).toMatch(/ to 1$/)
    expect(operators.listAnnotations()).toEqual({ new: [] })
  })

  it('stay unmanaged in a rebuild on retained volumes if their KafkaTopic declares a shorter retention than the topic has', async () => {
    const simulation = await openSourceCluster()
    const operators = new SimOperators(simulation)
    operators.declare('orders', 3, SHORT, UNMANAGED_BY_KDR).declare('people', 1, COMPACT, UNMANAGED_BY_KDR)
    const { deps } = composeRun(simulation, { approver: createDrillApprover() })
    await executeRun({ ...deps, scenario: { ...deps.scenario, steps: () => manageKeptTopics() } })
    expect(operators.listAnnotations()).toEqual({ orders: MARKED, people: [] })
  })

  it('are recovered after the operator has recreated them empty', async () => {
    const shop = new Shop()
    const operators = new SimOperators(shop.simulation).declare('orders', 3, { 'retention.ms': days(1) })
    operators.writtenAt = shop.simulation.clock.now()
    await shop.send(numbered('a', 30))
    const before = await shop.readKeys()
    await shop.backUp()
    await shop.break('delete-topic')
    await shop.simulation.clock.sleep(minutes(1))
    const result = await shop.recover(topicScenario, {}, { approver: grant() })
    expect([result.exit, result.hint], result.why).toEqual(['ok', null])
    expect(result.gates[0]?.text[0]).toContain('tell the Topic Operator to leave 1 topic alone')
    await shop.simulation.clock.sleep(minutes(5))
    expect(await shop.readKeys()).toEqual(before)
    expect(operators.listAnnotations()).toEqual({ orders: [] })
  })
})

describe('restored users that have no KafkaUser resource', () => {
  it('are named with the KafkaUser to apply, and make the restore incomplete', async () => {
    const quotas = [{ entity: [{ type: 'user', name: 'CN=shop' }], values: { producer_byte_rate: 1024 } }]
    const { target } = openTarget()
    const { report } = await restore(target, await backUp({ acls: [allowRead('CN=shop')], quotas }))
    expect(report?.status).toBe('incomplete')
    expect(report?.notRestored[0]).toEqual({
      what: 'User:CN=shop: ACL ALLOW READ on TOPIC orders, quota producer_byte_rate=1024',
      why: expect.stringMatching(/a new KafkaUser shop keeps this: kubectl apply -f .*users.yaml/),
    })
    expect(target.state.security.acls?.size).toBe(0)
  })

  it.each([
    ['complete', /legacy/],
    ['incomplete', null],
  ])(
    'make the restore end as %s, depending on whether the Strimzi User Operator leaves their ACLs alone when it is configured to ignore them',
    async (status, spared) => {
      const { target, operators } = openTarget()
      Object.assign(operators, { ignored: /legacy/, spared })
      expect((await restore(target, await backUp({ acls: [allowRead('legacy')] }))).report?.status).toBe(status)
    },
  )

  it('stop a failover after the switch to the standby, until each of them has a KafkaUser', async () => {
    const pair = await openPair()
    await pair.sims.a.write.restore.createAcls([allowRead('alice')], NO_ABORT)
    const operators = new SimOperators(pair.sims.b)
    Object.assign(operators, { ignored: /^(?!alice)/, spared: /^(?!alice)/ })
    const { run, exit, why } = await pair.run('failover-planned')
    expect([exit, why]).toEqual(['stopped', expect.stringMatching(/is active, but .*User:alice.*KafkaUser alice/)])
    const acls = [{ resource: { type: 'topic', name: 'orders' }, operations: ['Read'] }]
    const spec = { authorization: { type: 'simple', acls } }
    operators.users.push({ apiVersion: 'v1', kind: 'KafkaUser', metadata: { name: 'alice' }, spec })
    const resumed = await executeRun(pair.compose('failover-planned').deps, run)
    expect(resumed, resumed.why).toMatchObject(RECOVERED)
  })
})
