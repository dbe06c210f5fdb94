// The quorum recovery from outside Kubernetes, on one deployment: scaled to 0, one node down, volume claims deleted.
// A ledger keeps writing while there is no controller, and no broker pod may be touched.
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest'
import { openKubernetesFaults } from '../../src/lab/kubernetes/faults.ts'
import type { Fault } from '../../src/ports/faults.ts'
import { type NdjsonEvent, parseEvents, waitUntil } from '../real/harness.ts'
import { filterMutations, GRANT_FLAGS, type KafkaDeployment, KUBECONFIG, openKafkaDeployment, type QuorumMode, recordApiRequests } from './harness.ts'

const listIntentKeys = (events: readonly NdjsonEvent[]) => events.filter(({ type }) => type === 'step.intent').map(({ key }) => String(key))

export const describeKubernetesQuorum = (kind: QuorumMode) =>
  describe(`the quorum of a ${kind} cluster in Kubernetes`, () => {
    const zookeeper = kind === 'zookeeper'
    const role = zookeeper ? 'zookeeper' : 'controller'
    const pods = [`${role}-0`, `${role}-1`, `${role}-2`]
    let deployment: KafkaDeployment

    vi.setConfig({ testTimeout: 900_000 })

    beforeAll(async () => {
      deployment = await openKafkaDeployment(kind)
      await deployment.healthy()
    })
    afterAll(() => deployment?.close())

    const injectFault = (fault: Fault) => {
      const { namespace } = deployment
      const faults = openKubernetesFaults({ cluster: namespace, kubeconfig: KUBECONFIG, context: null, namespace, selectors: {}, env: process.env })
      return faults.inject(fault, {}, AbortSignal.timeout(200_000))
    }
    const recover = (...flags: readonly string[]) => deployment.sandbox.kdr(['recover', 'zookeeper', ...deployment.cluster, ...flags])
    const brokers = () => Object.fromEntries(Object.entries(deployment.uids()).filter(([what]) => what.startsWith('Pod kafka-')))

    const expectRecovery = async (): Promise<readonly NdjsonEvent[]> => {
      const [before, acknowledged] = [brokers(), deployment.ledger.acknowledged()]
      const result = await recover(...GRANT_FLAGS, deployment.namespace)
      expect(result.code, result.out + result.err).toBe(0)
      const events = parseEvents(result)
      expect(events.at(-1)).toMatchObject({ type: 'run.finished', outcome: 'recovered', rpoRecords: 0 })
      expect(brokers()).toEqual(before)
      expect(deployment.ledger.acknowledged()).toBeGreaterThan(acknowledged)
      return events
    }

    it('lost: diagnosed, while producers go on writing to the leaders they have', async () => {
      expect(await injectFault(zookeeper ? 'stop-zookeeper' : 'stop-controllers')).toEqual(pods)
      const before = deployment.ledger.acknowledged()
      expect(await deployment.diagnosis()).toMatchObject({ verdict: 'zookeeper', next: expect.arrayContaining(['recover', 'zookeeper']) })
      await waitUntil('producers go on', async () => deployment.ledger.acknowledged() >= before + 50, 30_000)
    })

    it('lost: previewed to the last step without a change asked of the API server, and refused without a grant', async () => {
      const { result: dry, requests } = await recordApiRequests(deployment.namespace, () => recover('--dry-run', '--output', 'ndjson'))
      expect(dry.code, dry.out + dry.err).toBe(0)
      const started = parseEvents(dry).filter(({ type }) => type === 'step.started')
      expect(started.at(-1)).toMatchObject({ step: 'check-stability' })
      expect(filterMutations(requests).filter(({ objectRef }) => objectRef?.subresource !== 'exec')).toEqual([])
      const refused = await recover('--non-interactive')
      expect(refused.code, refused.out + refused.err).toBe(4)
    })

    if (zookeeper)
      it('lost: a server that answers imok without a leader changes nothing in the verdict', async () => {
        deployment.kubectl('scale', 'statefulset', 'zookeeper', '--replicas=1')
        const ruok = 'exec 3<>/dev/tcp/$(hostname -i)/2181; printf ruok >&3; timeout 3 cat <&3'
        await waitUntil('it says imok', async () => deployment.kubectl('exec', 'zookeeper-0', '--', 'bash', '-c', ruok).includes('imok'))
        expect(await deployment.diagnosis()).toMatchObject({ verdict: 'zookeeper' })
      })

    it('lost: recovered one member after the other, no broker touched, and records acknowledged meanwhile', async () => {
      const intentKeys = listIntentKeys(await expectRecovery())
      expect(intentKeys).toEqual([...(zookeeper ? pods.slice(1) : pods).map((pod) => `start-member[${pod}]`), 'canary'])
    })

    it('held, with one member scaled away: that one alone is started', async () => {
      deployment.kubectl('scale', 'statefulset', role, '--replicas=2')
      await waitUntil('its pod is gone', async () => deployment.uids()[`Pod ${role}-2`] === undefined)
      expect(await deployment.diagnosis()).toMatchObject({ verdict: 'at-risk' })
      expect(listIntentKeys(await expectRecovery())).toEqual([`start-member[${role}-2]`, 'canary'])
    })

    if (zookeeper)
      it('a blank majority: the survivor is started, copied, and then one empty disk after the other', async () => {
        await injectFault('wipe-zookeeper-majority')
        const events = await expectRecovery()
        const order = events.flatMap(({ type, key, file }) => (type === 'step.intent' ? [String(key)] : type === 'evidence.kept' ? [String(file)] : []))
        expect(order.filter((what) => what.startsWith('start-member'))).toEqual(pods.map((pod) => `start-member[${pod}]`))
        const copy = order.findIndex((what) => what.endsWith('.tar.gz'))
        expect(copy).toBeGreaterThan(order.indexOf('start-member[zookeeper-0]'))
        expect(copy).toBeLessThan(order.indexOf('start-member[zookeeper-1]'))
      })
    else
      it('one empty disk beside a majority with its log: formatted by its image, and in sync again', async () => {
        await injectFault('wipe-controller')
        expect(listIntentKeys(await expectRecovery())).toEqual(['start-member[controller-2]', 'canary'])
      })

    it('has lost nothing that was acknowledged in all of this', async () => {
      await deployment.healthy()
      await deployment.ledger.stop()
      const score = await deployment.ledger.score(AbortSignal.timeout(120_000))
      expect(score).toMatchObject({ lost: 0 })
      expect(score.acknowledged).toBeGreaterThan(300)
    })
  })
