// A namespace is deleted. kdr builds it again, loads the first topic itself, and lets two pods load the others.
import { mkdirSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { buildLabManifests } from '../../src/lab/kubernetes/up.ts'
import { type LabBucket, openLabBucket } from '../kubernetes/bucket.ts'
import { kubectl, openKubernetesClients } from '../kubernetes/harness.ts'
import { S3_ENVIRONMENT } from '../lab/s3.ts'
import { createSandbox, type LabClients } from '../real/harness.ts'
import { expectExit, grantRecovery } from '../real/kdr-run.ts'
import { openTestProducer, type TestProducer } from '../real/test-producer.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

const namespace = 'kdr-test-workers'
const TOPICS = ['payments', 'clicks', 'views', 'logs']
const listValues = (topic: string) => Array.from({ length: 100 }, (_, at) => `${topic}-${at}`)

const sandbox = createSandbox()
const deployment = path.join(sandbox.home, 'deployment')
let bucket: LabBucket | undefined

afterAll(async () => {
  await bucket?.close()
  kubectl('delete', 'namespace', namespace, '--ignore-not-found', '--wait=false')
  await sandbox.clear()
})

const deploy = (file: string, text: string): void => {
  mkdirSync(deployment, { recursive: true })
  writeFileSync(path.join(deployment, file), text)
  kubectl('apply', '-f', path.join(deployment, file))
}

/** One controller and one broker, and the Secret of the pods. */
const formatManifests = (): string => {
  const { AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY } = S3_ENVIRONMENT
  const stringData = { AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY }
  const items = [
    { apiVersion: 'v1', kind: 'Namespace', metadata: { name: namespace } },
    { apiVersion: 'v1', kind: 'Secret', metadata: { name: 'kdr', namespace }, stringData },
    ...buildLabManifests({ kafka: '4', namespace, images: [], services: [] }),
  ]
  return JSON.stringify({ apiVersion: 'v1', kind: 'List', items })
    .replaceAll('"replicas":3', '"replicas":1')
    .replaceAll(/,102@[^"]*/g, '')
    .replaceAll(/((?:REPLICATION_FACTOR|INSYNC_REPLICAS|MIN_ISR)","value":)"\d"/g, '$1"1"')
}

const withProducer = async (
  use: (producer: TestProducer, kafka: LabClients['kafka']) => Promise<void>,
): Promise<void> => {
  const { kafka, close } = openKubernetesClients('kraft', namespace, 30_000)
  try {
    await waitUntil('the broker answers', async () => (await kafka.metadata(newDeadline())).brokers.length > 0, 400_000)
    await use(await openTestProducer(kafka), kafka)
  } finally {
    await close()
  }
}

it('a rebuild of a deleted namespace restores a priority topic (--first) first, and the other topics in worker pods', {
  timeout: 30 * 60_000,
}, async () => {
  deploy('kafka.json', formatManifests())
  bucket = await openLabBucket({ sandbox, namespace })
  const { clusterOf, run } = bucket
  const kdr = async (...args: readonly string[]) =>
    expectExit(await sandbox.kdr([...args, ...clusterOf(namespace), '--timeout', '2m'], run), 0).out
  await withProducer(async (producer, kafka) => {
    const topics = TOPICS.map((name) => ({ name, partitions: 1, replicationFactor: 1, configs: {} }))
    expect(await kafka.createTopics(topics, newDeadline(60_000))).toEqual(new Map())
    for (const topic of TOPICS)
      await waitUntil(`${topic} takes records`, () => producer.writeValues(topic, listValues(topic)).then(() => true))
  })
  deploy('workers.yaml', await kdr('readiness', 'install', 'workers'))
  await kdr('backup', 'create')
  kubectl('delete', 'namespace', namespace, '--wait=false')
  const isGone = async () => !kubectl('get', 'namespaces,persistentvolumes').includes(namespace)
  await waitUntil('the namespace and its volumes are gone', isGone, 400_000)

  const out = await kdr(
    ...['recover', 'complete-loss', '--deployment', deployment, '--first', 'payments', '--rate', '1MB'],
    ...['--in-cluster', '--workers', '2', '--image', 'kdr.local/kdr:1', '--output', 'ndjson'],
    ...[...grantRecovery(namespace, 'delete', 'lose-data'), '--accept-loss', 'all'],
  )
  const events = out
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))
  expect(events.filter(({ type, step }) => type === 'step.intent' && step.endsWith('load-data'))).toMatchObject([
    { target: { records: 100 }, preview: { changes: [expect.stringMatching(/at most$/)] } },
    { target: { records: 300 }, preview: { changes: [expect.stringContaining('at most, by 2 pods')] } },
  ])
  expect(out).toContain('each pod has compared the partitions that it loaded')
  await withProducer(async (producer) => {
    for (const topic of TOPICS) expect(await producer.readValues(topic)).toEqual(listValues(topic))
  })
  expect(kubectl('-n', namespace, 'get', 'jobs', '-o', 'name')).toBe('')
})
