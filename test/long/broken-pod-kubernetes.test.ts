// A majority lost from outside the cluster: every broker scaled away, the last of them with the only copy, in a set
// that starts them in order, with a first pod that never starts.
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { openKubernetesFaults } from '../../src/lab/kubernetes/faults.ts'
import { filterMutations, type KafkaDeployment, KUBECONFIG, openKafkaDeployment, recordApiRequests, runOnMachine } from '../kubernetes/harness.ts'
import { type NdjsonEvent, parseEvents, waitUntil } from '../real/harness.ts'

/** Pods are made and read one after another, on a machine that may be busy. */
const LONG = 600_000

const detail = (events: readonly NdjsonEvent[], step: string) =>
  String(events.find((event) => event.type === 'step.settled' && event['step'] === step)?.['detail'] ?? '')

describe('multi-broker on ZooKeeper in Kubernetes', () => {
  let deployment: KafkaDeployment
  beforeAll(async () => {
    deployment = await openKafkaDeployment('zookeeper')
    await deployment.healthy()
  })
  afterAll(() => deployment?.close())

  const grants = () => ['--non-interactive', '--allow', 'restart,change,stop,delete', '--confirm', deployment.namespace]
  const recover = (...args: readonly string[]) => deployment.sandbox.kdr(['recover', 'multi-broker', ...deployment.cluster, '--output', 'ndjson', ...args])
  const ofSet = (path: string) => deployment.kubectl('get', 'statefulset', 'kafka', '-o', `jsonpath={.spec.${path}}`)
  /** A folder on the disk of kafka-0 that no broker starts with. */
  const strangeFolder = (verb: 'mkdir' | 'rmdir') => {
    const volume = deployment.kubectl('get', 'persistentvolumeclaim', 'data-kafka-0', '-o', 'jsonpath={.spec.volumeName}')
    const folder = deployment.kubectl('get', 'persistentvolume', volume, '-o', 'jsonpath={.spec.hostPath.path}')
    runOnMachine('node1', verb, `${folder}/data/broken`)
  }

  describe('with a first pod that never starts', () => {
    let run = ''
    beforeAll(async () => {
      const faults = openKubernetesFaults({
        cluster: deployment.namespace,
        kubeconfig: KUBECONFIG,
        context: null,
        namespace: deployment.namespace,
        selectors: {},
        env: process.env,
      })
      await faults.inject('scale-to-zero', {}, AbortSignal.timeout(LONG))
      strangeFolder('mkdir')
    })

    it('is a lost majority', async () => {
      expect(await deployment.diagnosis()).toMatchObject({ verdict: 'multi-broker', next: expect.arrayContaining(['recover', 'multi-broker']) })
    })

    it('previews itself to the last step, and asks the API server for no change', async () => {
      const { result, requests } = await recordApiRequests(deployment.namespace, () => recover('--dry-run'))
      expect(result.code, result.out + result.err).toBe(0)
      const started = parseEvents(result).filter(({ type }) => type === 'step.started')
      expect(started.at(-1)).toMatchObject({ step: 'check-stability' })
      expect(filterMutations(requests)).toEqual([])
    })

    it('touches nothing without a grant', async () => {
      const { result, requests } = await recordApiRequests(deployment.namespace, () => recover('--non-interactive', '--allow', 'restart,change,stop'))
      expect(result.code, result.out + result.err).toBe(4)
      expect(filterMutations(requests).filter(({ objectRef }) => objectRef?.resource !== 'leases')).toEqual([])
    })

    it(
      'explains the ordinal block, works around it without an unclean election, and names who is left',
      async () => {
        const result = await recover(...grants())
        expect(result.code, result.out + result.err).toBe(6)
        const events = parseEvents(result)
        run = String(events.find(({ type }) => type === 'run.finished')?.['run'] ?? '')
        expect(detail(events, 'look-at-disks')).toBe('kafka-0: intact, broker 1; kafka-1: intact, broker 2; kafka-2: intact, broker 3')
        expect(detail(events, 'check-order')).toMatch(
          /kafka-2 \(broker 3\) waits until kafka-0 \(ScaledDown\), kafka-1 \(ScaledDown\) are ready \(podManagementPolicy OrderedReady\); only this broker is in the last known ISR of /,
        )
        expect(detail(events, 'plan-starts')).toMatch(/^1\. broker 3: \d+ partitions wait for this broker: it is the only broker in the last known ISR/)
        expect(events.filter(({ type, step }) => type === 'step.intent' && step === 'elect-unclean')).toEqual([])
        expect(String(events.at(-1)?.['why'])).toMatch(/not back yet: broker 1: /)
        await waitUntil('the others serve', async () => deployment.kubectl('get', 'pods', '-l', 'app=kafka', '--no-headers').match(/1\/1/g)?.length === 2)
        expect(deployment.kubectl('get', 'pods', '-l', 'kdr.dev/purpose', '-o', 'name')).toBe('')
      },
      LONG,
    )

    it(
      'goes on once that is mended, and gives the set its order back',
      async () => {
        strangeFolder('rmdir')
        const result = await deployment.sandbox.kdr([
          'runs',
          'resume',
          ...(run === '' ? [] : [run]),
          ...deployment.cluster.slice(0, 2),
          ...grants(),
          '--output',
          'ndjson',
        ])
        expect(result.code, result.out + result.err).toBe(0)
        expect(parseEvents(result).at(-1)).toMatchObject({ type: 'run.finished', outcome: 'recovered', rpoRecords: 0 })
        expect([ofSet('replicas'), ofSet('podManagementPolicy'), ofSet('ordinals')]).toEqual(['3', 'OrderedReady', ''])
        await deployment.healthy()
      },
      LONG,
    )
  })

  it('has lost nothing that was acknowledged in all of this', async () => {
    await deployment.ledger.stop()
    const score = await deployment.ledger.score(AbortSignal.timeout(120_000))
    expect(score).toMatchObject({ lost: 0 })
    expect(score.acknowledged).toBeGreaterThan(100)
  })
})
