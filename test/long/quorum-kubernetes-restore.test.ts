// A ZooKeeper ensemble that has lost every claim, restored from a copy in Kubernetes: sets that start again whatever is
// stopped, disks that nobody mounts, under a ledger, with the truth read past the tool.
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest'
import { openKubernetesFaults } from '../../src/lab/kubernetes/faults.ts'
import { filterMutations, GRANT_FLAGS, type KafkaDeployment, KUBECONFIG, openKafkaDeployment, recordApiRequests } from '../kubernetes/harness.ts'
import { type KdrResult, parseEvents, waitUntil } from '../real/harness.ts'

const PRELOAD = path.join(import.meta.dirname, '..', 'real', 'kill-at.mjs')

describe('a ZooKeeper ensemble without a disk, in Kubernetes', () => {
  let deployment: KafkaDeployment
  let copy = ''

  vi.setConfig({ testTimeout: 1_500_000 })

  beforeAll(async () => {
    deployment = await openKafkaDeployment('zookeeper')
    await deployment.healthy()
  })
  afterAll(() => deployment?.close())

  const recover = (...flags: readonly string[]) => deployment.sandbox.kdr(['recover', 'zookeeper', ...deployment.cluster, '--snapshot', copy, ...flags])

  /** One tar of each of its folders, as an operator would take them. */
  const takeCopy = (): string =>
    ['data', 'log']
      .map((folder) => {
        const file = path.join(deployment.sandbox.home, `zookeeper-0-${folder}.tar.gz`)
        deployment.kubectl('exec', 'zookeeper-0', '--', 'tar', '-czf', `/tmp/${folder}.tar.gz`, '-C', `/var/lib/zookeeper/${folder}`, '.')
        deployment.kubectl('cp', `zookeeper-0:/tmp/${folder}.tar.gz`, file)
        return file
      })
      .join()

  const lose = async (): Promise<void> => {
    copy = takeCopy()
    const { namespace } = deployment
    const faults = openKubernetesFaults({ cluster: namespace, kubeconfig: KUBECONFIG, context: null, namespace, selectors: {}, env: process.env })
    await faults.inject('lose-zookeeper', {}, AbortSignal.timeout(200_000))
  }

  const recovered = (result: KdrResult): readonly string[] => {
    expect(result.code, result.out + result.err).toBe(0)
    const events = parseEvents(result)
    expect(events.at(-1)).toMatchObject({ type: 'run.finished', outcome: 'recovered', rpoRecords: 0 })
    return events.flatMap(({ type, key, file }) => (type === 'step.intent' ? [String(key)] : type === 'evidence.kept' ? [String(file)] : []))
  }

  const STARTS = [
    ...[0, 1, 2].map((ordinal) => `start-member[zookeeper-${ordinal}]`),
    ...[1, 2, 3].map((broker) => `start-stopped-broker[${broker}]`),
    'canary',
  ]

  const setOf = (name: string): string =>
    deployment.kubectl('get', 'statefulset', name, '-o', 'jsonpath={.spec.replicas} {.spec.ordinals.start} {.spec.podManagementPolicy}')

  it('is diagnosed, and the recovery is previewed to its last step without a change asked of the API server', async () => {
    await lose()
    expect(await deployment.diagnosis()).toMatchObject({ verdict: 'zookeeper' })
    const { result: dry, requests } = await recordApiRequests(deployment.namespace, () => recover('--dry-run', '--output', 'ndjson'))
    expect(dry.code, dry.out + dry.err).toBe(0)
    const started = parseEvents(dry).filter(({ type }) => type === 'step.started')
    expect(started.at(-1)).toMatchObject({ step: 'check-stability' })
    expect(filterMutations(requests).filter(({ objectRef }) => objectRef?.subresource !== 'exec')).toEqual([])
  })

  it('is left as it is without a grant: exit 4', async () => {
    const before = deployment.uids()
    const refused = await recover('--non-interactive')
    expect(refused.code, refused.out + refused.err).toBe(4)
    expect(deployment.uids()).toEqual(before)
  })

  it('is recovered: sets scaled to nothing, disks compared, one member from the copy, and each broker started by itself', async () => {
    const done = recovered(await recover(...GRANT_FLAGS, deployment.namespace))
    expect(done.filter((what) => !what.startsWith('evidence/'))).toEqual(['stop-sets', 'look-at-stopped', 'place-snapshot', ...STARTS])
    expect(done).toEqual(expect.arrayContaining(['evidence/log-ends-before.tsv', 'evidence/log-ends.tsv']))
  })

  it('is recovered the same when kdr was killed right before it put the copy there, beside a pod that it left behind', async () => {
    await deployment.healthy()
    await lose()
    const env = { KDR_KILL_TYPE: 'step.intent', KDR_KILL_STEP: 'place-snapshot' }
    const flags = ['recover', 'zookeeper', ...deployment.cluster, '--snapshot', copy, ...GRANT_FLAGS, deployment.namespace]
    const killed = await deployment.sandbox.kdr(flags, { env, preload: PRELOAD })
    expect(killed.signal, killed.out + killed.err).toBe('SIGKILL')
    const image = deployment.kubectl('get', 'statefulset', 'zookeeper', '-o', 'jsonpath={.spec.template.spec.containers[0].image}')
    const labels = '--labels=app.kubernetes.io/managed-by=kdr,kdr.dev/purpose=place-copy'
    deployment.kubectl('run', 'kdr-place-zookeeper-0', `--image=${image}`, '--restart=Never', labels, '--command', '--', 'sleep', '600')
    const done = recovered(await deployment.sandbox.kdr(['runs', 'resume', ...deployment.cluster, ...GRANT_FLAGS, deployment.namespace]))
    expect(done.filter((what) => !what.startsWith('evidence/'))).toEqual(['look-at-stopped', 'place-snapshot', ...STARTS])
  })

  it('has its sets as they were, no pod of kdr left behind, and lost nothing that was acknowledged', async () => {
    for (const name of ['kafka', 'zookeeper']) expect(setOf(name)).toBe('3  OrderedReady')
    expect(deployment.kubectl('get', 'pods', '-l', 'app.kubernetes.io/managed-by=kdr', '-o', 'name')).toBe('')
    const acknowledged = deployment.ledger.acknowledged()
    await waitUntil('producers go on', async () => deployment.ledger.acknowledged() >= acknowledged + 20, 60_000)
    await deployment.healthy()
    await deployment.ledger.stop()
    const score = await deployment.ledger.score(AbortSignal.timeout(120_000))
    expect(score).toMatchObject({ lost: 0 })
    expect(score.acknowledged).toBeGreaterThan(100)
  })
})
