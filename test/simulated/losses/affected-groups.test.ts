// A loss names the consumer groups that had read the lost records: in its question, and at the end of the run.
import { describe, expect, it } from 'vitest'
import { formatRunEnding } from '../../../src/cli/output/run-messages.ts'
import { createDrillApprover } from '../../../src/engine/approval.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import { KdrError } from '../../../src/errors.ts'
import { readRunSummary } from '../../../src/report/history.ts'
import { buildIncidentReport } from '../../../src/report/report.ts'
import { findRunEnd } from '../../../src/scenarios/shared/recovery-loop.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { getDisasters } from '../disasters.ts'
import { makeGrantApprover, openSimulation } from '../harness.ts'
import { recoverAlone } from '../recover-alone.ts'
import type { Simulation, SimulationOptions } from '../simulation.ts'

const AT = { topic: 'orders', partition: 0 }
const STOP_CLIENTS = 'Stop producers and consumers first'

const write = (simulation: Simulation, count: number) =>
  simulation.write.kafka.append(AT, Array(count).fill({ key: null, value: Buffer.from('record') }), NO_ABORT)

const commit = ({ state }: Simulation, group: string, offset: number, { leaderEpoch = -1, isRunning = false } = {}) =>
  state.groups.set(group, {
    state: isRunning ? 'Stable' : 'Empty',
    protocolType: 'consumer',
    offsets: new Map([['orders-0', { ...AT, offset: BigInt(offset), leaderEpoch, metadata: null }]]),
  })

const getLeaderEpoch = ({ world }: Simulation): number =>
  world.partitions().find(({ topic }) => topic.name === AT.topic)?.epoch ?? -1

const kill = async (simulation: Simulation, ...brokers: readonly number[]): Promise<void> => {
  for (const broker of brokers) {
    await simulation.faults.inject('kill-broker', { broker }, NO_ABORT)
    await simulation.clock.sleep(seconds(30))
  }
}

/** Brokers 1 and 2 have 10 records of orders-0. Broker 3 coordinates the groups, and `reports` is far behind. */
const openCluster = async (mode: SimulationOptions['mode']): Promise<Simulation> => {
  const configs = { 'min.insync.replicas': '1' }
  const topics = [
    { name: 'orders', partitions: 1, assignments: [[1, 2]], configs },
    { name: '__consumer_offsets', partitions: 1, assignments: [[3]], configs },
  ]
  const simulation = openSimulation({ mode, topics })
  await write(simulation, 10)
  commit(simulation, 'reports', 2)
  return simulation
}

/** Writes 10 more records, which `billing` reads, and waits for the checkpoint. */
const writeAndRead = async (simulation: Simulation): Promise<void> => {
  await write(simulation, 10)
  commit(simulation, 'billing', 20, { leaderEpoch: getLeaderEpoch(simulation) })
  await simulation.clock.sleep(seconds(70))
}

/** Each of them leaves the first 10 of 20 records. */
const LOSSES = {
  'a power cut': async (simulation: Simulation) => {
    await writeAndRead(simulation)
    getDisasters(simulation).cutPower()
    for (const node of ['kafka1', 'kafka2']) getDisasters(simulation).damageFolder(node, AT, 'shortened')
  },
  'logs that are cut short': async (simulation: Simulation) => {
    await writeAndRead(simulation)
    await kill(simulation, 2, 1)
    for (const node of ['kafka1', 'kafka2']) getDisasters(simulation).damageFolder(node, AT, 'shortened')
  },
  'a deleted folder': async (simulation: Simulation) => {
    await kill(simulation, 2)
    await writeAndRead(simulation)
    await kill(simulation, 1)
    getDisasters(simulation).damageFolder('kafka1', AT, 'missing')
  },
  'an emptied disk': async (simulation: Simulation) => {
    await kill(simulation, 2)
    await writeAndRead(simulation)
    await simulation.faults.inject('wipe-broker', { broker: 1 }, NO_ABORT)
    await simulation.clock.sleep(seconds(30))
  },
  'older disks': async (simulation: Simulation) => {
    const putBack = ['kafka1', 'kafka2'].map((node) => getDisasters(simulation).copyDisk(node))
    await writeAndRead(simulation)
    await kill(simulation, 2, 1)
    for (const each of putBack) each()
  },
}

const openLoss = async (kind: keyof typeof LOSSES, mode: SimulationOptions['mode'] = 'kraft') => {
  const simulation = await openCluster(mode)
  await LOSSES[kind](simulation)
  return simulation
}

const recover = async (simulation: Simulation, given: Parameters<typeof recoverAlone>[1] = {}) => {
  const { attempts } = await recoverAlone(simulation, { approver: createDrillApprover(true), ...given })
  const events = attempts.flatMap((each) => each.events)
  const finished = attempts.flatMap((each) => findRunEnd(each) ?? []).at(-1)
  if (finished === undefined) throw new Error('kdr has started no run')
  const gates = events.flatMap((event) => (event.type === 'gate.asked' ? [event.gate] : []))
  const [question] = gates.filter(({ effect }) => effect === 'lose-data')
  return { events, finished, question, followUps: finished.verdict?.followUps ?? [] }
}

/** Lets the log grow to 40 records before the verification, and then calls `then`. */
const growLog = (simulation: Simulation, then = () => {}) => ({
  events: (event: RunEvent) => {
    if (event.type === 'phase.started' && event.phase === 'verify') void write(simulation.beside(), 30).then(then)
  },
})

const BILLING = {
  kind: 'reset-offsets',
  groups: ['billing'],
  offsets: [{ ...AT, committed: '20', logEnd: '10' }],
  text: expect.stringContaining('it skips new records: orders-0 ended at offset 10'),
  command: expect.stringContaining('--reset-offsets --group billing --topic orders:0 --to-offset 10 --execute'),
}

describe.each(['zookeeper', 'kraft'] as const)(
  'the report of affected consumer groups after a loss of records, with %s',
  (mode) => {
    it.each(['logs that are cut short', 'a deleted folder', 'an emptied disk'] as const)(
      'names the group that will skip records in the approval prompt and in the final summary after %s',
      async (kind) => {
        const { question, followUps } = await recover(await openLoss(kind, mode))
        expect(question?.groups).toEqual({ affected: ['billing'], complete: true })
        expect(question?.text.at(-1)).toContain(`billing read lost records, and will skip new ones. ${STOP_CLIENTS}`)
        expect(followUps).toEqual([BILLING])
      },
    )

    it('warns in the approval prompt if no group coordinator runs, and names the affected group in the final summary', async () => {
      const { question, followUps } = await recover(await openLoss('a power cut', mode))
      expect(question?.groups).toEqual({ affected: [], complete: false })
      expect(question?.text.at(-1)).toContain(STOP_CLIENTS)
      expect(followUps).toEqual([BILLING])
    })

    it('names the affected group after the disks were rolled back to an older state, although no prompt asked to accept that loss', async () => {
      expect((await recover(await openLoss('older disks', mode))).followUps).toEqual([BILLING])
    })

    it('names the affected group although the log has grown past its committed offset', async () => {
      const simulation = await openLoss('a deleted folder', mode)
      expect((await recover(simulation, growLog(simulation))).followUps).toEqual([BILLING])
      expect(simulation.world.log(2, AT.topic, AT.partition).end).toBe(40)
    })

    it('names no group that has kept reading after an outage without a loss', async () => {
      const simulation = await openCluster(mode)
      await kill(simulation, 2, 1)
      const readOn = () => void commit(simulation, 'billing', 40, { leaderEpoch: getLeaderEpoch(simulation) })
      const { finished, followUps } = await recover(simulation, growLog(simulation, readOn))
      expect(finished.exitCode).toBe(0)
      expect(followUps).toEqual([])
    })
  },
)

it('says that a group may have skipped records if it has committed again since the loss', async () => {
  const simulation = await openLoss('a deleted folder')
  const readOn = () => void commit(simulation, 'billing', 40, { leaderEpoch: getLeaderEpoch(simulation) })
  expect((await recover(simulation, growLog(simulation, readOn))).followUps).toEqual([
    {
      ...BILLING,
      offsets: [{ ...AT, committed: '40', logEnd: '10' }],
      text: expect.stringContaining('may have skipped'),
    },
  ])
})

it('says nothing about groups that had not reached the lost records', async () => {
  const simulation = await openLoss('a deleted folder')
  commit(simulation, 'billing', 10)
  const { question, followUps } = await recover(simulation)
  expect(question?.text.join()).not.toMatch(/group/i)
  expect(followUps).toEqual([])
})

it('warns about a running group, which may have read further than it has committed', async () => {
  const simulation = await openLoss('a deleted folder')
  commit(simulation, 'billing', 9, { isRunning: true })
  expect((await recover(simulation)).question?.text.at(-1)).toContain('billing may have read lost records')
})

it('gives the offsets at which the shortened logs ended, instead of naming groups, if it cannot read the consumer groups', async () => {
  const simulation = await openLoss('a deleted folder')
  const groupOffsets = () => Promise.reject(new KdrError('not allowed', { code: 'groups-incomplete' }))
  const ports = { ...simulation.ports, backup: { ...simulation.ports.backup, groupOffsets } }
  const { finished, followUps } = await recover(simulation, { ports })
  expect(finished.verdict?.incident?.over).toBe(true)
  expect(followUps).toMatchObject([{ kind: 'check-groups', text: expect.stringContaining('ended at offset 10') }])
})

it('names the affected group in the summary of a run that stops after the loss', async () => {
  let hasAccepted = false
  const ask: ReturnType<typeof createDrillApprover>['ask'] = async ({ effect }) => {
    const approved = !hasAccepted
    hasAccepted ||= effect === 'lose-data'
    return { approved, by: 'operator', answer: approved ? 'y' : 'n' }
  }
  const { finished, followUps } = await recover(await openLoss('logs that are cut short'), { approver: { ask } })
  expect(finished.outcome).toBe('stopped')
  expect(followUps).toEqual([BILLING])
})

it('warns about affected groups in an unattended run, before --accept-loss is given', async () => {
  const approver = makeGrantApprover('simulated', 'restart', 'change')
  const typed = { words: ['recover'], grants: [] }
  const { events } = await recover(await openLoss('logs that are cut short'), { approver, typed })
  expect(events).toContainEqual(expect.objectContaining({ type: 'note', text: expect.stringContaining(STOP_CLIENTS) }))
})

it('prints the offset reset command on a line of its own, and includes it in the report', async () => {
  const simulation = await openLoss('a deleted folder')
  const { finished, followUps } = await recover(simulation)
  const command = followUps[0]?.command ?? ''
  expect(formatRunEnding(finished, null, { columns: 40 })).toContain(`  ${command}`)
  const summary = readRunSummary(simulation.store, finished.run)
  const report = buildIncidentReport({ ...summary, unreadable: null, detected: null, earlier: null, next: null })
  expect(report.actions.immediate).toContainEqual(expect.stringContaining(command))
})
