// Everything lost on Kubernetes with ZooKeeper, and built again from the manifests that were deployed; then the
// contract of what builds it.
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { describeRebuildContract } from '../contract/rebuild.contract.ts'
import type { ClusterSubject } from '../contract/subject.ts'
import { openKubernetesSubject } from '../kubernetes/contract.suite.ts'
import { countReadyPods, deployServices, KUBECONFIG, kubectl, REBUILT_DRILL_REPORT } from '../kubernetes/harness.ts'
import { createSandbox } from '../real/harness.ts'
import { expectExit } from '../real/kdr-run.ts'

const TIMEOUT_MS = 30 * 60_000

describe('the recovery from a complete loss on Kubernetes with ZooKeeper', () => {
  const sandbox = createSandbox()
  let namespace = ''
  let opened: ReturnType<typeof openKubernetesSubject> | null = null

  beforeAll(async () => {
    const flags = ['--platform', 'kubernetes', '--kafka', '3.5', '--keep', '--output', 'json']
    const result = await sandbox.kdr(['drill', 'complete-loss', ...flags], { env: { KUBECONFIG } })
    namespace = /kept namespace (kdr-drill-\w+)/.exec(result.err)?.[1] ?? ''
    expectExit(result, 0)
    expect(JSON.parse(result.out)).toMatchObject({ ...REBUILT_DRILL_REPORT, kafka: '3.5' })
  }, TIMEOUT_MS)
  afterAll(async () => {
    await opened?.close()
    if (namespace !== '') kubectl('delete', 'namespace', namespace, '--wait=false')
    await sandbox.clear()
  })

  it('ends the recovery with the client application running again', () =>
    expect(countReadyPods(namespace)).toEqual({ app1: 1 }))

  describeRebuildContract('ZooKeeper in Kubernetes', async (): Promise<ClusterSubject> => {
    deployServices(namespace, '3.5', ['schema-registry'], sandbox.home)
    opened = openKubernetesSubject('zookeeper', namespace)
    return opened.subject
  })

  it('recovers from a second complete loss using the StatefulSets that remain, including both Schema Registry instances', async () => {
    const config = path.join(sandbox.home, 'kdr.yaml')
    writeFileSync(
      config,
      `clusters:\n  ${namespace}:\n    platform: { kubernetes: { kubeconfig: ${KUBECONFIG}, namespace: ${namespace} } }\n    stability: { interval: 5s }\n`,
    )
    const flags = ['--platform', 'kubernetes', '--config', config, '--cluster', namespace, '--output', 'json']
    const result = await sandbox.kdr(['drill', 'complete-loss', ...flags], { env: { KUBECONFIG } })
    expectExit(result, 0)
    expect(JSON.parse(result.out)).toMatchObject(REBUILT_DRILL_REPORT)
    expect(countReadyPods(namespace)).toEqual({ app1: 1, 'schema-registry': 2 })
  })
})
