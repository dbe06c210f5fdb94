// Pods back up the cluster that they run in, and kdr follows them. What keeps them from starting is named, and nothing is left behind.
import { afterAll, beforeAll, expect, it } from 'vitest'
import { openTestProducer } from '../real/test-producer.ts'
import { openLabBucket } from './bucket.ts'
import { type KafkaDeployment, kubectl, openKafkaDeployment } from './harness.ts'
import { applyYaml, deleteYaml, openAdminClient, readShippedManifest, writeAccountKubeconfig, writeKdrConfig } from './service-accounts.ts'
import { createSharedClaim } from './volume-claims.ts'

const IMAGE = 'kdr.local/kdr:1'
const CLAIM = 'shared-backups'
const TOPICS = Array.from({ length: 5 }, (_, at) => `in-cluster-${at}`)
const STORE = ['--store', '/backups', '--claim', CLAIM]

let deployment: KafkaDeployment
let rights: string

beforeAll(async () => {
  deployment = await openKafkaDeployment('kraft')
  const made = await openTestProducer(deployment.kafka)
  for (const topic of TOPICS) {
    await made.createTopic(topic)
    await made.writeValues(topic, ['one', 'two', 'three'])
  }
  const printed = await deployment.sandbox.kdr(['readiness', 'install', 'workers', ...deployment.cluster])
  expect(printed.code, printed.err).toBe(0)
  rights = printed.out
  const all = openAdminClient(deployment.namespace)
  await applyYaml(all, rights)
  all.close()
  await createSharedClaim(deployment, CLAIM)
})
afterAll(async () => {
  if (deployment === undefined) return
  const all = openAdminClient(deployment.namespace)
  await deleteYaml(all, rights)
  all.close()
  await deployment.kafka.deleteTopics([...TOPICS, ...TOPICS.map((topic) => `again.${topic}`)], AbortSignal.timeout(30_000))
  deployment.kubectl('delete', 'persistentvolumeclaim', CLAIM, '--ignore-not-found', '--wait=false')
  await deployment.close()
})

const run = (...args: readonly string[]) => deployment.sandbox.kdr(['backup', ...args, ...deployment.cluster, '--in-cluster', ...STORE])
const left = (): string => kubectl('-n', deployment.namespace, 'get', 'jobs,pods', '-l', 'kdr.dev/job', '-o', 'name')

it('shares a backup out to pods, which go on without kdr, and pods verify it', async () => {
  const gone = await deployment.sandbox.kdr(
    ['backup', 'create', ...deployment.cluster, '--in-cluster', ...STORE, '--topic', 'in-cluster-*', '--workers', '3', '--image', IMAGE],
    {
      started: (child) => child.stderr?.on('data', (text) => / runs kdr /.test(String(text)) && child.kill('SIGINT')),
    },
  )
  expect(gone.code, gone.out + gone.err).toBe(6)
  const [, again = ''] = /follow it: kdr (.*)/.exec(gone.err) ?? []
  const made = await deployment.sandbox.kdr([...again.split(' '), '--output', 'json'])
  expect(made.code, made.out + made.err).toBe(0)
  const backup = JSON.parse(made.out) as { readonly name: string }
  expect(backup).toMatchObject({ schema: 'kdr/backup/1', status: 'complete', gaps: [], store: '/backups', records: 3 * TOPICS.length })
  const verified = await run('verify', 'latest', '--level', 'record', '--workers', '2', '--image', IMAGE, '--output', 'json')
  expect(verified.code, verified.out + verified.err).toBe(0)
  expect(JSON.parse(verified.out)).toMatchObject({ name: backup.name, outcome: 'intact', records: 3 * TOPICS.length })
  expect(left()).toBe('')
})

it('restores a backup from a bucket by pods, and removes them', async () => {
  const bucket = await openLabBucket(deployment)
  const kdr = (...args: readonly string[]) =>
    deployment.sandbox.kdr(['backup', ...args, ...bucket.clusterOf(deployment.namespace), '--output', 'json'], bucket.run)
  try {
    const made = await kdr('create', '--topic', 'in-cluster-*')
    expect(made.code, made.out + made.err).toBe(0)
    const pods = ['--in-cluster', '--workers', '2', '--image', IMAGE]
    const restored = await kdr('restore', 'latest', 'all', '--topic-prefix', 'again.', ...pods, '--non-interactive', '--allow', 'change')
    expect(restored.code, restored.out + restored.err).toBe(0)
    expect(JSON.parse(restored.out)).toMatchObject({ status: 'complete', topics: TOPICS.length, records: 3 * TOPICS.length })
    const { readValues } = await openTestProducer(deployment.kafka)
    for (const topic of TOPICS) expect(await readValues(`again.${topic}`)).toEqual(['one', 'two', 'three'])
    expect(left()).toBe('')
  } finally {
    await bucket.close()
  }
})

it('names an image that cannot be pulled, within 30 s', async () => {
  const began = performance.now()
  const result = await run('create', '--image', 'kdr.local/missing:1')
  expect(result.code, result.out + result.err).toBe(5)
  expect(result.err).toMatch(/image kdr\.local\/missing:1 cannot be pulled/)
  expect(performance.now() - began).toBeLessThan(30_000)
  expect(left()).toBe('')
})

it('starts nothing without the permission to, and prints the Role', async () => {
  const all = openAdminClient(deployment.namespace)
  const reader = readShippedManifest('rbac-read-only.yaml', deployment.namespace)
  await applyYaml(all, reader)
  try {
    const cluster = writeKdrConfig(deployment.sandbox.home, deployment.namespace, await writeAccountKubeconfig(all, 'kdr-read-only', deployment.sandbox.home))
    const result = await deployment.sandbox.kdr(['backup', 'create', '--in-cluster', ...STORE, ...cluster])
    expect(result.code, result.out + result.err).toBe(5)
    expect(result.err).toMatch(/missing: create\+get\+list\+delete jobs\.batch/)
    expect(result.err).toMatch(/kind: Role\n[\s\S]*resources: \["jobs"\]\n\s+verbs: \["create", "get", "list", "delete"\]/)
  } finally {
    await deleteYaml(all, reader)
    all.close()
  }
})
