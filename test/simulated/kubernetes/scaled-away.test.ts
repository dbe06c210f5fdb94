// One broker was scaled away, and a topic has its only replica there: no pod shows the disk, so kdr mounts it before
// the start.
import { describe, expect, it } from 'vitest'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { KdrError } from '../../../src/errors.ts'
import { STANDARD_ASPECTS } from '../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { composeRun, listViolations, openSimulation } from '../harness.ts'
import type { Simulation } from '../simulation.ts'

const ORDERS = { name: 'orders', partitions: 3, configs: { 'min.insync.replicas': '2' } }
const SOLO = { name: 'solo', partitions: 3, replicationFactor: 1, configs: { 'min.insync.replicas': '1' } }

const scaledAway = async (mode: 'zookeeper' | 'kraft', topics = [ORDERS, SOLO]): Promise<Simulation> => {
  const simulation = openSimulation({ mode, set: true, topics })
  const { members } = await composeRun(simulation).deps.observe(['members'], null, NO_ABORT)
  const set = members.known ? members.value.find(({ name }) => name === 'kafka-2')?.workload : undefined
  if (set?.known !== true || set.value === null) throw new Error('kafka-2 has no StatefulSet')
  await simulation.write.platform.workloads?.scale(set.value, 2, NO_ABORT)
  await simulation.clock.sleep(60_000)
  return simulation
}
/** What kdr did since the StatefulSet was scaled. */
const done = ({ world }: Simulation) =>
  world.effects
    .filter(({ by }) => by === 'kdr')
    .map(({ what, target }) => `${what} ${target}`)
    .slice(1)

describe.each(['zookeeper', 'kraft'] as const)(
  'the last broker of a %s cluster after its StatefulSet was scaled down',
  (mode) => {
    it('is recovered by the command that kdr diagnose names, after an inspection of its disk', async () => {
      const simulation = await scaledAway(mode)
      const { deps } = composeRun(simulation)
      expect(diagnoseCluster(await deps.observe(STANDARD_ASPECTS, null, NO_ABORT))).toMatchObject({
        next: expect.arrayContaining(['recover', 'single-broker']),
      })
      const result = await executeRun(deps)
      expect(result, result.why).toMatchObject({ outcome: 'recovered', exit: 'ok', rpoRecords: 0 })
      expect(done(simulation).slice(0, 2)).toEqual(['look kafka-2', expect.stringMatching(/^(start|recreate) /)])
      expect(listViolations(simulation)).toEqual([])
    })

    it('is not inspected in a dry run, which reaches the last step', async () => {
      const simulation = await scaledAway(mode)
      const { deps, events } = composeRun(simulation)
      expect(await rehearse(deps)).toMatchObject({ outcome: 'unverified', exit: 'ok' })
      expect(events.filter((event) => event.type === 'step.started').at(-1)).toMatchObject({ step: 'check-backups' })
      expect(done(simulation)).toEqual([])
    })

    it('is started even if the inspection fails, if other brokers have every partition', async () => {
      const simulation = await scaledAway(mode, [ORDERS])
      const inspect = () => Promise.reject(new KdrError('kdr may not create pods', { code: 'forbidden' }))
      const write = { ...simulation.write, platform: { ...simulation.write.platform, inspect } }
      expect(await executeRun(composeRun(simulation, { write }).deps)).toMatchObject({ outcome: 'recovered' })
    })

    it('is not started if the inspection of its disk fails, and kdr says why', async () => {
      const simulation = await scaledAway(mode)
      const { platform } = simulation.write
      const inspect = () => Promise.reject(new KdrError('kdr may not create pods', { code: 'forbidden' }))
      const { deps, events } = composeRun(simulation, {
        write: { ...simulation.write, platform: { ...platform, inspect } },
      })
      expect(await executeRun(deps)).toMatchObject({ exit: 'refused', why: expect.stringMatching(/blank-disk.*solo-/) })
      const looked = events.find((event) => event.type === 'step.settled' && event.step === 'look-at-disks')
      expect(looked).toMatchObject({ detail: 'kafka-2: NOT READ (kdr may not create pods)' })
    })

    it('is not started if the inspection finds its disk empty', async () => {
      const simulation = await scaledAway(mode)
      await simulation.faults.inject('wipe-broker', { broker: 3 }, NO_ABORT)
      const result = await executeRun(composeRun(simulation).deps)
      expect(result).toMatchObject({ exit: 'refused', why: expect.stringMatching(/blank-disk.*solo-/) })
      expect(done(simulation).filter((effect) => effect.startsWith('start'))).toEqual([])
    })
  },
)
