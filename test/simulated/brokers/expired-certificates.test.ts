// The certificates of all brokers have expired, so that no broker tells kdr the ISR or the quorum.
import { describe, expect, it } from 'vitest'
import { getSimNode } from '../../../src/adapters/simulated/cluster.ts'
import { appendToLeader } from '../../../src/adapters/simulated/controller.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import { computeClientImpact } from '../../../src/judgement/diagnosis/impact.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { DIAGNOSIS_ASPECTS } from '../../../src/model/survey.ts'
import { minutes, seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { multiBrokerRunbook } from '../../helpers/runbooks.ts'
import { getDisasters } from '../disasters.ts'
import { diagnoseNow, openWithRecords, runCommand } from '../follow-next.ts'
import { composeRun, listViolations } from '../harness.ts'
import { operate } from '../operations.ts'
import type { Simulation, SimulationOptions } from '../simulation.ts'

const COMBINED = { mode: 'kraft', combined: 3 } as const
const PLAIN = 'recover multi-broker --if-needed'
const FORCED = `${PLAIN} --force=min-isr`
const BY_HAND = /renew the certificates of all listeners\. Then restart each node in turn/

/** `settings` go into every node's file, which by default names the controllers' own listener. */
const expireAll = async (options: Partial<SimulationOptions>, settings: Record<string, string> = {}) => {
  const simulation = await openWithRecords({ registries: 0, ...options })
  const { hooks, ensemble, brokers } = simulation.state
  const voters = options.combined && {
    'controller.quorum.voters': ensemble.nodes.map(({ id, address }) => `${id}@${address}`).join(),
  }
  Object.assign(hooks, { files: { ...hooks.files, ...voters, ...settings } })
  for (const { id } of brokers) await simulation.faults.inject('expire-certificate', { broker: id }, NO_ABORT)
  return simulation
}

/** A producer that was connected before the expiry. */
const keepWriting = (simulation: Simulation): void => {
  const { state } = simulation
  for (const partition of state.topics.get('orders')?.partitions ?? [])
    if (state.isUp(partition.leader) && partition.isr.length > 1)
      state.acknowledge(
        partition,
        appendToLeader(state, partition, [{ key: null, value: Buffer.from('more') }]).records,
      )
  state.time.after(seconds(1), () => keepWriting(simulation))
}

const run = (simulation: Simulation, command: string, events?: (event: RunEvent) => void) =>
  runCommand(simulation, command.split(' '), events)

const readAdvice = async (simulation: Simulation) => spellCommands((await diagnoseNow(simulation)).instead)

const listStops = ({ world }: Simulation) =>
  world.effects.flatMap(({ by, what, target }) => (by === 'kdr' && what === 'stop' ? [target] : []))

const expectRefusalAtOnce = async (simulation: Simulation, command: string) => {
  const began = simulation.clock.monotonic()
  const result = await run(simulation, command)
  expect(result.outcome, result.why).toBe('refused')
  expect(simulation.clock.monotonic() - began).toBeLessThan(seconds(10))
  expect(listStops(simulation)).toEqual([])
  return result
}

describe.each([
  ['ZooKeeper', { mode: 'zookeeper' }, PLAIN],
  ['dedicated controllers', { mode: 'kraft' }, PLAIN],
  ['combined nodes', COMBINED, FORCED],
  ['combined nodes that their platform restarts', { ...COMBINED, restartPolicy: 'always' }, FORCED],
] as const)('expired certificates on all brokers, with %s', (_, options, command) => {
  it('prints a command that restarts each broker only when the others are in sync', async () => {
    const simulation = await expireAll({ ...options, faults: { slowCatchUp: { by: seconds(45), probability: 1 } } })
    expect(await readAdvice(simulation)).toMatch(new RegExp(`renew the certificate .*: kdr ${command} --cluster`))
    keepWriting(simulation)
    const wereInSync: boolean[] = []
    const result = await run(simulation, command, (event) => {
      if (event.type === 'step.intent' && event.step === 'stop-remains')
        wereInSync.push(simulation.world.partitions().every(({ isr, replicas }) => isr.length === replicas.length))
    })
    expect(result.exit, result.why).toBe('ok')
    expect(wereInSync).toEqual([true, true, true])
    expect(listViolations(simulation)).toEqual([])
    expect((await diagnoseNow(simulation)).verdict).toBe('healthy')
  })

  it('restarts no second broker if the first one shows its old certificate again', async () => {
    const simulation = await expireAll(options)
    const node = getSimNode(simulation.state, 'kafka1')
    const { refusing } = node
    const { why, hint } = await run(simulation, FORCED, () => Object.assign(node, { refusing }))
    expect(why).toContain('its certificate has expired')
    expect(hint).toContain('renew the certificate of brokers 1, 2, 3')
    expect(listStops(simulation)).toEqual(['kafka1'])
    expect(simulation.state.time.now()).toBeLessThan(minutes(2))
  })

  it('names a broker that a wrong renewal has killed, and does not wait for it', async () => {
    const simulation = await expireAll(options)
    const first = await run(simulation, command, (event) => {
      if (event.type === 'step.intent' && event.key.match(/^stop-remains\[.*2\]/))
        getDisasters(simulation).spoil('kafka2', true)
    })
    const NAMES_DEAD_BROKER = /^(broker 2 is down\. First, )?on kafka2: undo the last change/
    expect(first.hint).toMatch(NAMES_DEAD_BROKER)
    expect(await readAdvice(simulation)).toMatch(NAMES_DEAD_BROKER)

    const notes: string[] = []
    const second = await run(simulation, PLAIN, (event) => event.type === 'note' && notes.push(event.text))
    expect(second.hint, second.why).toMatch(NAMES_DEAD_BROKER)
    expect(notes.join()).not.toContain('looking again')
    expect(listStops(simulation)).toEqual(['kafka1', 'kafka2'])

    getDisasters(simulation).mend('kafka2')
    expect(await run(simulation, `runs resume ${second.run}`)).toMatchObject({ outcome: 'recovered' })
    expect(listViolations(simulation)).toEqual([])
  })

  it('prints the steps by hand if the first broker cannot copy from the others', async () => {
    const simulation = await expireAll(options)
    const { why, hint } = await run(simulation, FORCED, (event) => {
      if (event.type === 'step.settled' && event.step === 'stop-remains')
        getDisasters(simulation).isolate('kafka1', true)
    })
    expect(why).toContain('broker 1 has copied nothing')
    expect(hint).toMatch(BY_HAND)
    expect(await readAdvice(simulation)).toMatch(BY_HAND)
    expect((await run(simulation, FORCED)).hint).toMatch(BY_HAND)
    expect(listStops(simulation)).toEqual(['kafka1'])
  })

  it('starts a dead broker first, and then needs no force', async () => {
    const simulation = await expireAll(options)
    keepWriting(simulation)
    getDisasters(simulation).cutPower(['kafka3'])
    await simulation.clock.sleep(seconds(30))
    expect(await readAdvice(simulation)).toContain(`kdr ${PLAIN} --cluster`)
    const { outcome, why } = await run(simulation, PLAIN)
    expect(outcome, why).toBe('recovered')
    expect(listViolations(simulation)).toEqual([])
  })

  it('does not claim that clients cannot work', async () => {
    const simulation = await expireAll(options)
    const now = await composeRun(simulation).deps.observe(DIAGNOSIS_ASPECTS, null, NO_ABORT)
    const { text } = computeClientImpact(now, await diagnoseNow(simulation))
    expect(text).toMatch(/^kdr cannot connect to any broker.*Old connections may still work$/)
  })
})

describe('a restart that expired certificates keep kdr from checking', () => {
  it.each([PLAIN, 'recover single-broker --broker 2'])(
    'is refused at once by "%s", which prints the force',
    async (command) => {
      const { why, hint } = await expectRefusalAtOnce(await expireAll(COMBINED), command)
      expect(why).toContain('kdr cannot read the ISR')
      expect(hint).toMatch(new RegExp(`^first renew .*: kdr ${FORCED}$`))
    },
  )

  it.each([
    ['the quorum is hidden too', 'quorum-majority', { 'controller.quorum.voters': '' }],
    ['unclean election is on', 'unclean-election', { 'unclean.leader.election.enable': 'true' }],
  ])('is left to the operator if %s', async (_, guard, settings) => {
    const simulation = await expireAll(COMBINED, settings)
    expect(await readAdvice(simulation)).toMatch(BY_HAND)
    for (const command of [FORCED, 'recover single-broker --broker 1 --force=min-isr', 'recover partitions'])
      expect(await expectRefusalAtOnce(simulation, command)).toMatchObject({
        why: expect.stringContaining(`${guard} refuses`),
        hint: expect.stringMatching(BY_HAND),
      })
  })

  it('is refused without a wait at a terminal too', async () => {
    const simulation = await expireAll(COMBINED)
    const { hint } = await operate(composeRun(simulation, { scenario: multiBrokerRunbook, mode: 'interactive' }).deps)
    expect(hint).toContain(FORCED)
    expect(simulation.state.time.now()).toBeLessThan(seconds(10))
  })

  it('is left to the operator if the broker is the only voter', async () => {
    const simulation = await expireAll({ mode: 'kraft', combined: 1, brokers: 1 })
    expect(await readAdvice(simulation)).toMatch(BY_HAND)
    expect((await expectRefusalAtOnce(simulation, 'recover single-broker --force=min-isr')).hint).toMatch(BY_HAND)
  })

  it.each(['recover partitions', 'recover quorum', 'recover disk-full'])(
    'is advised at once by "%s"',
    async (command) => {
      expect((await expectRefusalAtOnce(await expireAll(COMBINED), command)).hint).toContain(FORCED)
    },
  )

  it('needs the force with ZooKeeper if a topic needs all its replicas', async () => {
    const topics = [{ name: 'orders', partitions: 3, configs: { 'min.insync.replicas': '3' } }]
    const simulation = await expireAll({ mode: 'zookeeper', topics })
    expect((await expectRefusalAtOnce(simulation, PLAIN)).hint).toContain(FORCED)
    expect((await run(simulation, FORCED)).outcome).toBe('recovered')
  })
})
