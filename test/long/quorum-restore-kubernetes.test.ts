// A ZooKeeper ensemble that has lost every volume claim is restored from a copy, while a ledger writes.
// StatefulSets restart every stopped pod, and the disks to compare are mounted by no pod.
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest'
import { openKubernetesFaults } from '../../src/lab/kubernetes/faults.ts'
import {
  filterMutations,
  getKubernetesSettings,
  type KafkaDeployment,
  openKafkaDeployment,
  recordApiRequests,
} from '../kubernetes/harness.ts'
import { expectNoRecordLost } from '../lab/test-lab.ts'
import type { KdrResult } from '../real/harness.ts'
import { expectExit, expectFullPreview, expectRecovered, grantRecovery, parseEvents } from '../real/kdr-run.ts'
import { waitUntil } from '../real/waiting.ts'

const KILL_PRELOAD = path.join(import.meta.dirname, '..', 'real', 'kill-at.mjs')

describe('the recovery of a ZooKeeper ensemble on Kubernetes that has lost all its disks', () => {
  let deployment: KafkaDeployment
  let copy = ''

  vi.setConfig({ testTimeout: 1_500_000 })

  beforeAll(async () => {
    deployment = await openKafkaDeployment('zookeeper')
    await deployment.healthy()
  })
  afterAll(() => deployment?.close())

  const recover = (...flags: readonly string[]) =>
    deployment.sandbox.kdr(['recover', 'zookeeper', ...deployment.cluster, '--snapshot', copy, ...flags])

  /** One tar of each of its folders, as an operator would take them. */
  const takeCopy = (): string =>
    ['data', 'log']
      .map((folder) => {
        const file = path.join(deployment.sandbox.home, `zookeeper-0-${folder}.tar.gz`)
        // tar exits with 1 if ZooKeeper writes meanwhile. That copy could be torn, so it is taken again.
        const tar = `tar -czf /tmp/${folder}.tar.gz -C /var/lib/zookeeper/${folder} .`
        deployment.kubectl('exec', 'zookeeper-0', '--', 'sh', '-c', `until ${tar}; do [ $? = 1 ] || exit 2; done`)
        deployment.kubectl('cp', `zookeeper-0:/tmp/${folder}.tar.gz`, file)
        return file
      })
      .join()

  const lose = async (): Promise<void> => {
    copy = takeCopy()
    const { namespace } = deployment
    const faults = openKubernetesFaults(getKubernetesSettings(namespace))
    await faults.inject('lose-zookeeper', {}, AbortSignal.timeout(200_000))
  }

  /** Returns the actions and the evidence files of the run, in their order. */
  const expectRestored = (result: KdrResult): readonly string[] => {
    const events = result.code === 9 ? parseEvents(result) : expectRecovered(result)
    // The ledger writes while the brokers stop, and pods start by ordinal, so Kafka may cut records that only a leader
    // had. kdr cannot know their acks. The last test shows that none was acknowledged.
    if (result.code === 9)
      expect(events.at(-1)?.['why']).toMatch(
        /^kdr cannot tell whether records were lost: __kdr_ledger_\S+ lost its last/,
      )
    return events
      .filter(({ type }) => type === 'step.intent' || type === 'evidence.kept')
      .map(({ key, file }) => String(key ?? file))
  }

  const STARTS = [
    ...[0, 1, 2].map((ordinal) => `start-member[zookeeper-${ordinal}]`),
    ...[1, 2, 3].map((broker) => `start-stopped-broker[${broker}]`),
    'canary',
  ]

  const setOf = (name: string): string =>
    deployment.kubectl(
      'get',
      'statefulset',
      name,
      '-o',
      'jsonpath={.spec.replicas} {.spec.ordinals.start} {.spec.podManagementPolicy}',
    )

  it('diagnoses the failure, and reaches the last step in a dry run without asking the API server for a change', async () => {
    await lose()
    expect(await deployment.diagnosis()).toMatchObject({ verdict: 'zookeeper' })
    const { result: dry, requests } = await recordApiRequests(deployment.namespace, () =>
      recover('--dry-run', '--output', 'ndjson'),
    )
    expectFullPreview(dry)
    expect(filterMutations(requests).filter(({ objectRef }) => objectRef?.subresource !== 'exec')).toEqual([])
  })

  it('changes nothing without approval: exit 4', async () => {
    const before = deployment.uids()
    const refused = await recover('--non-interactive')
    expectExit(refused, 4)
    expect(deployment.uids()).toEqual(before)
  })

  it('restores one ZooKeeper server from a copy of its data while the StatefulSets are scaled to 0, and then starts the brokers one by one', async () => {
    const done = expectRestored(await recover(...grantRecovery(deployment.namespace), '--output', 'ndjson'))
    expect(done.filter((what) => !what.startsWith('evidence/'))).toEqual([
      'stop-sets',
      'look-at-stopped',
      'place-snapshot',
      ...STARTS,
    ])
    expect(done).toEqual(expect.arrayContaining(['evidence/log-ends-before.tsv', 'evidence/log-ends.tsv']))
  })

  it('resumes after kdr was killed just before it restored the ZooKeeper data, although a helper pod of the killed run still exists', async () => {
    await deployment.healthy()
    await lose()
    const env = { KDR_KILL_TYPE: 'step.intent', KDR_KILL_STEP: 'place-snapshot' }
    const flags = [
      'recover',
      'zookeeper',
      ...deployment.cluster,
      '--snapshot',
      copy,
      ...grantRecovery(deployment.namespace),
      '--output',
      'ndjson',
    ]
    const killed = await deployment.sandbox.kdr(flags, { env, preload: KILL_PRELOAD })
    expectExit(killed, 'SIGKILL')
    const image = deployment.kubectl(
      'get',
      'statefulset',
      'zookeeper',
      '-o',
      'jsonpath={.spec.template.spec.containers[0].image}',
    )
    const labels = '--labels=app.kubernetes.io/managed-by=kdr,kdr.dev/purpose=place-copy'
    deployment.kubectl(
      'run',
      'kdr-place-zookeeper-0',
      `--image=${image}`,
      '--restart=Never',
      labels,
      '--command',
      '--',
      'sleep',
      '600',
    )
    const done = expectRestored(
      await deployment.sandbox.kdr([
        'runs',
        'resume',
        ...deployment.cluster,
        ...grantRecovery(deployment.namespace),
        '--output',
        'ndjson',
      ]),
    )
    // No broker has a pod now, so the first step reads their disks. ZooKeeper has no volume claim left to read.
    expect(done.filter((what) => !what.startsWith('evidence/'))).toEqual([
      'look-at-broker-claims[brokers]',
      'place-snapshot',
      ...STARTS,
    ])
  })

  it('leaves the StatefulSets unchanged and no helper pod behind, and loses no acknowledged record', async () => {
    for (const name of ['kafka', 'zookeeper']) expect(setOf(name)).toBe('3  OrderedReady')
    expect(deployment.kubectl('get', 'pods', '-l', 'app.kubernetes.io/managed-by=kdr', '-o', 'name')).toBe('')
    const acknowledged = deployment.ledger.acknowledged()
    await waitUntil('producers go on', async () => deployment.ledger.acknowledged() >= acknowledged + 20, 60_000)
    await deployment.healthy()
    await expectNoRecordLost(deployment.ledger, 100)
  })
})
