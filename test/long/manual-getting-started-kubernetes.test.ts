// Follows docs/getting-started.md with the packed file. Then Kafka's namespace, its volumes and the user's machine are
// destroyed, and another user recovers with the kit alone, without a package registry. kdr protect has to live through
// that. The test stands in for Slack and for the registry of images.
import { execFileSync } from 'node:child_process'
import { copyFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import path from 'node:path'
import { text } from 'node:stream/consumers'
import type { V1StatefulSet } from '@kubernetes/client-node'
import { expect, it, onTestFinished } from 'vitest'
import { parseAllDocuments } from 'yaml'
import { minutes } from '../../src/units.ts'
import { packKdr } from '../helpers/npm-install.ts'
import { relayIntoLab } from '../kubernetes/bucket.ts'
import { KUBECONFIG, KUBECTL, kubectl } from '../kubernetes/harness.ts'
import { S3_ENVIRONMENT, startS3Server } from '../lab/s3.ts'
import { listRunnableBlocks } from '../manual/pages.ts'
import { createOfflineShell, createUserShell, type UserShell } from '../manual/shell.ts'
import { findFreePorts } from '../real/harness.ts'
import { grantRecovery } from '../real/kdr-run.ts'
import { waitForValue } from '../real/waiting.ts'

const LAB = path.join(import.meta.dirname, '..', 'lab', 'kubernetes')
/** In place of the page's namespaces kafka, kdr and shop. */
const [KAFKA, OWN, SHOP] = ['kdr-test-protect', 'kdr-test-protect-own', 'kdr-test-protect-shop'] as const
const PROTECT = `deployment/kdr-${KAFKA}-protect`
const ANSWERS = [...grantRecovery('prod', 'delete', 'lose-data'), '--accept-loss', 'all'].join(' ')
const RECORDS = Array.from({ length: 600 }, (_, at) => `record-${at}`)
const PATIENT = { timeout: minutes(5), every: 3000 }

/** The blocks of the page, with the user's own values in place of the examples. */
const fillInBlocks = (values: Readonly<Record<string, string>>): readonly string[] =>
  Object.entries(values).reduce((blocks, [example, value]) => {
    expect(blocks.join()).toContain(example)
    return blocks.map((block) => block.replaceAll(example, value))
  }, listRunnableBlocks('docs/getting-started.md'))

const openShells = async (): Promise<readonly [online: UserShell, offline: UserShell]> => {
  const shells = [createUserShell({ KUBECONFIG }), await createOfflineShell({ KUBECONFIG })] as const
  for (const { remove, run } of shells) {
    onTestFinished(remove)
    await run(`export PATH="$PATH:${path.dirname(KUBECTL)}"`)
  }
  return shells
}

const startWebhook = (port: number): readonly string[] => {
  const messages: string[] = []
  const server = createServer((request, response) => {
    void text(request).then((message) => {
      messages.push(message)
      response.end('ok')
    })
  }).listen(port, '127.0.0.1')
  onTestFinished(() => void server.close())
  return messages
}

const shrinkSetting = (name: string, value: string): string => {
  if (/ZOOKEEPER_(?:SERVERS|CONNECT)$/.test(name)) return value.replace(/[;,].*/, '')
  if (name === 'KAFKA_AUTO_CREATE_TOPICS_ENABLE') return 'true'
  return /REPLICATION_FACTOR|MIN_I/.test(name) ? '1' : value
}

/** Writes and applies the runbook's deployment, with one broker and one ZooKeeper server. */
const deploySmallKafka = (file: string): void => {
  const overlay = path.join(LAB, 'overlay', 'zookeeper')
  const items = parseAllDocuments(kubectl('kustomize', '--load-restrictor', 'LoadRestrictionsNone', overlay))
    .map((document) => document.toJS() as Required<V1StatefulSet>)
    .filter(({ kind }) => kind !== 'PodDisruptionBudget')
  for (const { kind, metadata, spec } of items) {
    metadata[kind === 'Namespace' ? 'name' : 'namespace'] = KAFKA
    if (kind !== 'StatefulSet') continue
    spec.replicas = 1
    for (const each of spec.template.spec?.containers[0]?.env ?? [])
      if (each.value !== undefined) each.value = shrinkSetting(each.name, each.value)
  }
  writeFileSync(file, JSON.stringify({ apiVersion: 'v1', kind: 'List', items }))
  kubectl('apply', '-f', file)
  kubectl('create', 'namespace', SHOP)
  const program = ['sh', '-c', 'trap exit TERM; sleep 9999 & wait']
  kubectl('-n', SHOP, 'create', 'deployment', 'billing', '--image=kdr.local/tools:1', '--', ...program)
}

const kcat = (args: readonly string[], input = ''): string =>
  execFileSync(
    path.join(LAB, 'on'),
    ['control-plane', 'kcat', '-b', `kafka-headless.${KAFKA}.svc.cluster.local:9092`, '-t', 'orders', ...args],
    { input, encoding: 'utf8', timeout: minutes(1) },
  )
const produce = (records: readonly string[]) => kcat(['-P'], `${records.join('\n')}\n`)

const waitForBroker = async (): Promise<void> => {
  const isReady = () =>
    kubectl('-n', KAFKA, 'get', 'statefulset/kafka', '-o', 'jsonpath={.status.readyReplicas}') === '1'
  await waitForValue('the broker is ready', isReady, PATIENT)
}

const readProtectMetrics = (): string => {
  const ask = "fetch('http://localhost:9465/metrics').then(async (answer) => console.log(await answer.text()))"
  return kubectl('-n', OWN, 'exec', PROTECT, '--', 'node', '-e', ask)
}

const findProtectPod = (field: string): string =>
  kubectl(
    '-n',
    OWN,
    'get',
    'pods',
    '-l',
    `app.kubernetes.io/component=${KAFKA}-protect`,
    '-o',
    `jsonpath={.items[*].${field}}`,
  )

const waitUntilRestorable = (moment: number) => {
  const isRestorable = () =>
    Number(/^kdr_protect_restorable_timestamp_seconds\S* (.+)$/m.exec(readProtectMetrics())?.[1]) * 1000 > moment + 1000
  return waitForValue('a backup has the last records', isRestorable, PATIENT)
}

/** Does not let a broker spend its grace period on a ZooKeeper that is gone. */
const deleteNamespaces = async (...names: readonly string[]): Promise<void> => {
  kubectl('delete', 'namespace', ...names, '--ignore-not-found', '--wait=false')
  const isGone = () => {
    kubectl('-n', KAFKA, 'delete', 'pods', '--all', '--grace-period=1', '--wait=false', '--ignore-not-found')
    const owners = kubectl('get', 'pv', '-o', 'jsonpath={.items[*].spec.claimRef.namespace}').split(' ')
    return kubectl('get', 'namespace', ...names, '--ignore-not-found') === '' && !owners.includes(KAFKA)
  }
  await waitForValue('the namespaces and their volumes are gone', isGone, PATIENT)
}

it('the commands of the getting-started guide protect a cluster, and then recover it from a new home folder', async () => {
  const [first, second] = await openShells()
  await deleteNamespaces(KAFKA, OWN, SHOP)
  onTestFinished(() => deleteNamespaces(KAFKA, OWN, SHOP), minutes(5))
  const manifests = path.join(first.home, 'kafka-production-deployment.yaml')
  deploySmallKafka(manifests)
  packKdr(first.home)
  const s3 = await startS3Server()
  onTestFinished(s3.stop)
  await s3.bucket('kafka-backups', { versioned: true })
  const relay = await relayIntoLab(s3, second.home)
  onTestFinished(relay.close)

  const [webhookPort = 0] = await findFreePorts(1)
  const messages = startWebhook(webhookPort)
  const [install = '', ...blocks] = fillInBlocks({
    YOUR_KEY_ID: S3_ENVIRONMENT.AWS_ACCESS_KEY_ID,
    YOUR_SECRET: S3_ENVIRONMENT.AWS_SECRET_ACCESS_KEY,
    YOUR_WEBHOOK: `http://127.0.0.1:${webhookPort}`,
    '/srv/k8s': first.home,
    'context production': `context ${kubectl('config', 'current-context')}`,
    'context: production, namespace: kafka': `context: ${kubectl('config', 'current-context')}, namespace: ${KAFKA}`,
    'namespace kdr': `namespace ${OWN}`,
    '-n kdr ': `-n ${OWN} `,
    'kdr-kafka': `kdr-${KAFKA}`,
    'shop/*': `${SHOP}/*`,
    'registry.example/kdr:0.12.0': 'kdr.local/kdr:1',
    // Only this variable tells the pods where the bucket is. They reach it by another address than this machine.
    AWS_REGION: `AWS_ENDPOINT_URL='${s3.endpoint}'\nAWS_REGION`,
    'kdr readiness install protect': `AWS_ENDPOINT_URL=${relay.endpoint} kdr readiness install protect`,
    'kdr recover complete-loss': `kdr recover complete-loss ${ANSWERS}`,
  })
  await first.run(install)
  await waitForBroker()
  produce(RECORDS.slice(0, 300))

  for (const block of blocks.slice(0, -1)) await first.run(block)
  expect(messages.join()).toMatch(/\btest\b/i)
  await first.run('promtool check rules kdr.rules.yml')
  produce(RECORDS.slice(300, 500))
  await waitUntilRestorable(Date.now())
  copyFileSync(path.join(first.home, 'kdr-kit.tgz'), path.join(second.home, 'kdr-kit.tgz'))

  await deleteNamespaces(KAFKA)
  expect(findProtectPod('status.containerStatuses[0].restartCount')).toBe('0')
  const listBackups = async () => JSON.parse(await first.run('kdr backup list --output json')).backups
  const before = await listBackups()
  // kdr protect must also start while it can read nothing of the cluster.
  kubectl('-n', OWN, 'rollout', 'restart', PROTECT)
  kubectl('-n', OWN, 'rollout', 'status', PROTECT, '--timeout=180s')
  expect(await listBackups()).toEqual(before)
  first.remove()

  const ending = (await second.run(blocks.at(-1) ?? '')).replaceAll(/\s+/g, ' ')
  expect(ending, kubectl('-n', OWN, 'logs', PROTECT)).toContain('Backups: kdr protect is running again')
  expect(ending).toContain(`${SHOP}/deployment/billing`)
  produce(RECORDS.slice(500))
  await waitUntilRestorable(Date.now())
  expect(findProtectPod('status.containerStatuses[0].restartCount')).toBe('0')
  expect(kcat(['-C', '-e', '-q']).trim().split('\n')).toEqual(RECORDS)
})
