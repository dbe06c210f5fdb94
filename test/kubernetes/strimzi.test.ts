// A broker that Strimzi manages: kdr prints how to ask Strimzi for a restart, and does not touch the pod.
import { setHeaderOptions } from '@kubernetes/client-node'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import type { KubeClient } from '../../src/adapters/kubernetes/client.ts'
import { createSandbox, type KdrSandbox } from '../real/harness.ts'
import { expectExit, grantRecovery, parseEvents } from '../real/kdr-run.ts'
import { deployKafka, KUBECONFIG } from './harness.ts'
import { openAdminClient, snapshotPods, writeKdrConfig } from './service-accounts.ts'

const NAMESPACE = 'kdr-test-kraft'
const LABELS = {
  'strimzi.io/cluster': 'streaming',
  'strimzi.io/kind': 'Kafka',
  'strimzi.io/name': 'streaming-kafka',
  'strimzi.io/broker-role': 'true',
}

describe('a broker that Strimzi manages', () => {
  let all: KubeClient
  let sandbox: KdrSandbox
  let cluster: readonly string[] = []

  const label = (labels: Readonly<Record<string, string | null>>) =>
    all.core.patchNamespacedPod(
      { name: 'kafka-2', namespace: NAMESPACE, body: { metadata: { labels } } },
      setHeaderOptions('Content-Type', 'application/merge-patch+json'),
    )

  beforeAll(async () => {
    deployKafka('kraft', NAMESPACE)
    all = openAdminClient(NAMESPACE)
    sandbox = createSandbox()
    cluster = writeKdrConfig(sandbox.home, NAMESPACE, KUBECONFIG)
    await label(LABELS)
  })
  afterAll(async () => {
    await label(Object.fromEntries(Object.keys(LABELS).map((key) => [key, null])))
    all.close()
    await sandbox.clear()
  })

  const ANNOTATION = `kubectl -n ${NAMESPACE} annotate pod kafka-2 strimzi.io/manual-rolling-update="true"`

  it('is still broker 3', async () => {
    expect(await sandbox.json(['diagnose', ...cluster])).toMatchObject({ verdict: 'healthy' })
  })

  it('is not restarted: kdr suggests the annotation, and how to pause Strimzi', async () => {
    const before = await snapshotPods(all)
    const result = await sandbox.kdr([
      'recover',
      'single-broker',
      '--broker',
      '3',
      ...cluster,
      ...grantRecovery(NAMESPACE),
      '--output',
      'ndjson',
    ])
    expectExit(result, 5)
    expect(parseEvents(result).at(-1)).toMatchObject({
      type: 'run.finished',
      outcome: 'refused',
      why: expect.stringContaining('kafka-2 is managed by Strimzi'),
    })
    const hint = String(parseEvents(result).at(-1)?.['hint'])
    expect(hint).toContain(ANNOTATION)
    expect(hint).toContain(`kubectl -n ${NAMESPACE} annotate kafka streaming strimzi.io/pause-reconciliation="true"`)
    expect(await snapshotPods(all)).toEqual(before)
  })

  it('gets the same advice in a dry run', async () => {
    const dry = await sandbox.kdr([
      'recover',
      'single-broker',
      '--broker',
      '3',
      ...cluster,
      '--dry-run',
      '--output',
      'ndjson',
    ])
    expect(JSON.stringify(parseEvents(dry))).toContain(JSON.stringify(ANNOTATION).slice(1, -1))
  })
})
