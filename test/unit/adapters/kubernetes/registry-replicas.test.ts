// How many instances a Schema Registry gets after it was scaled to 0.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { findRegistryReplicas } from '../../../../src/adapters/kubernetes/registry-replicas.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

const toManifest = (name: string, replicas: number) =>
  JSON.stringify({ apiVersion: 'apps/v1', kind: 'Deployment', metadata: { name }, spec: { replicas } })

it.each([
  ['the configured manifest', toManifest('registry', 3), 2, 3],
  ['the last apply, if the manifests have only other workloads', toManifest('other', 3), 2, 2],
  ['the last apply, if the manifests are unreadable', '{', 2, 2],
  ['neither, if both say 0', toManifest('registry', 0), 0, 1],
])('takes the replicas from %s', (_, manifest, applied, expected) => {
  const file = join(createTestFolder('registry'), 'kafka.yaml')
  writeFileSync(file, manifest)
  const annotations = { 'kubectl.kubernetes.io/last-applied-configuration': toManifest('registry', applied) }
  const deployment = {
    metadata: { name: 'registry', namespace: 'kafka', annotations },
    spec: { replicas: 0, selector: {}, template: {} },
  }
  expect(findRegistryReplicas({ roles: ['schema-registry'], deployment, statefulSet: null }, [file])).toBe(expected)
})
