// A multi-broker recovery from outside Kubernetes. The StatefulSet is scaled to 0 and starts pods in order,
// but its first pod never starts, and its last pod has the only copy of some records.
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { openKubernetesFaults } from '../../src/lab/kubernetes/faults.ts'
import {
  filterMutations,
  type KafkaDeployment,
  KUBECONFIG,
  openKafkaDeployment,
  recordApiRequests,
  runOnMachine,
} from '../kubernetes/harness.ts'
import { expectNoRecordLost } from '../lab/test-lab.ts'
import { expectExit, expectFullPreview, grantRecovery, type NdjsonEvent, parseEvents } from '../real/kdr-run.ts'
import { waitUntil } from '../real/waiting.ts'

/** Pods are made and read one after another, on a machine that may be busy. */
const TIMEOUT_MS = 600_000

const findStepDetail = (events: readonly NdjsonEvent[], step: string) =>
  String(events.find((event) => event.type === 'step.settled' && event['step'] === step)?.['detail'] ?? '')

describe('the recovery of several brokers, with ZooKeeper on Kubernetes', () => {
  let deployment: KafkaDeployment
  beforeAll(async () => {
    deployment = await openKafkaDeployment('zookeeper')
    await deployment.healthy()
  })
  afterAll(() => deployment?.close())

  const grants = () => grantRecovery(deployment.namespace, 'delete')
  const recover = (...args: readonly string[]) =>
    deployment.sandbox.kdr(['recover', 'multi-broker', ...deployment.cluster, '--output', 'ndjson', ...args])
  const ofSet = (path: string) => deployment.kubectl('get', 'statefulset', 'kafka', '-o', `jsonpath={.spec.${path}}`)
  /** A folder on the disk of kafka-0 that no broker starts with. It looks like a log directory, so kdr leaves it. */
  const strangeFolder = (script: string) => {
    const volume = deployment.kubectl(
      'get',
      'persistentvolumeclaim',
      'data-kafka-0',
      '-o',
      'jsonpath={.spec.volumeName}',
    )
    const folder = deployment.kubectl('get', 'persistentvolume', volume, '-o', 'jsonpath={.spec.hostPath.path}')
    runOnMachine('node1', 'sh', '-c', script, 'sh', `${folder}/data/broken`)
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
      await faults.inject('scale-to-zero', {}, AbortSignal.timeout(TIMEOUT_MS))
      strangeFolder('mkdir "$1" && touch "$1/meta.properties"')
    })

    it('diagnoses a multi-broker failure', async () => {
      expect(await deployment.diagnosis()).toMatchObject({
        verdict: 'multi-broker',
        next: expect.arrayContaining(['recover', 'multi-broker']),
      })
    })

    it('reaches the last step in a dry run, and asks the API server for no change', async () => {
      const { result, requests } = await recordApiRequests(deployment.namespace, () => recover('--dry-run'))
      expectFullPreview(result)
      expect(filterMutations(requests)).toEqual([])
    })

    it('changes nothing unless the operator approves deletions with --allow delete', async () => {
      const { result, requests } = await recordApiRequests(deployment.namespace, () =>
        recover('--non-interactive', '--allow', 'restart,change,stop'),
      )
      expectExit(result, 4)
      expect(filterMutations(requests).filter(({ objectRef }) => objectRef?.resource !== 'leases')).toEqual([])
    })

    it(
      'starts the brokers that the broken pod was blocking, and names the broker that is still down',
      async () => {
        const result = await recover(...grants())
        expectExit(result, 6)
        const events = parseEvents(result)
        run = String(events.find(({ type }) => type === 'run.finished')?.['run'] ?? '')
        expect(findStepDetail(events, 'look-at-disks')).toBe(
          'kafka-0: intact, broker 1; kafka-1: intact, broker 2; kafka-2: intact, broker 3',
        )
        expect(findStepDetail(events, 'check-order')).toMatch(
          /kafka-2 \(broker 3\) waits until kafka-0 \(ScaledDown\), kafka-1 \(ScaledDown\) are ready \(podManagementPolicy OrderedReady\); only this broker is in the last known ISR of /,
        )
        expect(findStepDetail(events, 'plan-starts')).toMatch(
          /^1\. broker 3: \d+ partitions wait for this broker: it is the only broker in the last known ISR/,
        )
        expect(events.filter(({ type, step }) => type === 'step.intent' && step === 'elect-unclean')).toEqual([])
        expect(String(events.at(-1)?.['why'])).toMatch(
          /not back yet: broker 1: |kafka-0 may have the last copy: .*broken/,
        )
        await waitUntil(
          'the others serve',
          async () => deployment.kubectl('get', 'pods', '-l', 'app=kafka', '--no-headers').match(/1\/1/g)?.length === 2,
        )
        expect(deployment.kubectl('get', 'pods', '-l', 'kdr.dev/purpose', '-o', 'name')).toBe('')
      },
      TIMEOUT_MS,
    )

    it(
      'resumes once the pod is repaired, and restores the pod management policy',
      async () => {
        strangeFolder('rm -r "$1"')
        const result = await deployment.sandbox.kdr([
          'runs',
          'resume',
          ...(run === '' ? [] : [run]),
          ...deployment.cluster.slice(0, 2),
          ...grants(),
          '--output',
          'ndjson',
        ])
        expectExit(result, 0)
        expect(parseEvents(result).at(-1)).toMatchObject({ type: 'run.finished', outcome: 'recovered', rpoRecords: 0 })
        expect([ofSet('replicas'), ofSet('podManagementPolicy'), ofSet('ordinals')]).toEqual(['3', 'OrderedReady', ''])
        await deployment.healthy()
      },
      TIMEOUT_MS,
    )
  })

  it('loses no acknowledged record in any of these recoveries', async () => {
    await expectNoRecordLost(deployment.ledger, 100)
  })
})
