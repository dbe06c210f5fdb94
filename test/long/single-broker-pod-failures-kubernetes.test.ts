// Pod failures that no restart repairs. kdr names each one with its remedy, and deletes nothing, even with all grants.
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type KafkaDeployment, openKafkaDeployment } from '../kubernetes/harness.ts'
import { expectExit, grantRecovery } from '../real/kdr-run.ts'
import { waitUntil } from '../real/waiting.ts'

interface PodFailureCase {
  readonly state: string
  readonly breakIt: (deployment: KafkaDeployment) => unknown
  /** What the pod itself says of it. */
  readonly shown: (deployment: KafkaDeployment) => boolean
  readonly names: RegExp
  readonly advises: RegExp
  /** kdr restarts it if the operator allows that: here it only makes a dry run. */
  readonly restartable?: true
}

const readWaitingReason = (deployment: KafkaDeployment): string => {
  const status = deployment.kubectl(
    'get',
    'pod',
    'kafka-2',
    '--ignore-not-found',
    '-o',
    'jsonpath={.status.containerStatuses[0]}',
  )
  return `${status} ${deployment.kubectl('get', 'pod', 'kafka-2', '--ignore-not-found', '-o', 'jsonpath={.status.conditions}')}`
}

/**
 * A new template reaches kafka-2 first, and no other pod while kafka-2 is not ready. A pod that is not ready is not
 * replaced by itself.
 */
const patchTemplate = (container: Readonly<Record<string, unknown>>) => async (deployment: KafkaDeployment) => {
  const patch = { spec: { template: { spec: { containers: [{ name: 'kafka', ...container }] } } } }
  deployment.kubectl('patch', 'statefulset', 'kafka', '--type=strategic', '-p', JSON.stringify(patch))
  await deployment.deletePod('kafka-2', '--grace-period=1')
}

/** A claim in place of kafka-2's own, of a storage class that there is not. Its file's path. */
const strandedClaim = ({ sandbox }: KafkaDeployment): string => {
  const file = path.join(sandbox.home, 'claim.json')
  const spec = {
    accessModes: ['ReadWriteOnce'],
    storageClassName: 'nowhere',
    resources: { requests: { storage: '1Gi' } },
  }
  writeFileSync(
    file,
    JSON.stringify({
      apiVersion: 'v1',
      kind: 'PersistentVolumeClaim',
      metadata: { name: 'data-kafka-2', labels: { app: 'kafka' } },
      spec,
    }),
  )
  return file
}

const ROLLBACK_PATTERN = /a rollout of StatefulSet kafka has broken kafka-2: .* rollout undo statefulset\/kafka/

const CASES: readonly PodFailureCase[] = [
  {
    state: 'ImagePullBackOff',
    breakIt: patchTemplate({ image: 'kdr.local/kafka:none' }),
    shown: (deployment) => /ErrImagePull|ImagePullBackOff/.test(readWaitingReason(deployment)),
    names: /image: (ImagePullBackOff|ErrImagePull)/,
    advises: ROLLBACK_PATTERN,
  },
  {
    state: 'CrashLoopBackOff with a fatal line at start-up',
    breakIt: (deployment) => {
      deployment.declare()
      return patchTemplate({ env: [{ name: 'KAFKA_NUM_PARTITIONS', value: 'many' }] })(deployment)
    },
    shown: (deployment) => readWaitingReason(deployment).includes('CrashLoopBackOff'),
    names: /failed start: .*Invalid value many for configuration num\.partitions/,
    advises: ROLLBACK_PATTERN,
    restartable: true,
  },
  {
    state: 'a volume claim that is not bound',
    breakIt: async (deployment) => {
      deployment.declare()
      deployment.kubectl('scale', 'statefulset', 'kafka', '--replicas=2')
      await waitUntil('its pod is gone', async () => deployment.uids()['Pod kafka-2'] === undefined, 150_000)
      deployment.kubectl('delete', 'persistentvolumeclaim', 'data-kafka-2')
      deployment.kubectl('create', '--filename', strandedClaim(deployment))
      deployment.kubectl('scale', 'statefulset', 'kafka', '--replicas=3')
    },
    shown: (deployment) => readWaitingReason(deployment).includes('unbound'),
    names: /volume: .*PersistentVolumeClaim data-kafka-2 is Pending/,
    advises: /repair the volume or its claim; do not delete the claim/,
  },
]

const joinLines = (text: string): string => text.replace(/\s+/g, ' ')

describe('kdr and a broker pod that cannot run', () => {
  let deployment: KafkaDeployment
  beforeAll(async () => {
    deployment = await openKafkaDeployment('zookeeper')
    await deployment.healthy()
  })
  afterAll(() => deployment?.close())

  describe('a PodDisruptionBudget that allows no disruption', () => {
    const budget = (spec: string) =>
      deployment.kubectl('patch', 'poddisruptionbudget', 'kafka', '--type=merge', '-p', `{"spec":${spec}}`)
    beforeAll(async () => {
      budget('{"maxUnavailable":null,"minAvailable":3}')
      const allowed = () =>
        deployment.kubectl('get', 'poddisruptionbudget', 'kafka', '-o', 'jsonpath={.status.disruptionsAllowed}')
      await waitUntil('the budget is worked out', async () => allowed() === '0')
    })
    afterAll(() => budget('{"maxUnavailable":1,"minAvailable":null}'))

    it.each([
      ['in a dry run', ['--dry-run']],
      ['in a real run', [...grantRecovery('kdr-test-zookeeper'), '--output', 'ndjson']],
    ])('makes kdr refuse the restart and name the budget, %s', async (_, flags) => {
      const before = deployment.uids()
      const result = await deployment.recover('--broker', '3', ...flags)
      expectExit(result, 5)
      expect(joinLines(result.out)).toContain(
        'PodDisruptionBudget kafka allows no disruption now: 3 of 3 pods are healthy, 3 must be',
      )
      expect(deployment.uids()).toEqual(before)
    })
  })

  it.each(CASES)(
    'names the cause and the remedy, and replaces no pod, for $state',
    async ({ breakIt: injectFault, shown, names, advises, restartable }) => {
      await injectFault(deployment)
      await waitUntil('the pod shows it', async () => shown(deployment), 120_000)
      const before = deployment.uids()
      expect(await deployment.diagnosis()).toMatchObject({ verdict: 'single-broker', brokers: [3] })
      // While the kubelet makes its next attempt, the broker is only starting.
      const previewBetweenAttempts = async () => {
        const status = readWaitingReason(deployment)
        if (status.includes('"state":{"running"')) return null
        const result = await deployment.recover('--dry-run')
        return readWaitingReason(deployment) === status ? result : null
      }
      const dry = await waitUntil('a dry run between two starts', previewBetweenAttempts, 300_000)
      expectExit(dry, restartable ? 0 : 5)
      expect(joinLines(dry.out)).toMatch(names)
      expect(joinLines(dry.out)).toMatch(advises)
      if (!restartable) {
        const result = await deployment.recover(...grantRecovery(deployment.namespace), '--output', 'ndjson')
        expectExit(result, 5)
      }
      expect(deployment.uids()).toEqual(before)
    },
  )

  it('loses no acknowledged record once the pod is repaired', async () => {
    deployment.deploy()
    await deployment.healthy()
    await deployment.ledger.stop()
    expect(await deployment.ledger.score(AbortSignal.timeout(120_000))).toMatchObject({ lost: 0 })
  })
})
