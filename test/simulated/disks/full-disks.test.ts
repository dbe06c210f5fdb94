// Several disks are full at once: one `kdr recover` heals the cluster, or says once what a person has to do.

import { describe, expect, it } from 'vitest'
import type { DiskFillOptions } from '../../../src/adapters/simulated/disks.ts'
import { formatRunEnding } from '../../../src/cli/output/run-messages.ts'
import { findRunEnd } from '../../../src/scenarios/shared/recovery-loop.ts'
import { GIB, minutes, seconds } from '../../../src/units.ts'
import { isSampled } from '../../helpers/repetitions.ts'
import { multiBrokerRunbook } from '../../helpers/runbooks.ts'
import { formatScreen, readDiagnosisView } from '../diagnose-screen.ts'
import { getDisasters } from '../disasters.ts'
import { listViolations, makeGrantApprover, openSimulation } from '../harness.ts'
import { describeKillsAtChanges } from '../kill-and-resume.ts'
import { recoverAlone } from '../recover-alone.ts'
import type { Simulation, SimulationOptions } from '../simulation.ts'

const NO_ROOM: DiskFillOptions = { leftovers: 0, fixed: 'StorageClass standard does not allow volume expansion' }
const UNATTENDED = { approver: makeGrantApprover('simulated', 'restart', 'change', 'stop', 'delete') }

const SETUPS: readonly (readonly [string, Partial<SimulationOptions>])[] = [
  ['ZooKeeper', {}],
  ['separate controllers', { mode: 'kraft' }],
  ['combined nodes', { mode: 'kraft', combined: 3 }],
  ['ZooKeeper in pods', { set: true }],
  ['separate controllers in pods', { mode: 'kraft', set: true }],
  ['combined nodes in pods', { mode: 'kraft', combined: 3, set: true }],
]

const listBrokers = ({ world }: Simulation) => world.members().filter(({ role }) => role === 'broker')

/** Fills the disks of the first brokers, one for each entry of `fills`. */
const fillDisks = async (options: Partial<SimulationOptions>, fills: readonly DiskFillOptions[]) => {
  const simulation = openSimulation(options)
  for (const [at, fill] of fills.entries()) getDisasters(simulation).fill(listBrokers(simulation)[at]?.name ?? '', fill)
  await simulation.clock.sleep(seconds(60))
  return simulation
}

const listEffects = ({ world }: Simulation): readonly string[] =>
  world.effects.filter(({ by }) => by === 'kdr').map(({ what }) => what)

/** The result, with the endings of all its runs as one line. */
const recover = async (simulation: Simulation, given: Parameters<typeof recoverAlone>[1] = UNATTENDED) => {
  const { end, exit, attempts } = await recoverAlone(simulation, given)
  const endings = attempts.flatMap((each) => findRunEnd(each) ?? []).flatMap((each) => formatRunEnding(each, null))
  return { end, exit, runs: attempts.length, text: endings.join(' ') }
}

const count = (text: string, part: string): number => text.split(part).length - 1

// CI plays each test on processes and in pods. Three full disks are the hardest case, and so get each kind of quorum.
describe.each(SETUPS)('the recovery from several full disks, with %s', (setup, options) => {
  const isSampledOn = (...setups: readonly string[]) => isSampled(setups.includes(setup))
  const sampledCounts = {
    2: isSampledOn('combined nodes', 'ZooKeeper in pods'),
    3: isSampledOn('ZooKeeper', 'separate controllers', 'combined nodes in pods'),
  }

  it.each(([2, 3] as const).filter((disks) => sampledCounts[disks]))(
    'recovers %i full disks in one run, and makes room on all of them before the first start',
    async (disks) => {
      const simulation = await fillDisks(options, Array(disks).fill({}))
      const result = await recover(simulation)
      expect(result, result.text).toMatchObject({ end: 'healthy', exit: 'ok', runs: 1 })
      const effects = listEffects(simulation).filter((what) => ['wipe', 'scale', 'start'].includes(what))
      expect(effects.slice(0, disks)).toEqual(Array(disks).fill(options.set ? 'scale' : 'wipe'))
      expect(listViolations(simulation)).toEqual([])
    },
  )

  it.runIf(isSampledOn('combined nodes', 'separate controllers in pods'))(
    'says once which disks are full and what to do, if it cannot make room',
    async () => {
      const simulation = await fillDisks(options, [NO_ROOM, NO_ROOM, NO_ROOM])
      const ids = listBrokers(simulation).map(({ id }) => id)
      // The disk of a pod that crashes cannot be read.
      const topics = options.set ? 'kdr could not read which topics' : 'largest topics in all: orders (18 GiB)'
      const facts = [
        `the disks of brokers ${ids.join(', ')} are full`,
        topics,
        'delete segments by hand',
        'delete topics',
      ]

      const screen = (await formatScreen(await readDiagnosisView(simulation))).join(' ').replace(/ +/g, ' ')
      const { end, text } = await recover(simulation)
      expect(end).toBe('no-progress')
      for (const said of [screen, text]) for (const fact of facts) expect(count(said, fact), `${fact}: ${said}`).toBe(1)
      expect(listEffects(simulation)).not.toContain('start')
    },
  )

  it.runIf(isSampledOn('separate controllers', 'ZooKeeper in pods'))(
    'starts the brokers whose disks now have free space although another disk stays full',
    async () => {
      const simulation = await fillDisks(options, [{}, {}, NO_ROOM])
      const { text } = await recover(simulation)
      expect(simulation.world.registered(), text).toHaveLength(2)
      expect(count(text, 'Never delete segments by hand'), text).toBe(1)
      expect(listViolations(simulation)).toEqual([])
    },
  )
})

it.each(['zookeeper', 'kraft'] as const)('recovers full disks together with a lost quorum (%s)', async (mode) => {
  const simulation = await fillDisks({ mode }, [{}, {}, {}])
  getDisasters(simulation).cutPower()
  const result = await recover(simulation)
  expect(result, result.text).toMatchObject({ end: 'healthy', exit: 'ok', runs: 1 })
})

it.each([
  [2, 'zookeeper'],
  [3, 'zookeeper'],
  [3, 'kraft'],
] as const)(
  'recovers %i brokers that keep running although their second log directory is full and offline (%s)',
  async (disks, mode) => {
    const simulation = await fillDisks({ mode, logDirs: 2 }, Array(disks).fill({ second: true }))
    const result = await recover(simulation)
    expect(result, result.text).toMatchObject({ end: 'healthy', exit: 'ok' })
    expect([...listViolations(simulation), ...simulation.world.harms]).toEqual([])
  },
)

it('grows the nearly full disks of brokers that still serve', async () => {
  const nearlyFull = { leftovers: 0, left: GIB / 4 }
  const result = await recover(await fillDisks({ set: true }, [{}, nearlyFull, nearlyFull]))
  expect(result, result.text).toMatchObject({ end: 'healthy', exit: 'ok' })
})

it('recovers the cluster once the operator has made room', async () => {
  const simulation = await fillDisks({}, [NO_ROOM, NO_ROOM, NO_ROOM])
  await recover(simulation)
  for (const { name } of listBrokers(simulation)) {
    getDisasters(simulation).fill(name, { left: 30 * GIB })
    getDisasters(simulation).mend(name)
  }
  const result = await recover(simulation)
  expect(result, result.text).toMatchObject({ end: 'healthy', exit: 'ok' })
})

it('moves no replica to a disk that would then be over 80 % full', async () => {
  // Disks have 64 GiB and replicas 1 GiB, so broker 4 can take one replica and broker 5 none.
  const withFree = (gibibytes: number) => ({ leftovers: 0, left: gibibytes * GIB })
  const simulation = await fillDisks({ brokers: 5 }, [{}, {}, {}, withFree(14), withFree(13)])
  const countReplicas = () =>
    [4, 5].map((id) => simulation.world.partitions().filter(({ replicas }) => replicas.includes(id)).length)
  const [ofFour = 0, ofFive] = countReplicas()
  const result = await recover(simulation)
  expect(result, result.text).toMatchObject({ end: 'healthy', exit: 'ok' })
  expect(countReplicas()).toEqual([ofFour + 1, ofFive])
})

const UNCLEAN_ON = { 'unclean.leader.election.enable': 'true' }
const ZOOKEEPER_PODS = { mode: 'zookeeper', set: true } as const

/**
 * Fills the disks one after the other, and writes records in between. So only the last broker has all records.
 * `configs` are settings of the topic.
 */
const fillDisksInTurn = async (
  options: Partial<SimulationOptions>,
  configs: Readonly<Record<string, string>>,
  fills: readonly DiskFillOptions[] = [{}, {}, {}],
) => {
  const topic = { name: 'events', partitions: 1, configs: { 'min.insync.replicas': '1', ...configs } }
  const simulation = openSimulation({ ...options, topics: [topic] })
  for (const [at, { name }] of listBrokers(simulation).entries()) {
    const record = { key: null, value: Buffer.from(`before ${name} was full`) }
    await simulation.write.kafka.append({ topic: 'events', partition: 0 }, [record], new AbortController().signal)
    getDisasters(simulation).fill(name, fills[at] ?? {})
    await simulation.clock.sleep(seconds(60))
  }
  return simulation
}

/** Answers like a person who takes so long that a pod with room on its disk starts by itself in the meantime. */
const answerSlowly = ({ clock }: Simulation): typeof UNATTENDED => ({
  approver: {
    ...UNATTENDED.approver,
    ask: async (...question) => {
      await clock.sleep(minutes(6))
      return UNATTENDED.approver.ask(...question)
    },
  },
})

describe('the recovery of broker pods whose disks have filled up one after the other', () => {
  const CANNOT_GROW = { fixed: NO_ROOM.fixed ?? '' }

  it.each([
    ['the topic has unclean election on', ZOOKEEPER_PODS, UNCLEAN_ON, {}],
    ['kdr deletes files instead of growing the volumes', ZOOKEEPER_PODS, UNCLEAN_ON, CANNOT_GROW],
    ['the brokers have unclean election on', { ...ZOOKEEPER_PODS, faults: { files: UNCLEAN_ON } }, {}, {}],
    ['KRaft has unclean election on', { mode: 'kraft', set: true }, UNCLEAN_ON, {}],
  ] as const)('keeps every record if %s', async (_, options, configs, fill) => {
    const simulation = await fillDisksInTurn(options, configs, [fill, fill, fill])
    const result = await recover(simulation, answerSlowly(simulation))
    expect(listViolations(simulation)).toEqual([])
    expect(result, result.text).toMatchObject({ end: 'healthy', runs: 1 })
  })

  it.each(['zookeeper', 'kraft'] as const)('keeps every record if the quorum is lost too (%s)', async (mode) => {
    const simulation = await fillDisksInTurn({ mode, set: true, faults: { files: UNCLEAN_ON } }, {})
    const voters = simulation.world.members().filter(({ role }) => role === 'zookeeper' || role === 'controller')
    for (const { name } of voters) getDisasters(simulation).ail(name, 'bad-keystore')
    await simulation.clock.sleep(minutes(6))
    for (const { name } of voters) getDisasters(simulation).mend(name)

    const result = await recover(simulation, answerSlowly(simulation))
    expect(listViolations(simulation)).toEqual([])
    expect(result, result.text).toMatchObject({ end: 'healthy' })
  })

  it('makes no room on the disks of stale brokers while the only broker that has every record cannot start', async () => {
    const simulation = await fillDisksInTurn(ZOOKEEPER_PODS, UNCLEAN_ON, [{}, {}, NO_ROOM])
    const { text } = await recover(simulation, answerSlowly(simulation))
    await simulation.clock.sleep(minutes(6))
    expect(listViolations(simulation)).toEqual([])
    expect(text).toContain('kdr found no safe way to make enough room: the disk of broker 3 is full')
  })

  it('makes room on every disk before it starts the first broker if unclean election is off', async () => {
    const simulation = await fillDisksInTurn(ZOOKEEPER_PODS, {})
    const result = await recover(simulation)
    expect(result, result.text).toMatchObject({ end: 'healthy', exit: 'ok', runs: 1 })
    const effects = listEffects(simulation).filter((what) => ['scale', 'recreate', 'start'].includes(what))
    expect(effects.slice(0, 3)).toEqual(['scale', 'scale', 'scale'])
    expect(effects).not.toContain('recreate')
  })
})

it('kdr makes no room on the full disks of combined nodes without a quorum if they would then start by themselves with unclean election on', async () => {
  const options = { mode: 'kraft', combined: 3, set: true, faults: { files: UNCLEAN_ON } } as const
  const simulation = await fillDisks(options, [{}, {}, {}])
  // An approver without `missingFlags` stands for a person. An unattended run would already stop in its dry run.
  const { text } = await recover(simulation, { approver: { ask: UNATTENDED.approver.ask } })
  expect(listEffects(simulation)).not.toContain('scale')
  expect(text).toContain('starts by itself once its disk has room')
  expect(text).toContain('set unclean.leader.election.enable=false in the configuration of')
})

describeKillsAtChanges([
  { name: 'two full disks', broken: () => fillDisks({}, [{}, {}]), given: { scenario: multiBrokerRunbook } },
])
