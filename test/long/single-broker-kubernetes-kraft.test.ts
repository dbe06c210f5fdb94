// The main job on the newest Kafka without ZooKeeper, on any cluster: pod kafka-2 is deleted by force under
// load, and scaled away.
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { GRANT_FLAGS, type KafkaDeployment, openKafkaDeployment } from '../kubernetes/harness.ts'
import { waitUntil } from '../real/harness.ts'

describe('single-broker on KRaft in Kubernetes', () => {
  let deployment: KafkaDeployment
  beforeAll(async () => {
    deployment = await openKafkaDeployment('kraft')
    await deployment.healthy()
  })
  afterAll(() => deployment?.close())

  it('recovers a pod that was deleted by force', async () => {
    const before = deployment.uids()
    await deployment.deletePod('kafka-2', '--force', '--grace-period=0')
    const result = await deployment.recover('--broker', '3', ...GRANT_FLAGS, deployment.namespace)
    expect(result.code, result.out + result.err).toBe(0)
    await deployment.healthy()
    expect({ ...deployment.uids(), 'Pod kafka-2': '' }).toEqual({ ...before, 'Pod kafka-2': '' })
  })

  it('brings one back from a scale-down', async () => {
    deployment.kubectl('scale', 'statefulset', 'kafka', '--replicas=2')
    await waitUntil('its pod is gone', async () => deployment.uids()['Pod kafka-2'] === undefined, 150_000)
    await waitUntil('broker 3 is named', async () => JSON.stringify(await deployment.diagnosis()).includes('"brokers":[3]'))
    const result = await deployment.recover(...GRANT_FLAGS, deployment.namespace)
    expect(result.code, result.out + result.err).toBe(0)
    await deployment.healthy()
  })

  it('has lost nothing that was acknowledged', async () => {
    await deployment.ledger.stop()
    const score = await deployment.ledger.score(AbortSignal.timeout(120_000))
    expect(score).toMatchObject({ lost: 0 })
    expect(score.acknowledged).toBeGreaterThan(300)
  })
})
