// The single-broker recovery in Docker. Every container fault is injected in turn and recovered through bin/kdr.js,
// while one ledger records the acknowledged writes.
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import type { DockerEngine } from '../../src/adapters/docker/engine.ts'
import { type DrillLedger, openLedger } from '../../src/drill/ledger.ts'
import { parseEvents, waitUntil } from '../real/harness.ts'
import { type DockerLabClients, openDockerLabClients, openTestEngine, snapshotProject, watchProjectEvents } from './harness.ts'
import type { SharedDockerLab } from './shared-lab.ts'

/** Each fault, with the text that the diagnosis or the classified failure must contain. */
const BROKER_FAULTS: readonly (readonly [fault: string, broker: number, says: RegExp])[] = [
  ['pause-broker', 1, /is paused/],
  ['disconnect-broker', 2, /on no network/],
  ['remove-broker', 3, /blank/],
  ['oom-broker', 1, /killed by the kernel because memory ran out/],
]

export const describeDockerSingleBroker = (lab: SharedDockerLab) =>
  describe(`single-broker in Docker on Kafka ${lab.kafka}`, () => {
    const { name, sandbox } = lab
    const grants = ['--cluster', name, '--non-interactive', '--allow', 'restart,change,stop', '--confirm', name]
    const getContainerName = (broker: number) => `${name}-kafka-${broker}`
    let engine: DockerEngine
    let clients: DockerLabClients
    let ledger: DrillLedger

    const waitForHealthy = () =>
      waitUntil('the cluster is healthy', async () => (await sandbox.kdr(['diagnose', '--cluster', name, '--output', 'json'])).out.includes('"healthy"'))

    beforeAll(async () => {
      await lab.up()
      engine = openTestEngine()
      clients = openDockerLabClients(sandbox, name)
      ledger = await openLedger(clients.ledgerPorts, [1, 2, 3], AbortSignal.timeout(60_000))
    })
    afterAll(async () => {
      await ledger?.stop()
      await clients?.close()
      engine?.close()
    })

    it('takes nobody for a broker by its name', async () => {
      const { docker } = engine
      const broker = await docker.getContainer(getContainerName(1)).inspect()
      const lookalikes = [
        // The first is configured as a broker on the same network, but is in no project. The second is in the project, but has no configuration.
        { name: `${name}-kafka-4`, Env: broker.Config.Env, Labels: {} },
        { name: `${name}-kafka-5`, Env: [], Labels: { ...broker.Config.Labels, 'com.docker.compose.service': 'kafka-5' } },
      ]
      const created = await Promise.all(
        lookalikes.map((each) =>
          docker.createContainer({
            ...each,
            Image: broker.Image,
            Entrypoint: ['sleep', '600'],
            Healthcheck: { Test: ['NONE'] },
            HostConfig: { NetworkMode: Object.keys(broker.NetworkSettings.Networks)[0] ?? '' },
          }),
        ),
      )
      try {
        await Promise.all(created.map((container) => container.start()))
        await waitForHealthy()
        const status = (await sandbox.json(['lab', 'status', '--name', name])) as { members: { name: string; role: string; id: number | null }[] }
        expect(status.members.filter(({ role }) => role === 'broker').map(({ name: node, id }) => [node, id])).toEqual(
          [1, 2, 3].map((id) => [getContainerName(id), id]),
        )
        expect(status.members.map((node) => node.name)).not.toContain(`${name}-kafka-4`)
        const nothing = await sandbox.kdr(['recover', 'single-broker', '--broker', '4', ...grants])
        expect(nothing.code, nothing.out + nothing.err).toBe(5)
        for (const container of created) expect((await container.inspect()).State).toMatchObject({ Running: true })
      } finally {
        await Promise.all(created.map((container) => container.remove({ force: true })))
      }
    })

    it('previews the recovery of a killed broker to the last step, and leaves no trace on the engine', async () => {
      await waitForHealthy()
      const broken = await sandbox.json(['lab', 'break', 'kill-broker', '--broker', '2', '--name', name])
      expect(broken).toMatchObject({ fault: 'kill-broker', members: [getContainerName(2)] })
      expect(await sandbox.json(['diagnose', '--cluster', name])).toMatchObject({ verdict: 'single-broker', brokers: [2] })
      const before = await snapshotProject(engine, clients.project)
      const changes = await watchProjectEvents(engine, clients.project)
      const result = await sandbox.kdr(['recover', 'single-broker', '--cluster', name, '--dry-run', '--output', 'ndjson'])
      expect(result.code, result.out + result.err).toBe(0)
      const events = parseEvents(result)
      expect(events.filter(({ type }) => type === 'step.started').at(-1)).toMatchObject({ step: 'check-stability' })
      expect(events.filter(({ type }) => type === 'step.intent')).toEqual([])
      expect(await snapshotProject(engine, clients.project)).toEqual(before)
      expect(await changes()).toEqual([])
    })

    it('recovers the killed broker, and only that one', async () => {
      const before = await snapshotProject(engine, clients.project)
      const changes = await watchProjectEvents(engine, clients.project)
      const result = await sandbox.kdr(['recover', 'single-broker', ...grants, '--output', 'ndjson'])
      expect(result.code, result.out + result.err).toBe(0)
      expect(await changes()).toContain('container start')
      const after = await snapshotProject(engine, clients.project)
      expect(after[getContainerName(2)]).toMatch(/ running /)
      expect({ ...after, [getContainerName(2)]: null }).toEqual({ ...before, [getContainerName(2)]: null })
    })

    it.each(BROKER_FAULTS)('%s: names broker %i and what is wrong with it, and recovers it', async (fault, broker, expectedText) => {
      await waitForHealthy()
      expect(await sandbox.json(['lab', 'break', fault, '--broker', String(broker), '--name', name])).toMatchObject({
        fault,
        members: [getContainerName(broker)],
      })
      const diagnosis = (await sandbox.json(['diagnose', '--cluster', name])) as { verdict: string; brokers: number[] }
      expect(diagnosis).toMatchObject({ verdict: 'single-broker', brokers: [broker] })
      const acknowledged = ledger.acknowledged()
      const result = await sandbox.kdr(['recover', 'single-broker', ...grants, '--output', 'ndjson'])
      expect(result.code, result.out + result.err).toBe(0)
      expect(JSON.stringify(diagnosis) + result.out).toMatch(expectedText)
      expect(parseEvents(result).at(-1)).toMatchObject({ type: 'run.finished', outcome: 'recovered', rpoRecords: 0 })
      expect(ledger.acknowledged()).toBeGreaterThan(acknowledged)
      const { HostConfig, State } = await engine.docker.getContainer(getContainerName(broker)).inspect()
      expect(State.Status).toBe('running')
      // The settings that a fault changed are back to their original values.
      expect([HostConfig.RestartPolicy?.Name, HostConfig.Memory]).toEqual(['unless-stopped', 1 << 30])
    })

    it('lost not one acknowledged record in all of this', async () => {
      await ledger.stop()
      const score = await ledger.score(AbortSignal.timeout(120_000))
      expect(score.acknowledged).toBeGreaterThan(100)
      expect(score.lost).toBe(0)
    })
  })
