// A full disk on one broker: each way to make room, what refuses, and kdr killed around every effect.
import { describe, expect, it } from 'vitest'
import { getSimNode } from '../../../src/adapters/simulated/cluster.ts'
import { startSimNode } from '../../../src/adapters/simulated/lifecycle.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { isKnownAs, known, unknown } from '../../../src/model/known.ts'
import { findBrokerNode, STANDARD_ASPECTS } from '../../../src/model/survey.ts'
import { diskFullScenario } from '../../../src/scenarios/disk-full/index.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { loadRunbook } from '../../../src/scenarios/shared/scenario.ts'
import { withVolumesChanged } from '../../../src/steps/nodes.ts'
import { createSurveyTaker } from '../../../src/survey/observe.ts'
import { projectNode } from '../../../src/survey/projection.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, listViolations, makeGrantApprover, openSimulation } from '../harness.ts'
import { describeKillsAtChanges } from '../kill-and-resume.ts'
import type { Simulation, SimulationOptions } from '../simulation.ts'

const scenario = await loadRunbook(diskFullScenario)

const full = async (options: Partial<SimulationOptions> = {}): Promise<Simulation> => {
  const simulation = openSimulation(options)
  await simulation.faults.inject('fill-disk', { broker: 2 }, NO_ABORT)
  await simulation.clock.sleep(30_000)
  return simulation
}

const done = ({ world }: Simulation): readonly string[] =>
  world.effects.filter(({ by }) => by === 'kdr').map(({ what, target }) => `${what} ${target}`)

/** Why a step had nothing to do. */
const nothingIn = (events: readonly RunEvent[], step: string): string =>
  events.flatMap((event) => (event.type === 'step.nothing' && event.step === step ? [event.why] : [])).join()
const settledIn = (events: readonly RunEvent[], step: string): string =>
  events.flatMap((event) => (event.type === 'step.settled' && event.step === step ? [event.detail] : [])).join()

describe('the recovery from a full disk', () => {
  it('is advised by kdr diagnose, with the verdict single-broker', async () => {
    const now = await composeRun(await full()).deps.observe(STANDARD_ASPECTS, null, NO_ABORT)
    expect(diagnoseCluster(now)).toMatchObject({
      verdict: 'single-broker',
      next: ['recover', 'disk-full', '--broker', '2', '--if-needed', '--cluster', 'simulated'],
    })
  })

  // Docker and systemd report a node as pending while it waits for its restart.
  it.each(['stopped', 'pending'] as const)(
    'is advised although the platform restarts the %s broker before kdr has read its log',
    async (reported) => {
      const simulation = await full()
      const { endpoints, zookeeperServers: zookeeper, state, ports } = simulation
      const logs: typeof ports.platform.logs = (name, ...rest) => {
        const node = getSimNode(state, name)
        if (node.state === 'stopped') startSimNode(state, node)
        return ports.platform.logs(name, ...rest)
      }
      const members: typeof ports.platform.members = async (signal) =>
        (await ports.platform.members(signal)).map((node) =>
          isKnownAs(node.state, 'stopped') ? { ...node, state: known(reported, 'test') } : node,
        )
      const restarting = { ...ports, platform: { ...ports.platform, logs, members } }
      const observe = createSurveyTaker(restarting, { endpoints, zookeeper, deadline: seconds(6) })

      const now = await observe(STANDARD_ASPECTS, null, NO_ABORT)
      expect(findBrokerNode(now, 2)?.signals).toMatchObject({
        value: expect.arrayContaining([expect.objectContaining({ kind: 'disk-full' })]),
      })
      expect(diagnoseCluster(now).next).toContain('disk-full')
    },
  )

  it('deletes the files that Kafka has marked for deletion, and then starts the broker', async () => {
    const simulation = await full()
    const result = await executeRun(composeRun(simulation, { scenario }).deps)
    expect(result.outcome, result.why).toBe('recovered')
    expect(done(simulation).slice(0, 2)).toEqual(['wipe leftovers on kafka2', 'start kafka2'])
    expect(listViolations(simulation)).toEqual([])
  })

  it('grows the volume claim of a pod', async () => {
    const simulation = await full({ set: true })
    const result = await executeRun(composeRun(simulation, { scenario }).deps)
    expect(result.outcome, result.why).toBe('recovered')
    expect(done(simulation)[0]).toBe('scale data-kafka-1')
  })

  it('moves the largest replicas to brokers with room, once the broker runs', async () => {
    const simulation = await full({ brokers: 5 })
    const result = await executeRun(composeRun(simulation, { scenario }).deps)
    expect(result.outcome, result.why).toBe('recovered')
    expect(done(simulation).some((each) => each.startsWith('reassign'))).toBe(true)
  })

  it('deletes leftover files from the disk of a pod whose volume cannot grow', async () => {
    const simulation = openSimulation({ set: true })
    getDisasters(simulation).fill('kafka-1', { fixed: 'StorageClass standard does not allow volume expansion' })
    await simulation.clock.sleep(30_000)
    const { deps, events } = composeRun(simulation, { scenario })
    const result = await executeRun(deps)
    expect(result.outcome, result.why).toBe('recovered')
    expect(done(simulation)[0]).toBe('wipe leftovers on kafka-1')
    expect(nothingIn(events, 'grow-volume')).toMatch(/has room|does not allow volume expansion/)
  })

  it('deletes leftover files although the crashing pod is running when an unattended run checks its plan', async () => {
    const simulation = openSimulation({ set: true })
    getDisasters(simulation).fill('kafka-1', { fixed: 'StorageClass standard does not allow volume expansion' })
    await simulation.clock.sleep(30_000)
    const approver = makeGrantApprover(simulation.identity.cluster, 'restart', 'change', 'stop', 'delete')
    const { deps } = composeRun(simulation, { scenario, mode: 'scripted', approver })
    const exitsAt = simulation.clock.now() + 1000
    const observe: typeof deps.observe = async (...args) => {
      const now = await deps.observe(...args)
      if (now.takenAt >= exitsAt) return now
      // kdr can measure the disk from inside a container that runs.
      const measured = withVolumesChanged(now, 'kafka-1', (volume) => ({
        ...volume,
        usableBytes: known(4096, 'test'),
        totalBytes: known(2 ** 30, 'test'),
      }))
      return projectNode(measured, 'kafka-1', { state: known('running', 'test') })
    }

    const result = await executeRun({ ...deps, observe })
    expect(result.outcome, result.why).toBe('recovered')
    expect(done(simulation)[0]).toBe('wipe leftovers on kafka-1')
  })

  it('says what to do about a pod whose volume cannot grow and has no files to delete', async () => {
    const simulation = openSimulation({ set: true })
    getDisasters(simulation).fill('kafka-1', {
      leftovers: 0,
      fixed: 'StorageClass standard does not allow volume expansion',
    })
    await simulation.clock.sleep(30_000)
    const result = await executeRun(composeRun(simulation, { scenario }).deps)
    expect(result).toMatchObject({
      why: expect.stringContaining('no safe way'),
      hint: expect.stringMatching(/does not allow volume expansion.*retention/),
    })
    expect(done(simulation)).toEqual(['wipe leftovers on kafka-1'])
  })

  it('restarts a broker that runs without its full second log directory, after making room there', async () => {
    const simulation = openSimulation({ logDirs: 2 })
    getDisasters(simulation).fill('kafka2', { second: true })
    await simulation.clock.sleep(30_000)
    const { deps } = composeRun(simulation, { scenario })
    expect(diagnoseCluster(await deps.observe(STANDARD_ASPECTS, null, NO_ABORT))).toMatchObject({
      verdict: 'at-risk',
      next: ['recover', 'disk-full', '--broker', '2', '--if-needed', '--cluster', 'simulated'],
    })
    const result = await executeRun(deps)
    expect(result.outcome, result.why).toBe('recovered')
    expect(done(simulation).slice(0, 3)).toEqual(['stop kafka2', 'wipe leftovers on kafka2', 'start kafka2'])
    expect(listViolations(simulation)).toEqual([])
  })

  it('moves replicas away from a disk that is about to fill up, and restarts nothing', async () => {
    const simulation = openSimulation({ brokers: 5 })
    getDisasters(simulation).fill('kafka2', { left: 300 * 1024 ** 2 })
    const { deps } = composeRun(simulation, { scenario })
    expect(diagnoseCluster(await deps.observe(STANDARD_ASPECTS, null, NO_ABORT))).toMatchObject({
      verdict: 'at-risk',
      next: ['recover', 'disk-full', '--broker', '2', '--if-needed', '--cluster', 'simulated'],
    })
    const result = await executeRun(deps)
    expect(result.outcome, result.why).toBe('recovered')
    expect(done(simulation).filter((each) => /^(?:start|stop|wipe)/.test(each))).toEqual([])
    expect(done(simulation).some((each) => each.startsWith('reassign'))).toBe(true)
  })

  it('names the topic whose shorter retention would free the most space, if no broker can take a replica', async () => {
    const simulation = openSimulation()
    getDisasters(simulation).fill('kafka2', { left: 300 * 1024 ** 2 })
    const { deps, events } = composeRun(simulation, { scenario })
    const result = await executeRun(deps)
    expect(result.outcome, result.why).toBe('recovered')
    expect(settledIn(events, 'plan-largest')).toMatch(
      /size limit for orders .* on every replica.*--add-config retention\.bytes=\d+.*--delete-config retention\.bytes/,
    )
    expect(done(simulation).filter((each) => !each.includes('__kdr_canary'))).toEqual([])
  })

  it('stops waiting if the disk fills up again, and makes room again when it is resumed', async () => {
    const simulation = await full()
    const { deps } = composeRun(simulation, { scenario })
    let filled = false
    const first = await executeRun({
      ...deps,
      events: (event) => {
        if (filled || event.type !== 'phase.started' || event.phase !== 'replicas') return
        filled = true
        getDisasters(simulation).fill('kafka2', {})
      },
    })
    expect(first).toMatchObject({
      outcome: 'failed',
      why: expect.stringContaining('the disk is full again'),
      hint: expect.stringContaining('kdr runs resume'),
    })
    const second = await executeRun(composeRun(simulation.reboot(), { scenario }).deps, first.run)
    expect(second.outcome, second.why).toBe('recovered')
    expect(done(simulation).filter((each) => each.startsWith('wipe'))).toHaveLength(2)
  })

  it('shows every approval prompt in a dry run, and changes nothing', async () => {
    const simulation = await full({ brokers: 5 })
    const result = await rehearse(composeRun(simulation, { scenario }).deps)
    expect(result.exit, result.why).toBe('ok')
    expect(result.gates.map(({ effect, text }) => `${effect}: ${text[0]}`)).toEqual([
      expect.stringMatching(/^delete: delete 8 GiB that Kafka has marked for deletion/),
      expect.stringMatching(/^restart: start kafka2/),
      expect.stringMatching(/^change: throttle replication/),
      expect.stringMatching(/^change: reassign \d+ partitions/),
      expect.stringMatching(/^change: elect broker 2/),
    ])
    expect(done(simulation)).toEqual([])
  })

  it('refuses if it cannot make room, and says what the operator can do', async () => {
    const simulation = openSimulation()
    getDisasters(simulation).ail('kafka2', 'disk-full')
    await simulation.clock.sleep(30_000)
    const result = await executeRun(composeRun(simulation, { scenario }).deps)
    expect(result).toMatchObject({
      outcome: 'refused',
      why: expect.stringContaining('no safe way to make enough room'),
      hint: expect.stringMatching(/grow the disk.*retention/),
    })
    expect(done(simulation)).toEqual([])
  })

  it.each([
    ['at a terminal', {}],
    ['with --if-needed', { ifNeeded: true }],
    ['without a terminal', { approver: makeGrantApprover('simulated', 'restart', 'change', 'stop', 'delete') }],
  ])('waits %s for the next crash of a starting broker whose disk it cannot measure', async (_, given) => {
    const simulation = await full()
    const { state, ports } = simulation
    const { members } = ports.platform
    const node = getSimNode(state, 'kafka2')
    const unread = unknown('no answer in time', 'test')
    let hasCrashed = false
    const hideSizes: typeof members = async (signal) => {
      hasCrashed ||= node.state === 'stopped'
      return (await members(signal)).map((each) =>
        hasCrashed ? each : { ...each, volumes: each.volumes.map((volume) => ({ ...volume, usableBytes: unread })) },
      )
    }
    Object.assign(ports.platform, { members: hideSizes })
    startSimNode(state, node)

    const result = await executeRun(composeRun(simulation, { scenario, broker: 2, ...given }).deps)
    expect(result.outcome, result.why).toBe('recovered')
  })

  it('refuses a broker that is still starting after the wait, although it cannot measure its disk', async () => {
    const simulation = openSimulation()
    const { state, ports } = simulation
    await simulation.faults.inject('kill-broker', { broker: 2 }, NO_ABORT)
    await simulation.clock.sleep(30_000)
    const { members } = ports.platform
    const usableBytes = unknown('no answer in time', 'test')
    const hideSizes: typeof members = async (signal) =>
      (await members(signal)).map((each) => ({
        ...each,
        volumes: each.volumes.map((one) => ({ ...one, usableBytes })),
      }))
    Object.assign(ports.platform, { members: hideSizes })
    Object.assign(state.hooks, { startDelay: () => 100_000 })
    startSimNode(state, getSimNode(state, 'kafka2'))

    const result = await executeRun(composeRun(simulation, { scenario, broker: 2 }).deps)
    expect(result).toMatchObject({ outcome: 'refused', why: expect.stringContaining('no full disk was seen') })
    expect(done(simulation)).toEqual([])
  })

  it('refuses a broker that has failed for another reason', async () => {
    const simulation = openSimulation()
    await simulation.faults.inject('kill-broker', { broker: 2 }, NO_ABORT)
    await simulation.clock.sleep(30_000)
    const result = await executeRun(composeRun(simulation, { scenario }).deps)
    expect(result).toMatchObject({
      outcome: 'refused',
      why: expect.stringContaining('no full disk was seen on broker 2'),
    })
    expect(done(simulation)).toEqual([])
  })
})

const withoutSecond = async (): Promise<Simulation> => {
  const simulation = openSimulation({ logDirs: 2 })
  getDisasters(simulation).fill('kafka2', { second: true })
  await simulation.clock.sleep(30_000)
  return simulation
}

describeKillsAtChanges([
  ...[{}, { set: true }, { brokers: 5, mode: 'kraft' as const }].map((options) => ({
    name: `disk-full on ${JSON.stringify(options)}`,
    broken: () => full(options),
    given: { scenario },
  })),
  { name: 'disk-full, with one of two directories full', broken: withoutSecond, given: { scenario } },
])
