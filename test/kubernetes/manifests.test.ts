// kdr applies a user's manifests as kubectl does. Both get the same files, each in its own namespace, and the API
// server must store the same objects.
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { openKubernetes } from '../../src/adapters/kubernetes/open-kubernetes.ts'
import { formatYamlDocuments } from '../../src/cli/jobs/pod-config.ts'
import { newDeadline, waitForValue } from '../real/waiting.ts'
import { kubectl } from './harness.ts'
import { loadLibraryConfig } from './library-config.ts'
import { applyYaml, deleteYaml, readShippedManifest, writeAccountKubeconfig } from './service-accounts.ts'
import { makeBusyboxStatefulSet, openTestNamespace, type TestNamespace } from './test-namespace.ts'

const BY_KDR = 'kdr-test-by-kdr'
const BY_KUBECTL = 'kdr-test-by-kubectl'
const folder = mkdtempSync(path.join(tmpdir(), 'kdr-manifests-'))

let testNamespaces: readonly [TestNamespace, TestNamespace]
let platform: ReturnType<typeof openKubernetes>

const listClusterObjects = (side: string) => [
  `storageclass/${side}`,
  `crd/accesslists.${side}.example.com`,
  `namespace/${side}-shop`,
]

beforeAll(async () => {
  kubectl('delete', '--ignore-not-found', ...[BY_KDR, BY_KUBECTL].flatMap(listClusterObjects))
  testNamespaces = await Promise.all([openTestNamespace(BY_KDR, {}), openTestNamespace(BY_KUBECTL, {})])
  platform = openKubernetes(testNamespaces[0].settings)
})
afterAll(async () => {
  await platform.close()
  kubectl('delete', '--ignore-not-found', '--wait=false', ...[BY_KDR, BY_KUBECTL].flatMap(listClusterObjects))
  await Promise.all(testNamespaces.map((space) => space.remove()))
  rmSync(folder, { recursive: true })
})

const write = (name: string, content: string | Buffer): string => {
  const file = path.join(folder, name)
  mkdirSync(path.dirname(file), { recursive: true })
  writeFileSync(file, content)
  return file
}

/** A folder of ./manifests for one namespace. */
const writeManifests = (name: string, side: string): string => {
  const source = path.join(import.meta.dirname, 'manifests', name)
  for (const file of readdirSync(source))
    write(path.join(side, name, file), readFileSync(path.join(source, file), 'utf8').replaceAll('SIDE', side))
  return path.join(folder, side, name)
}

const planDeployment = async (files: readonly string[], by = platform) => {
  if (by.rebuild === null) throw new Error('Kubernetes builds no cluster')
  return by.rebuild.plan(files, newDeadline())
}

/** Returns what kdr announced. Afterwards nothing may be left to do: the step of a run waits for that. */
const deploy = async (files: readonly string[], by = platform) => {
  const plan = await planDeployment(files, by)
  await by.builder?.deploy(files, plan, newDeadline(120_000))
  expect((await planDeployment(files, by)).changes).toEqual([])
  return plan
}

const VOLATILE = [
  'uid',
  'resourceVersion',
  'generation',
  'creationTimestamp',
  'status',
  'deployment.kubernetes.io/revision',
]

/** What the API server stores, with every digit of large numbers. */
const readStoredObjects = (side: string, files: string): readonly unknown[] => {
  const text = kubectl('get', '-f', files, '-o', 'json', '--kubeconfig', writeKubeconfig(side))
  const exact = text.replaceAll(side, 'SIDE').replaceAll(/^(\s*)(-?\d{16,})(,?)$/gm, '$1"$2"$3')
  return JSON.parse(exact, (key, value) => (VOLATILE.includes(key) ? undefined : value)).items
}

/** With `--namespace`, kubectl would refuse objects of other namespaces. */
const writeKubeconfig = (side: string): string => {
  const config = JSON.parse(loadLibraryConfig(testNamespaces[0].client).exportConfig())
  for (const { context } of config.contexts) context.namespace = side
  return write(`${side}.kubeconfig`, JSON.stringify(config))
}

const applyByKubectl = (files: string): string =>
  kubectl('apply', '-f', files, '--kubeconfig', writeKubeconfig(BY_KUBECTL))

const expectSame = (name: string, count: number): void => {
  const objects = readStoredObjects(BY_KDR, writeManifests(name, BY_KDR))
  expect(objects).toHaveLength(count)
  expect(objects).toEqual(readStoredObjects(BY_KUBECTL, writeManifests(name, BY_KUBECTL)))
}

const readField = (object: string, jsonPath: string): string =>
  kubectl('-n', BY_KDR, 'get', object, '-o', `jsonpath={${jsonPath}}`)
const BROKERS = JSON.stringify(makeBusyboxStatefulSet(BY_KDR, 'broker', 'true', { replicas: 0 })).replaceAll(
  '"app":"broker"',
  '"app":"kafka"',
)
const writeBrokersManifest = (): string => write('brokers.json', BROKERS)

it('creates the same objects from manifests as kubectl apply', async () => {
  const { changes } = await deploy([writeManifests('first', BY_KDR)])
  expect(changes.filter(({ change }) => change === 'create')).toHaveLength(21)
  // kubectl does not wait until the API server serves a new kind.
  const files = writeManifests('first', BY_KUBECTL)
  applyByKubectl(write('definition.yaml', readFileSync(path.join(files, 'custom.yml'), 'utf8').split('---')[0] ?? ''))
  kubectl('wait', '--for=condition=Established', `crd/accesslists.${BY_KUBECTL}.example.com`)
  applyByKubectl(files)
  expectSame('first', 22)
  expect(readField('networkpolicy/kafka', '.spec.ingress[0].from[0].podSelector.matchLabels.app')).toBe('billing')
  expect(readField('statefulset/kafka', '.spec.template.spec.volumes[0].configMap.defaultMode')).toBe('493')
})

it('kdr updates objects as kubectl apply does, keeping fields that were added by hand, and lists each change without showing secrets', async () => {
  for (const side of [BY_KDR, BY_KUBECTL]) {
    kubectl('-n', side, 'set', 'env', 'statefulset/kafka', '-c', 'kafka', 'BY_HAND=1', 'KAFKA_HEAP_OPTS=-Xmx9g')
    kubectl('-n', side, 'label', 'service/kafka', 'by=hand')
  }
  const { changes } = await deploy([writeManifests('second', BY_KDR)])
  applyByKubectl(writeManifests('second', BY_KUBECTL))
  expectSame('second', 9)
  expect(changes).toHaveLength(9)
  expect(changes.flatMap(({ diff }) => diff)).toContain('- NetworkPolicy others spec.ingress[0]: {}')
  expect(JSON.stringify(changes)).not.toMatch(new RegExp(`battery-staple|${btoa('battery-staple')}`))
})

it('applying a manifest changes the right environment variable if a container has two with the same name', async () => {
  const files = writeManifests('second', BY_KDR)
  const text = readFileSync(path.join(files, 'changed.yaml'), 'utf8').replace(
    'SET_TWICE, value: b',
    'SET_TWICE, value: c',
  )
  await deploy([write('twice.yaml', text)])
  expect(readField('statefulset/kafka', '.spec.template.spec.containers[1].env[*].value')).toBe('a c')
})

it('recreates objects from the output of kubectl get', async () => {
  const objects = ['statefulset/kafka', 'service/kafka', 'deployment/billing', 'networkpolicy/kafka']
  const saved = write('saved.yaml', kubectl('-n', BY_KDR, 'get', ...objects, '-o', 'yaml', '--show-managed-fields'))
  const specs = () => objects.map((object) => readField(object, '.spec'))
  const before = specs()
  kubectl('-n', BY_KDR, 'delete', ...objects)
  await deploy([saved])
  expect(specs()).toEqual(before)
})

it('reads manifests in Windows encodings, and writes YAML that kubectl reads the same way', async () => {
  const data = { word: 'no', mode: '0755', size: '1_000', lines: 'größer\nnext\n' }
  const text = (name: string) =>
    `\ufeff${formatYamlDocuments([{ apiVersion: 'v1', kind: 'ConfigMap', metadata: { name }, data }]).replaceAll('\n', '\r\n')}`
  write('windows/utf-8.yaml', `${text('utf-8')}---\r\n${text('joined')}`)
  write('windows/utf-16le.yaml', Buffer.from(text('utf-16le'), 'utf16le'))
  const files = path.dirname(write('windows/utf-16be.yaml', Buffer.from(text('utf-16be'), 'utf16le').swap16()))
  await deploy([files, writeBrokersManifest()])
  applyByKubectl(files)
  expect(readStoredObjects(BY_KDR, files)).toEqual(readStoredObjects(BY_KUBECTL, files))
  expect(readStoredObjects(BY_KDR, files)).toMatchObject([{ data }, { data }, { data }, { data }])
})

it.each([
  [
    'a misspelt field',
    'kind: Secret\nmetadata: { name: new }\nstringDate: { password: hunter2 }',
    'unknown field "stringDate"',
  ],
  [
    'a misspelt field of an existing object',
    'kind: Secret\nmetadata: { name: keys }\nstringData: { password: hunter2 }\ntyp: Opaque',
    'unknown field "typ"',
  ],
  [
    'a string that lacks its quotes',
    'kind: Secret\nmetadata: { name: new }\nstringData: { password: hunter2, tls: no }',
    'cannot unmarshal bool',
  ],
  ['an unknown kind', 'kind: Secrets\nmetadata: { name: keys }', 'has no kind Secrets in v1'],
])('rejects a manifest with %s before any change, as kubectl does', async (_, text, why) => {
  const file = write('refused.yaml', `apiVersion: v1\n${text}\n`)
  expect(() => applyByKubectl(file)).toThrow()
  const error = await planDeployment([file, writeBrokersManifest()]).catch((error: unknown) => error)
  expect(error).toMatchObject({ code: 'bad-deployment', exit: 'usage', hint: expect.not.stringContaining('delete') })
  expect((error as Error).message).toContain(why)
  expect((error as Error).message).not.toMatch(new RegExp(`hunter2|${btoa('hunter2')}|${btoa('battery-staple')}`))
})

it("applies an object that is too large for kubectl's last-applied annotation", async () => {
  const large = {
    apiVersion: 'v1',
    kind: 'ConfigMap',
    metadata: { name: 'large' },
    data: { text: 'x'.repeat(300_000) },
  }
  await deploy([write('large.json', JSON.stringify(large)), writeBrokersManifest()])
  expect(readField('configmap/large', '.data.text')).toHaveLength(300_000)
})

it("skips a Namespace manifest that kdr's Role may not apply, and says so", async () => {
  const [{ client, settings }] = testNamespaces
  const role = readShippedManifest('rbac-recovery.yaml', BY_KDR)
  await applyYaml(client, role)
  const limited = openKubernetes({
    ...settings,
    kubeconfig: await writeAccountKubeconfig(client, 'kdr-recovery', folder),
  })
  try {
    const namespace = write(
      'namespace.yaml',
      `apiVersion: v1\nkind: Namespace\nmetadata: { name: ${BY_KDR}, labels: { team: other } }\n`,
    )
    const changed = write('labelled.json', BROKERS.replace('"name":"broker"', '"name":"broker","labels":{"by":"role"}'))
    await waitForValue('the Role applies', () => planDeployment([changed], limited).catch(() => null))
    expect((await deploy([namespace, changed], limited)).skipped).toEqual([
      `Namespace ${BY_KDR}, which kdr may not change`,
    ])
    expect(readField('statefulset/broker', '.metadata.labels.by')).toBe('role')
  } finally {
    await limited.close()
    await deleteYaml(client, role)
  }
})
