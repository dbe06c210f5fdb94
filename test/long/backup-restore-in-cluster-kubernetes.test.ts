// Four pods back up topics into a bucket, and four restore them. One of them is killed half-way each time; Kubernetes
// replaces it, and no record is lost or doubled. KDR_GIGABYTES sets the size.
import { afterAll, beforeAll, expect, it } from 'vitest'
import { type LabBucket, openLabBucket } from '../kubernetes/bucket.ts'
import { type KafkaDeployment, kubectl, openKafkaDeployment, runOnMachine } from '../kubernetes/harness.ts'
import { applyYaml, openAdminClient } from '../kubernetes/service-accounts.ts'
import { expectExit, RESTORE_GRANTS } from '../real/kdr-run.ts'
import { openTestProducer } from '../real/test-producer.ts'

const GIGABYTES = Number(process.env['KDR_GIGABYTES'] ?? 0.5)
const TOPICS = Array.from({ length: 8 }, (_, at) => `bulk-${at}`)
const PREFIX = 'again.'
const IN_CLUSTER_FLAGS = ['--in-cluster', '--workers', '4', '--image', 'kdr.local/kdr:1']

let deployment: KafkaDeployment
let bucket: LabBucket

/**
 * With records of 1,000 bytes, by Kafka's own tool beside the broker: through the API server it would take half an
 * hour.
 */
const fillTopic = (topic: string, records: number): void => {
  const settings = ['bootstrap.servers=localhost:9092', 'acks=all', 'linger.ms=20', 'batch.size=262144']
  const tool = ['java', '-Xmx128M', '-cp', '/usr/share/java/kafka/*', 'org.apache.kafka.tools.ProducerPerformance']
  const amount = ['--topic', topic, '--num-records', String(records), '--record-size', '1000', '--throughput', '-1']
  kubectl('-n', deployment.namespace, 'exec', 'kafka-0', '--', ...tool, ...amount, '--producer-props', ...settings)
}

beforeAll(async () => {
  deployment = await openKafkaDeployment('kraft')
  const { sandbox, kafka, namespace } = deployment
  bucket = await openLabBucket(deployment)
  const made = await openTestProducer(kafka)
  // Filling blocks the event loop. A request of the ledger would time out, and break the connection for all requests.
  await deployment.ledger.stop()
  for (const topic of TOPICS) await made.createTopic(topic)
  for (const topic of TOPICS) fillTopic(topic, Math.round((GIGABYTES * 1e6) / TOPICS.length))
  const admin = openAdminClient(namespace)
  await applyYaml(
    admin,
    (await sandbox.kdr(['readiness', 'install', 'workers', ...bucket.clusterOf(namespace)], bucket.run)).out,
  )
  admin.close()
}, 7_200_000)
afterAll(async () => {
  await bucket?.close()
  await deployment?.kafka.deleteTopics(
    TOPICS.flatMap((topic) => [topic, PREFIX + topic]),
    AbortSignal.timeout(30_000),
  )
  await deployment?.close()
})

/** First and next offset of each topic: a lost or doubled record would change them. */
const readOffsetRanges = async (prefix: string): Promise<readonly string[]> => {
  const partitions = TOPICS.map((topic) => ({ topic: prefix + topic, partition: 0 }))
  const asked = (['log-start', 'high-watermark'] as const).map((kind) =>
    deployment.kafka.offsets({ kind }, partitions, AbortSignal.timeout(60_000)),
  )
  return (await Promise.all(asked))
    .flat()
    .map(({ offset }) => (offset.known ? `${offset.value}` : expect.fail(offset.why)))
}

/** Kills the program of the second worker, as the kernel does when memory runs out. */
const killWorker = (namespace: string): void => {
  const worker = 'kdr.dev/job,batch.kubernetes.io/job-completion-index=1'
  const where = 'jsonpath={.items[0].spec.nodeName} {.items[0].status.containerStatuses[0].containerID}'
  const [node = '', container = ''] = kubectl('-n', namespace, 'get', 'pods', '-l', worker, '-o', where).split(' ')
  runOnMachine(node, 'ctr', '-n', 'k8s.io', 'tasks', 'kill', '-s', 'SIGKILL', container.replace('containerd://', ''))
}

/** Runs kdr, and kills a worker at the first output that shows records under way. Returns the result. */
const runWithKilledWorker = async (
  namespace: string,
  args: readonly string[],
  underWay: RegExp,
): Promise<Readonly<Record<string, unknown>>> => {
  let killed = false
  const result = await deployment.sandbox.kdr(
    [...args, ...bucket.clusterOf(namespace), ...IN_CLUSTER_FLAGS, '--output', 'ndjson'],
    {
      ...bucket.run,
      started: (child) =>
        child.stdout?.on('data', (text) => {
          if (killed || !underWay.test(String(text))) return
          killed = true
          killWorker(namespace)
        }),
    },
  )
  expectExit(result, 0)
  expect(result.out + result.err).toMatch(
    /worker 2 ended before its work was done \(.*137\); Kubernetes starts it again/,
  )
  return JSON.parse(result.out.trim().split('\n').at(-1) ?? '')
}

it('backs up and restores every record exactly once in Kubernetes Jobs, although a worker pod is killed half-way', async () => {
  const { sandbox, namespace } = deployment
  const backup = await runWithKilledWorker(namespace, ['backup', 'create', '--topic', 'bulk-*'], /"backup.progress"/)
  expect(backup).toMatchObject({ status: 'complete', gaps: [] })
  console.log(`${backup['bytes']} bytes in ${backup['seconds']} s by four workers, one of them killed`)
  const verify = [
    'backup',
    'verify',
    'latest',
    '--level',
    'record',
    ...bucket.clusterOf(namespace),
    ...IN_CLUSTER_FLAGS,
    '--output',
    'json',
  ]
  const verified = await sandbox.kdr(verify, bucket.run)
  expectExit(verified, 0)
  expect(JSON.parse(verified.out)).toMatchObject({ outcome: 'intact', records: backup['records'] })

  const began = performance.now()
  const restore = ['backup', 'restore', 'latest', 'all', '--topic-prefix', PREFIX, ...RESTORE_GRANTS]
  await runWithKilledWorker(namespace, restore, /"step":"load-data".*"done":[1-9]/)
  console.log(`restored in ${Math.round((performance.now() - began) / 1000)} s by four workers, one of them killed`)
  expect(await readOffsetRanges(PREFIX)).toEqual(await readOffsetRanges(''))
})
