// The loss of many partitions is one decision: one question, a screen that grows with the topics, and a fresh survey
// before each batch of elections.

import { describe, expect, it } from 'vitest'
import { clearSimElr } from '../../../src/adapters/simulated/controller.ts'
import { emptySimDisk } from '../../../src/adapters/simulated/disks.ts'
import type { SimNode, SimPartition } from '../../../src/adapters/simulated/state.ts'
import { parsePartitionRanges } from '../../../src/engine/accepted-loss.ts'
import { createDrillApprover, createGrantApprover } from '../../../src/engine/approval.ts'
import type { Approver, RunDeps, RunResult } from '../../../src/engine/interaction.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { isWriteTask } from '../../../src/engine/task.ts'
import { formatPartition } from '../../../src/model/partitions.ts'
import type { TopicPartition } from '../../../src/ports/kafka.ts'
import { buildElectionTask } from '../../../src/steps/partitions/elect-replica.ts'
import { MAX_PARTITIONS_PER_REQUEST } from '../../../src/steps/partitions/reassign.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { sampleOrAll } from '../../helpers/repetitions.ts'
import { multiBrokerRunbook } from '../../helpers/runbooks.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { protectedRunbook, saveState } from '../saved-states.ts'
import type { Simulation } from '../simulation.ts'
import { openStaggeredOutage } from '../staggered-outage.ts'
import { transcribeDryRun, transcribeLog, transcribeRun } from '../transcript.ts'

/** Every partition needs an unclean election. The two surviving replicas of each have all its records, provably. */
const openLostIsr = async (mode: 'zookeeper' | 'kraft', topicCount: number, partitions: number) => {
  const topics = Array.from({ length: topicCount }, (_, index) => ({
    name: `topic${index}`,
    partitions,
    configs: { 'min.insync.replicas': '2' },
  }))
  const simulation = openSimulation({ mode, topics })
  const record = { key: null, value: Buffer.from('paid') }
  for (let partition = 0; partition < Math.min(partitions, 30); partition += 1)
    await simulation.write.kafka.append({ topic: 'topic1', partition }, [record], NO_ABORT)
  await saveState(simulation)
  await simulation.faults.inject('lose-isr', {}, NO_ABORT)
  return simulation
}

const compose = (simulation: Simulation, given: Parameters<typeof composeRun>[1] = {}) =>
  composeRun(simulation, {
    scenario: protectedRunbook,
    approver: createDrillApprover(true),
    pace: { poll: seconds(10), heartbeat: seconds(60) },
    ...given,
  }).deps

const listLossGates = ({ gates }: RunResult) => gates.filter(({ effect }) => effect === 'lose-data')

const listElected = ({ world }: Simulation) =>
  world.elections.filter(({ unclean }) => unclean).map(({ topic, partition }) => `${topic}-${partition}`)

/** Returns write ports that call `happen` once the first request for elections is answered. */
const afterFirstBatch = ({ write }: Simulation, happen: () => unknown): RunDeps<never>['write'] => {
  let isDue = true
  const electLeaders: typeof write.kafka.electLeaders = async (...request) => {
    const refused = await write.kafka.electLeaders(...request)
    if (isDue) await happen()
    isDue = false
    return refused
  }
  return { ...write, kafka: { ...write.kafka, electLeaders } }
}

/** Returns write ports on which Kafka refuses this request for one partition. */
const refusePartition = (
  { write }: Simulation,
  request: 'electLeaders' | 'reassign',
  name: string,
): RunDeps<never>['write'] => {
  const send = async <T extends TopicPartition>(
    all: readonly T[],
    pass: (others: readonly T[]) => Promise<ReadonlyMap<string, string>>,
  ) => {
    const others = all.filter((at) => formatPartition(at) !== name)
    const refused = new Map(await pass(others))
    return others.length < all.length ? refused.set(name, 'POLICY_VIOLATION') : refused
  }
  const refusing: Pick<typeof write.kafka, typeof request> = {
    electLeaders: (kind, all, signal) => send(all, (others) => write.kafka.electLeaders(kind, others, signal)),
    reassign: (all, signal) => send(all, (others) => write.kafka.reassign(others, signal)),
  }
  return { ...write, kafka: { ...write.kafka, [request]: refusing[request] } }
}

/** A line for each partition would break the limit of the screen with either number. */
const PER_TOPIC = sampleOrAll(10, 100)
const TOTAL = 20 * PER_TOPIC

describe(`${TOTAL} partitions in 20 topics that need an unclean election`, () => {
  it('take one question and at most 150 lines, in the dry run, at a terminal and in a log', async () => {
    const simulation = await openLostIsr('kraft', 20, PER_TOPIC)
    const dryRun = await transcribeDryRun(compose(simulation))
    const { lines, events, result } = await transcribeRun(compose(simulation))

    expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
    expect(listElected(simulation)).toHaveLength(TOTAL)
    expect(listLossGates(result)).toMatchObject([{ challenge: 'accept a possible loss', details: { length: TOTAL } }])
    expect(result.lossAccepted).toHaveLength(TOTAL)
    const topicRow = new RegExp(` topic\\d+ +${String(PER_TOPIC).padEnd(12)}(0|unknown) +unknown$`)
    for (const screen of [dryRun.lines, lines, await transcribeLog(events)]) {
      expect(screen.length).toBeLessThanOrEqual(150)
      expect(screen.join('\n').length).toBeLessThanOrEqual(150 * 80)
      expect(screen.filter((line) => topicRow.test(line))).toHaveLength(20)
    }
    const lastScreen = lines
      .slice(0, lines.findIndex((line) => line.includes('? Type "accept a possible loss"')) + 1)
      .slice(-24)
    expect(lastScreen.join('\n')).toMatch(
      new RegExp(`Topic +Partitions +Lost with acks=all.*Records of ${TOTAL} partitions in 20`, 's'),
    )
  })
})

it('sums up by topic what an election by the logs loses, and lists the partitions in its details', async () => {
  const simulation = await openLostIsr('kraft', 2, 6)
  clearSimElr(simulation.state.topics.values())
  getDisasters(simulation).format('kafka3')
  const [gate, ...more] = listLossGates(await executeRun(compose(simulation)))
  expect([gate?.details?.length, more]).toEqual([12, []])
  expect(gate?.text.join('\n')).toMatch(/^topic1 +6 +unknown +unknown\nfor example, topic0-0: /m)
})

describe('elections in several batches', () => {
  const REST = 2
  const openTwoBatches = () => openLostIsr('zookeeper', 2, (MAX_PARTITIONS_PER_REQUEST + REST) / 2)

  it('are resumed after a kill between two batches, with a question about the rest', async () => {
    const first = await openTwoBatches()
    const write = afterFirstBatch(first, first.kill)
    await expect(executeRun(compose(first, { write }))).rejects.toThrow('killed')
    expect(listElected(first)).toHaveLength(MAX_PARTITIONS_PER_REQUEST)

    const second = first.reboot()
    const [run = ''] = second.store.list()
    const result = await executeRun(compose(second, { takeOver: run }), run)
    expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
    expect(listLossGates(result).map(({ requires }) => requires.acceptLoss)).toEqual([['topic1-499', 'topic1-500']])
    expect(listElected(second)).toHaveLength(MAX_PARTITIONS_PER_REQUEST + REST)
    expect(result.lossAccepted).toHaveLength(MAX_PARTITIONS_PER_REQUEST + REST)
  })

  it('stop for a new question if the loss of a later batch has grown', async () => {
    const simulation = await openTwoBatches()
    const write = afterFirstBatch(simulation, async () => {
      getDisasters(simulation).cutPower(['kafka2'])
      emptySimDisk(simulation.state, simulation.state.broker(2) as SimNode)
      await simulation.clock.sleep(seconds(30))
    })
    const approver = createDrillApprover(true)
    const notes: string[] = []
    const result = await executeRun(
      compose(simulation, {
        write,
        events: (event) => void (event.type === 'note' && notes.push(event.text)),
        approver: {
          ask: (gate, ...rest) =>
            (gate.challenge === 'accept an unknown loss' ? createDrillApprover() : approver).ask(gate, ...rest),
        },
      }),
    )
    expect(result, result.why).toMatchObject({ outcome: 'stopped', why: expect.stringContaining('declined') })
    expect(listLossGates(result).map(({ challenge }) => challenge)).toEqual([
      'accept a possible loss',
      'accept an unknown loss',
    ])
    const [before, after] = listLossGates(result)
    expect(before?.details?.at(-1)).toMatchObject({ partition: 'topic1-500', maxRecords: 0 })
    expect(after?.details?.at(-1)).toMatchObject({ partition: 'topic1-500', maxRecords: null })
    expect(after?.text.join('\n')).toContain('the loss has grown since kdr first counted it')
    expect(listElected(simulation)).toHaveLength(MAX_PARTITIONS_PER_REQUEST)
    expect(notes).toContainEqual(expect.stringContaining('kdr has elected 1000 unclean leaders'))
  })

  it('go on after Kafka has refused one partition of the first batch', async () => {
    const simulation = await openTwoBatches()
    const write = refusePartition(simulation, 'electLeaders', 'topic0-0')
    const result = await executeRun(compose(simulation, { write }))
    expect(result).toMatchObject({ outcome: 'failed', why: expect.stringContaining('topic0-0: POLICY_VIOLATION') })
    expect(listElected(simulation)).toHaveLength(MAX_PARTITIONS_PER_REQUEST + REST - 1)
  })
})

// Broker 2 has the most records. To elect it, kdr has to change the replica order of events-0 and events-2.
describe('a partition that kdr may not elect', () => {
  const open = async () => (await openStaggeredOutage('zookeeper')).simulation
  const getFirstPartition = ({ state }: Simulation) => state.partition('events', 0) as SimPartition

  /** Approves everything, and calls `happen` during the first question about a loss. */
  const duringQuestion = (happen: () => unknown): Approver => {
    let isDue = true
    return {
      ask: async (gate, ...rest) => {
        if (gate.effect === 'lose-data' && isDue) await happen()
        isDue &&= gate.effect !== 'lose-data'
        return createDrillApprover(true).ask(gate, ...rest)
      },
    }
  }

  const expectResumeElectsTheRest = async (simulation: Simulation, { run }: RunResult) => {
    const result = await executeRun(compose(simulation), run)
    expect(result, result.why).toMatchObject({ exit: 'breached' })
    expect(listLossGates(result).map(({ requires }) => requires.acceptLoss)).toEqual([['events-0']])
    expect(listElected(simulation)).toEqual(['events-1', 'events-2', 'events-0'])
    expect(simulation.world.elections.filter(({ unclean }) => unclean).map(({ leader }) => leader)).toEqual([2, 2, 2])
    expect(simulation.world.partitions().map(({ replicas }) => replicas.join())).toEqual(['1,2,3', '2,3,1', '3,1,2'])
  }

  it.each([
    [
      'a guard refuses it',
      { moving: { from: [1, 2, 3], to: [1, 3] } },
      'a reassignment is already running',
      'a guard refuses their election',
    ],
    [
      'it has no live replica any more',
      { replicas: [3] },
      'events-0: none of its replicas (3) is live',
      'they wait for a broker, or kdr cannot compare their replicas',
    ],
  ])('does not keep the others offline if %s', async (_, change, reason, why) => {
    const simulation = await open()
    const approver = duringQuestion(() => Object.assign(getFirstPartition(simulation), change))
    const result = await executeRun(compose(simulation, { approver }))
    expect(result).toMatchObject({ outcome: 'stopped', why: expect.stringContaining(reason) })
    expect(listElected(simulation)).toEqual(['events-1', 'events-2'])
    expect(listLossGates(result).at(-1)?.text).toContain(
      `kdr leaves these without a leader for now, because ${why}: events-0`,
    )

    Object.assign(getFirstPartition(simulation), { moving: null, replicas: [1, 2, 3] })
    await expectResumeElectsTheRest(simulation, result)
  })

  it('does not keep the others offline if it gets a leader just before the guards run', async () => {
    const simulation = await open()
    const { deps, events } = composeRun(simulation, {
      scenario: multiBrokerRunbook,
      approver: createDrillApprover(true),
    })
    const observe: typeof deps.observe = async (...request) => {
      const now = await deps.observe(...request)
      const isAtElections = events.some((event) => event.type === 'step.started' && event.step === 'elect-unclean')
      if (isAtElections && listElected(simulation).length === 0)
        await simulation.write.kafka.electLeaders('unclean', [{ topic: 'events', partition: 1 }], NO_ABORT)
      return now
    }
    const result = await executeRun({ ...deps, observe })
    expect(events.filter(({ type }) => type === 'guard.refused')).toMatchObject([{ protects: ['events-1'] }])
    expect(result, result.why).toMatchObject({ exit: 'breached', lossAccepted: ['events-0', 'events-2'] })
    expect(listElected(simulation)).toEqual(['events-1', 'events-0', 'events-2'])
  })

  it('does not keep the others offline if Kafka refuses its new replica order', async () => {
    const simulation = await open()
    const result = await executeRun(compose(simulation, { write: refusePartition(simulation, 'reassign', 'events-0') }))
    expect(result).toMatchObject({ outcome: 'failed', why: expect.stringContaining('events-0: POLICY_VIOLATION') })
    expect(listElected(simulation)).toEqual(['events-1', 'events-2'])
    await expectResumeElectsTheRest(simulation, result)
  })

  it('does not keep the others offline if the --accept-loss of a resume lacks it', async () => {
    const simulation = await open()
    const { run } = await executeRun(compose(simulation, { approver: createDrillApprover() }))
    const grant = (confirm: string | null) =>
      createGrantApprover(
        { allow: ['change', 'lose-data'], confirm, acceptLoss: ['events-1', 'events-2'] },
        'simulated',
      )

    const unconfirmed = await executeRun(compose(simulation, { approver: grant(null) }), run)
    expect(unconfirmed.why).toMatch(/--confirm simulated .*--accept-loss events:0\b/)
    expect(listElected(simulation)).toEqual([])

    const result = await executeRun(compose(simulation, { approver: grant('simulated') }), run)
    expect(result).toMatchObject({ outcome: 'stopped', lossAccepted: ['events-1', 'events-2'] })
    expect(result.why).toMatch(/--accept-loss events:0(?![-,])/)
    expect(listElected(simulation)).toEqual(['events-1', 'events-2'])
    await expectResumeElectsTheRest(simulation, result)
  })
})

describe.each(['zookeeper', 'kraft'] as const)(
  'the approvals that an unattended run in a %s cluster asks for',
  (mode) => {
    it.each([
      [
        'the last in-sync replica has lost its disk',
        () => openLostIsr(mode, 2, 6),
        'topic0:0-5 --accept-loss topic1:0-5',
      ],
      ['the brokers have died in turn', async () => (await openStaggeredOutage(mode)).simulation, 'events:0-2'],
    ])('are complete before its first change if %s', async (_, open, partitions) => {
      const simulation = await open()
      const changesBefore = simulation.world.effects.length
      const none = createGrantApprover({ allow: [], confirm: null, acceptLoss: [] }, 'simulated')
      const { exit, why } = await executeRun(compose(simulation, { approver: none }))
      expect([exit, simulation.world.effects.length]).toEqual(['approvalMissing', changesBefore])
      expect(why).toContain(`--accept-loss ${partitions}`)

      const grants = {
        allow: /--allow (\S+)/.exec(why)?.[1]?.split(',') as never,
        confirm: 'simulated',
        acceptLoss: [...why.matchAll(/--accept-loss (\S+)/g)].flatMap(
          ([, text = '']) => parsePartitionRanges(text) ?? [],
        ),
      }
      await executeRun(compose(simulation, { approver: createGrantApprover(grants, 'simulated') }))
      expect(simulation.world.partitions().filter(({ isr }) => isr.length < 3)).toEqual([])
    })
  },
)

it('gives no upper limit for a loss of which kdr knows only the least number of records', () => {
  const elections = [0, 1, 2, 3].map((partition) => ({ topic: 'orders', name: `orders-${partition}`, lost: 5 }))
  const step = buildElectionTask({
    id: 'elect',
    title: 'Elect',
    why: '',
    describeLoss: ({ name }) => name,
    resolve: async () => ({ nothing: '' }),
  })
  const losses = isWriteTask(step) ? step.losses?.({ elections }) : undefined
  expect(losses?.statement).toContainEqual(expect.stringMatching(/^orders +4 +at least 20 /))
  expect(losses?.details?.map(({ maxRecords }) => maxRecords)).toEqual([null, null, null, null])
})
