// The single-broker suite in Docker, and every fault that only a container can have.
import { describe, expect, it } from 'vitest'
import type { Fault } from '../../src/ports/faults.ts'
import { testSingleBrokerRecovery } from '../lab/single-broker.suite.ts'
import { expectRecovery, expectRefusal, runDiagnose, useLab, waitForHealthyLab } from '../lab/test-lab.ts'
import { type DockerTestLab, openDockerTestLab } from './docker-lab.ts'
import type { SharedDockerLab } from './shared-lab.ts'

/** Each fault, with the text that the diagnosis or the classified failure must contain. */
const BROKER_FAULTS: readonly (readonly [fault: Fault, broker: number, text: RegExp])[] = [
  ['pause-broker', 1, /is paused/],
  ['disconnect-broker', 2, /on no network/],
  ['remove-broker', 3, /blank/],
  ['oom-broker', 1, /killed by the kernel because memory ran out/],
]

const testContainerFaults = (getLab: () => DockerTestLab): void => {
  it('does not mistake a container for a broker just because of its name', async () => {
    const lab = getLab()
    const { name, sandbox } = lab
    const { docker } = lab.engine
    const broker = await lab.container('kafka-1').inspect()
    const lookalikes = [
      // The first is configured as a broker on the same network, but is in no project. The second is in the project,
      // but has no configuration.
      { name: `${name}-kafka-4`, Env: broker.Config.Env, Labels: {} },
      {
        name: `${name}-kafka-5`,
        Env: [],
        Labels: { ...broker.Config.Labels, 'com.docker.compose.service': 'kafka-5' },
      },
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
      await waitForHealthyLab(lab)
      const status = (await sandbox.json(['lab', 'status', '--name', name])) as {
        members: { name: string; role: string; id: number | null }[]
      }
      expect(status.members.filter(({ role }) => role === 'broker').map(({ name: node, id }) => [node, id])).toEqual(
        [1, 2, 3].map((id) => [lab.nodeName('broker', id), id]),
      )
      expect(status.members.map((node) => node.name)).not.toContain(`${name}-kafka-4`)
      await expectRefusal(lab, 'single-broker', '--broker', '4')
      for (const container of created) expect((await container.inspect()).State).toMatchObject({ Running: true })
    } finally {
      await Promise.all(created.map((container) => container.remove({ force: true })))
    }
  })

  it.each(BROKER_FAULTS)(
    'diagnoses the fault %s on broker %i, and recovers the broker',
    async (fault, broker, text) => {
      const lab = getLab()
      await waitForHealthyLab(lab)
      expect(await lab.injectFault(fault, broker)).toEqual([lab.nodeName('broker', broker)])
      const diagnosis = await runDiagnose(lab)
      expect(diagnosis, JSON.stringify(diagnosis)).toMatchObject({ verdict: 'single-broker', brokers: [broker] })
      const acknowledged = lab.ledger.acknowledged()
      const events = await expectRecovery(lab, 'single-broker')
      expect(JSON.stringify([diagnosis, events])).toMatch(text)
      expect(lab.ledger.acknowledged()).toBeGreaterThan(acknowledged)
      const { HostConfig, State } = await lab.container(`kafka-${broker}`).inspect()
      expect(State.Status).toBe('running')
      // The settings that a fault changed are back to their original values.
      expect([HostConfig.RestartPolicy?.Name, HostConfig.Memory]).toEqual(['unless-stopped', 1 << 30])
    },
  )
}

export const describeDockerSingleBroker = (lab: SharedDockerLab) =>
  describe(`kdr on Kafka ${lab.kafka} in Docker`, () => {
    const getLab = useLab(() => openDockerTestLab(lab))
    testSingleBrokerRecovery(getLab, { minRecords: 100, testPlatform: () => testContainerFaults(getLab) })
  })
