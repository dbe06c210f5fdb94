// Manifests as users store them: files, folders, lists. Other files are refused.
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { expect, it } from 'vitest'
import { readKubeManifests } from '../../../../../src/adapters/kubernetes/rebuild/manifests.ts'
import { createSuiteFolder } from '../../../../helpers/temp-folder.ts'

const folder = createSuiteFolder('manifests')

const file = (name: string, text: string): string => {
  writeFileSync(path.join(folder, name), text)
  return path.join(folder, name)
}
const SERVICE = 'apiVersion: v1\nkind: Service\nmetadata: { name: kafka }\n'
const namesIn = (...paths: readonly string[]) =>
  readKubeManifests(paths, 'prod').map(({ kind, metadata }) => `${metadata.namespace}/${kind}/${metadata.name}`)

it("reads every document and list item of a manifest, and defaults to the cluster's namespace", () => {
  const several = file('a.yaml', `---\n${SERVICE}---\napiVersion: v1\nkind: Namespace\nmetadata: { name: prod }\n---\n`)
  const list = file(
    'b.json',
    JSON.stringify({
      apiVersion: 'v1',
      kind: 'List',
      items: [{ apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'c', namespace: 'shop' } }],
    }),
  )
  expect(namesIn(several, list)).toEqual(['prod/Namespace/prod', 'prod/Service/kafka', 'shop/ConfigMap/c'])
  expect(namesIn(folder)).toEqual(['prod/Namespace/prod', 'prod/Service/kafka', 'shop/ConfigMap/c'])
})

it('names a file that is not a manifest, and suggests kubectl kustomize for a Kustomize folder', () => {
  expect(() => namesIn(file('values.txt', 'replicas: 3'))).toThrow(/values\.txt is not a Kubernetes manifest/)
  expect(() => namesIn(path.join(folder, 'nowhere'))).toThrow('does not exist')
  file('kustomization.yaml', 'resources: [a.yaml]')
  expect(() => namesIn(folder)).toThrow(expect.objectContaining({ hint: expect.stringContaining('kubectl kustomize') }))
})

// test/kubernetes/manifests.test.ts compares many more values with kubectl itself.
it('parses YAML values in manifests as kubectl does', () => {
  const spec =
    'spec: { <<: { merged: 1 }, mode: 0755, on: no, day: 2024-01-15, time: 1:30, bytes: 9223372036854775807 }'
  expect(readKubeManifests([file('values.yml', `${SERVICE}${spec}`)], 'prod')).toMatchObject([
    { spec: { merged: 1, mode: 493, true: false, day: '2024-01-15', time: '1:30', bytes: 9223372036854775807n } },
  ])
})

it('treats a kind such as AccessList as an object, and uses the last of two manifests for one object', () => {
  const twice = file(
    'twice.yml',
    `${SERVICE}spec: first\n---\n${SERVICE.replace('Service', 'AccessList')}---\n${SERVICE}spec: last\n`,
  )
  expect(readKubeManifests([twice], 'prod')).toMatchObject([{ kind: 'Service', spec: 'last' }, { kind: 'AccessList' }])
})

it('accepts brackets and quoted texts that go on without indentation, as kubectl does', () => {
  const loose = file('loose.yaml', `${SERVICE}spec:\n  args: [\n    a,\n  ]\n  text: "one\n  two"\n`)
  expect(readKubeManifests([loose], 'prod')).toMatchObject([{ spec: { args: ['a'], text: 'one two' } }])
})

it.each([
  ['spec: { password: "hunter2 }\n', 'line 5: unexpected end of the stream within a double quoted scalar'],
  [
    'spec:\n  replicas: {{ .Values.replicas }}\n',
    'a key is itself a mapping, as in a template with {{ }} that was not rendered',
  ],
  ['---\napiVersion: v1\nkind: List\nitems: [{ kind: Secret }]\n', 'item 1 of document 2 lacks its apiVersion or kind'],
  ['spec: &itself [*itself]\n', 'its aliases expand to more than 250 levels'],
  ['spec: { limit: .inf }\n', '.inf and .nan are not allowed: put them in quotes'],
  ['spec: { <<: text }\n', '<< needs a mapping or a list of mappings'],
])('rejects the manifest %j without quoting its content in the error', (text, why) => {
  const refused = file('refused.txt', `${SERVICE}${text}`)
  expect(() => namesIn(refused)).toThrow(
    expect.objectContaining({ message: `${refused} is not a Kubernetes manifest: ${why}` }),
  )
})
