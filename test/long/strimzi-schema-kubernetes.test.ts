// What a real API server says about a saved resource before a rebuild. The stand-in for Strimzi has no schemas, so the
// test defines a kind of its own.
import { afterAll, beforeAll, expect, it } from 'vitest'
import { parse } from 'yaml'
import { openKubeClient } from '../../src/adapters/kubernetes/client.ts'
import { createKubeObject } from '../../src/adapters/kubernetes/objects.ts'
import { listSchemaErrors } from '../../src/adapters/kubernetes/strimzi/convert.ts'
import { getKubernetesSettings, kubectl } from '../kubernetes/harness.ts'
import { newDeadline } from '../real/waiting.ts'

const CRD = 'logins.schema.kdr.test'
const client = openKubeClient(getKubernetesSettings('kdr-test-gone'))

beforeAll(async () => {
  // As plain JSON: the models of the client library drop `enum`.
  const definition = parse(`
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: { name: ${CRD} }
spec:
  group: schema.kdr.test
  scope: Namespaced
  names: { kind: Login, plural: logins }
  versions:
    - name: v1
      served: true
      storage: true
      schema:
        openAPIV3Schema:
          type: object
          properties: { spec: { type: object, properties: { type: { type: string, enum: [tls] } } } }
`)
  await createKubeObject(client, definition, newDeadline())
  kubectl('wait', '--for=condition=Established', `crd/${CRD}`)
})
afterAll(() => void kubectl('delete', 'crd', CRD))

it('a rebuild checks the backed-up Strimzi resources against the CRDs before it creates anything, and names each value and field that a CRD does not allow', async () => {
  const specs = { fits: { type: 'tls' }, value: { type: 'oauth' }, field: { resources: {} } }
  const resources = Object.entries(specs).map(([name, spec]) => ({
    apiVersion: 'schema.kdr.test/v1',
    kind: 'Login',
    metadata: { name },
    spec,
  }))
  expect(await listSchemaErrors(client, resources, false, newDeadline())).toEqual([
    expect.stringMatching(/Login value of the backup: .*"oauth"/),
    expect.stringMatching(/Login field of the backup: .*"spec.resources"/),
  ])
  expect(kubectl('get', CRD, '--all-namespaces', '-o', 'name')).toBe('')
})
