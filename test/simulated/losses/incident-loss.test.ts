// A loss belongs to the incident: the run that finds it journals it, later runs carry it, and the next incident does not.

import { describe, expect, it } from 'vitest'
import { openStateFiles } from '../../../src/adapters/system/run-store.ts'
import { readHealthyAt } from '../../../src/backup/runs/incident-ends.ts'
import type { Invocation } from '../../../src/cli/invocation.ts'
import { formatRunEnding } from '../../../src/cli/output/run-messages.ts'
import { endIncident } from '../../../src/cli/run/incident.ts'
import { resolveObjectives } from '../../../src/config/objectives.ts'
import { createDrillApprover } from '../../../src/engine/approval.ts'
import { findIncidentRuns } from '../../../src/engine/incident.ts'
import type { Approver } from '../../../src/engine/interaction.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { withObjectives } from '../../../src/model/objectives.ts'
import { formatRunId } from '../../../src/model/run-id.ts'
import { DIAGNOSIS_ASPECTS } from '../../../src/model/survey.ts'
import { readRunSummary } from '../../../src/report/history.ts'
import { buildIncidentReport } from '../../../src/report/report.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { hours, seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { isSampled } from '../../helpers/repetitions.ts'
import { multiBrokerRunbook, quorumRunbook, singleBrokerRunbook } from '../../helpers/runbooks.ts'
import { createTestFolder } from '../../helpers/temp-folder.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, makeGrantApprover, openSimulation } from '../harness.ts'
import { recoverAlone } from '../recover-alone.ts'
import { checkSameFigures } from '../same-figures.ts'
import type { Simulation, SimulationOptions } from '../simulation.ts'

const AT = { topic: 'orders', partition: 0 }
const NONE = { exit: 'ok', verdict: { loss: { kind: 'none' } } }

const write = (simulation: Simulation, count: number) =>
  simulation.write.kafka.append(AT, Array(count).fill({ key: null, value: Buffer.from('record') }), NO_ABORT)

const openCluster = async (mode: SimulationOptions['mode']): Promise<Simulation> => {
  const topics = [{ name: 'orders', partitions: 1, assignments: [[1, 2]], configs: { 'min.insync.replicas': '1' } }]
  const simulation = openSimulation({ mode, topics })
  await write(simulation, 10)
  return simulation
}

const kill = async (simulation: Simulation, ...brokers: readonly number[]): Promise<void> => {
  for (const broker of brokers) {
    await simulation.faults.inject('kill-broker', { broker }, NO_ABORT)
    await simulation.clock.sleep(seconds(15))
  }
}

const startByHand = async (simulation: Simulation, node: string): Promise<void> => {
  getDisasters(simulation).revive(node)
  await simulation.clock.sleep(seconds(60))
}

const recover = async (simulation: Simulation, given: Parameters<typeof composeRun>[1] = {}, resumed?: string) => {
  const pace = { poll: seconds(2), heartbeat: seconds(60) }
  const result = await executeRun(
    composeRun(simulation, { scenario: singleBrokerRunbook, pace, ...given }).deps,
    resumed,
  )
  // A run that stops at a declined start leaves the earlier brokers of that group starting.
  if (result.exit === 'stopped') await simulation.clock.sleep(seconds(30))
  const summary = readRunSummary(simulation.store, result.run)
  expect(checkSameFigures(simulation.store, summary.lines)).toEqual([])
  const report = buildIncidentReport({ ...summary, unreadable: null, detected: null, earlier: null, next: null })
  const ending = summary.finished && formatRunEnding(summary.finished, summary.started).join('\n')
  return { ...result, ending, report: report.summary }
}

/** Accepts every loss, but leaves broker 3 down. */
const WITHOUT_BROKER_3: Approver = {
  ask: (gate, ...rest) =>
    gate.effect === 'restart' && gate.text[0]?.includes('kafka3')
      ? Promise.resolve({ approved: false, by: 'operator', answer: 'n' })
      : createDrillApprover(true).ask(gate, ...rest),
}

// The mode decides how a run finds a loss, but not how later runs remember it. So CI plays most tests in one mode.
describe.each(['zookeeper', 'kraft'] as const)(
  'the data loss of an incident that takes several runs, with %s',
  (mode) => {
    /** Only broker 1 had the last 4 records, and its folder is gone. */
    const loseFourRecords = async () => {
      const simulation = await openCluster(mode)
      await kill(simulation, 3, 2)
      await write(simulation, 4)
      await kill(simulation, 1)
      const records = [...simulation.world.log(1, AT.topic, AT.partition).records]
      getDisasters(simulation).damageFolder('kafka1', AT, 'missing')
      return { simulation, records }
    }
    const stopHalfWay = async () => {
      const { simulation } = await loseFourRecords()
      return {
        simulation,
        first: await recover(simulation, { scenario: multiBrokerRunbook, approver: WITHOUT_BROKER_3 }),
      }
    }
    const loss = { kind: 'at-least', records: 4, partitions: { 'orders-0': 4 } }

    it.runIf(isSampled(mode === 'zookeeper'))(
      'misses an RPO that is a period, which a run without a loss meets',
      async () => {
        const scenario = withObjectives(multiBrokerRunbook, resolveObjectives({ 'multi-broker': { rpo: '5 minutes' } }))
        const { simulation } = await loseFourRecords()
        const { exit, ending } = await recover(simulation, { scenario, approver: createDrillApprover(true) })
        expect([exit, ending]).toEqual([
          'breached',
          expect.stringContaining('4 records; RPO 5 min: TARGET MISSED\nkdr does not know when'),
        ])
        await kill(simulation, 3, 2)
        expect(await recover(simulation, { scenario })).toMatchObject({
          ...NONE,
          ending: expect.stringContaining('Loss: none; RPO 5 min: target met'),
        })
      },
    )

    it('is reported, and counted once, by every run of the incident, but not by the next incident', async () => {
      const { simulation, first } = await stopHalfWay()
      expect(first).toMatchObject({ exit: 'stopped', verdict: { incident: { earlierRuns: [], over: false } } })
      await write(simulation, 20)
      const refused = await recover(simulation, { approver: makeGrantApprover('simulated') })
      expect(refused.exit).toBe('approvalMissing')
      const last = await recover(simulation)
      expect(last).toMatchObject({
        exit: 'breached',
        verdict: { incident: { earlierRuns: [first.run, refused.run], over: true } },
      })
      for (const { verdict, ending, report } of [first, refused, last]) {
        expect(verdict.loss).toMatchObject(loss)
        expect(ending).toContain('Loss: at least 4 records')
        expect(report).toContain('At least 4 records were lost.')
      }
      await kill(simulation, 3)
      expect(await recover(simulation)).toMatchObject(NONE)
    })

    it.runIf(isSampled(mode === 'kraft'))(
      'is reported as unknown if the journal of an earlier run is damaged',
      async () => {
        const { simulation, first } = await stopHalfWay()
        const find: typeof simulation.store.find = (run) => {
          const folder = simulation.store.find(run)
          const read = () => ({ ...folder.read(), lines: folder.read().lines.with(1, 'damaged') })
          return run === first.run ? { ...folder, read } : folder
        }
        await write(simulation, 20)
        expect(await recover(simulation, { store: { ...simulation.store, find } })).toMatchObject({
          exit: 'breached',
          verdict: { loss: { kind: 'unknown', why: expect.stringContaining('is damaged') } },
        })
      },
    )

    it.runIf(isSampled(mode === 'zookeeper'))('is not counted twice by a resumed run', async () => {
      const { simulation, first } = await stopHalfWay()
      await recover(simulation, { approver: WITHOUT_BROKER_3 })
      const resumed = await recover(simulation, { scenario: multiBrokerRunbook }, first.run)
      expect(resumed).toMatchObject({ exit: 'breached', verdict: { loss } })
    })

    it.runIf(isSampled(mode === 'kraft'))(
      'is remembered by later runs even if the unattended run that detected it was refused',
      async () => {
        const { simulation } = await loseFourRecords()
        const first = await recover(simulation, {
          scenario: multiBrokerRunbook,
          approver: makeGrantApprover('simulated'),
        })
        expect(first).toMatchObject({ outcome: 'refused', verdict: { loss } })
        for (const node of ['kafka1', 'kafka2']) await startByHand(simulation, node)
        // The empty log has led, so the other 10 records are gone too.
        expect(await recover(simulation)).toMatchObject({ exit: 'breached', verdict: { loss: { records: 14 } } })
      },
    )

    it.runIf(isSampled(mode === 'zookeeper'))(
      'is no longer reported if the missing folder is put back before the next run',
      async () => {
        const { simulation, records } = await loseFourRecords()
        expect((await recover(simulation, { scenario: multiBrokerRunbook })).verdict.loss).toMatchObject(loss)
        const log = simulation.world.log(1, AT.topic, AT.partition)
        log.records.push(...records)
        log.damage = null
        expect(await recover(simulation, { scenario: multiBrokerRunbook })).toMatchObject(NONE)
      },
    )

    it.runIf(isSampled(mode === 'kraft'))(
      'is reported one last time by a run that finds the cluster repaired by hand',
      async () => {
        const { simulation } = await stopHalfWay()
        await startByHand(simulation, 'kafka3')
        expect((await recover(simulation)).verdict).toMatchObject({ cause: 'nothing-to-recover', loss })
        await kill(simulation, 3)
        expect(await recover(simulation)).toMatchObject(NONE)
      },
    )

    it.runIf(isSampled(mode === 'zookeeper'))(
      'makes kdr recover exit with 9 (data was lost) even if the cluster was repaired by hand after a refused run',
      async () => {
        const { simulation } = await loseFourRecords()
        await recover(simulation, { scenario: multiBrokerRunbook, approver: makeGrantApprover('simulated') })
        for (const node of ['kafka1', 'kafka2', 'kafka3']) await startByHand(simulation, node)
        expect(await recoverAlone(simulation)).toMatchObject({ end: 'healthy', exit: 'breached', attempts: [], loss })
      },
    )

    it('is unknown if the machines of all in-sync replicas rebooted, but zero if the processes were only killed', async () => {
      const simulation = await openCluster(mode)
      getDisasters(simulation).cutPower()
      expect(await recover(simulation, { scenario: quorumRunbook })).toMatchObject(NONE)
      getDisasters(simulation).cutPower()
      simulation.state.poweredSince = simulation.clock.now()
      const verdict = { loss: { kind: 'unknown', why: expect.stringContaining('rebooted') } }
      expect(await recover(simulation, { scenario: quorumRunbook, approver: WITHOUT_BROKER_3 })).toMatchObject({
        exit: 'stopped',
        verdict,
      })
      expect(await recover(simulation)).toMatchObject({ exit: 'breached', verdict })
    })

    it.runIf(isSampled(mode === 'kraft'))(
      'is zero if the processes were only killed, even if the recovery takes two runs',
      async () => {
        const simulation = await openCluster(mode)
        getDisasters(simulation).cutPower()
        expect((await recover(simulation, { scenario: quorumRunbook, approver: WITHOUT_BROKER_3 })).exit).toBe(
          'stopped',
        )
        expect(await recover(simulation)).toMatchObject(NONE)
      },
    )

    it.runIf(isSampled(mode === 'zookeeper'))(
      'is no longer carried over once a diagnosis finds the cluster healthy, or after a day',
      async () => {
        const { simulation } = await stopHalfWay()
        const { clock, ports } = simulation
        const store = { ...simulation.store, incidentEnds: openStateFiles<number>(createTestFolder('incident')) }
        const printed: string[] = []
        const terminal = { columns: 200, err: (line: string) => printed.push(line) }
        const invocation = { terminal } as unknown as Invocation
        const target = await ports.platform.identity(NO_ABORT)
        const countOpenRuns = async (later = 0) =>
          findIncidentRuns({ runs: store, healthyAt: readHealthyAt(store, target) }, target, clock.now() + later).length
        const diagnose = async () => {
          const survey = await composeRun(simulation).deps.observe(DIAGNOSIS_ASPECTS, null, NO_ABORT)
          return endIncident(invocation, store, survey, diagnoseCluster(survey))
        }
        expect(await diagnose()).toBeNull()
        // Later runs on other clusters do not hide the incident.
        const others = Array.from({ length: 300 }, (_, at) => formatRunId(clock.now() + hours(1), 'topic', `${at}`))
        const crowded = { runs: { ...store, list: () => [...others, ...store.list()] }, healthyAt: null }
        expect(findIncidentRuns(crowded, target, clock.now() + hours(2))).toHaveLength(1)
        expect([await countOpenRuns(hours(23)), await countOpenRuns(hours(25))]).toEqual([1, 0])
        await startByHand(simulation, 'kafka3')
        expect(await diagnose()).toMatchObject(loss)
        expect(printed.join()).toContain('at least 4 records')
        expect(await countOpenRuns()).toBe(0)
      },
    )
  },
)
