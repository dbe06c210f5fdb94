// Finds what would make a rebuild from these manifests fail once their namespace is gone. Planning a rebuild of the
// healthy cluster would not show that, because the objects that the manifests lack still exist.
import type { V1Deployment, V1PodSpec } from '@kubernetes/client-node'
import { compact, unique } from '../../../collections.ts'
import { KdrError } from '../../../errors.ts'
import { advise } from '../../../model/advice.ts'
import type { RebuildObstacle } from '../../../model/rebuild.ts'
import type { KubeClient } from '../client.ts'
import type { KubeManifest } from '../objects.ts'
import { readKubeManifests } from './manifests.ts'
import { createLostNamespace, toNamespaceManifest } from './namespaces.ts'

/** Kubernetes creates these in every namespace. */
const BUILT_IN_OBJECTS = ['ServiceAccount default', 'ConfigMap kube-root-ca.crt']

interface PodObjectReference {
  readonly name?: string | undefined
  readonly optional?: boolean
}

const nameIfRequired = (kind: string, { name, optional }: PodObjectReference): string | null =>
  name && optional !== true ? `${kind} ${name}` : null

/** Lists the objects without which the pod does not start. In a manifest, any field may be null. */
export const listRequiredObjects = (spec: V1PodSpec): readonly string[] => {
  const containers = [...(spec.initContainers ?? []), ...(spec.containers ?? [])]
  const volumes = spec.volumes ?? []
  const secretsAndConfigMaps = [
    ...containers.flatMap(({ env, envFrom }) => [
      ...(env ?? []).map(({ valueFrom }) => [valueFrom?.secretKeyRef, valueFrom?.configMapKeyRef]),
      ...(envFrom ?? []).map(({ secretRef, configMapRef }) => [secretRef, configMapRef]),
    ]),
    ...volumes.flatMap(({ secret, configMap, projected }) => [
      [{ ...secret, name: secret?.secretName }, configMap],
      ...(projected?.sources ?? []).map((source) => [source.secret, source.configMap]),
    ]),
  ]

  return compact([
    nameIfRequired('ServiceAccount', { name: spec.serviceAccountName }),
    ...secretsAndConfigMaps.flatMap(([secret, configMap]) => [
      nameIfRequired('Secret', secret ?? {}),
      nameIfRequired('ConfigMap', configMap ?? {}),
    ]),
    ...volumes.map((each) => nameIfRequired('PersistentVolumeClaim', { name: each.persistentVolumeClaim?.claimName })),
  ])
}

interface SecretSourceManifest extends KubeManifest {
  readonly spec?: { readonly secretName?: string; readonly target?: { readonly name?: string } }
}

/** The kinds whose controllers create a Secret. */
const SECRET_SOURCE_KINDS = ['Certificate', 'ExternalSecret', 'SealedSecret']

/** Names the object that applying a manifest brings into being. For a Certificate, for example, that is its Secret. */
const nameCreatedObject = ({ kind, metadata, spec }: SecretSourceManifest): string =>
  SECRET_SOURCE_KINDS.includes(kind)
    ? `Secret ${spec?.secretName ?? spec?.target?.name ?? metadata.name}`
    : `${kind} ${metadata.name}`

/** Returns an obstacle for each workload whose pods need an object that no manifest creates. */
export const findMissingObjects = (manifests: readonly KubeManifest[]): readonly RebuildObstacle[] =>
  manifests.flatMap((manifest) => {
    const { kind, metadata } = manifest
    const spec = (manifest as V1Deployment).spec?.template?.spec
    if (!spec || !['StatefulSet', 'Deployment'].includes(kind)) return []
    const created = manifests.filter((each) => each.metadata.namespace === metadata.namespace).map(nameCreatedObject)
    const missing = unique(listRequiredObjects(spec)).filter(
      (each) => ![...BUILT_IN_OBJECTS, ...created].includes(each),
    )
    if (missing.length === 0) return []
    const why = `${kind} ${metadata.name} needs ${missing.join(', ')}, which the files lack`
    return [{ why, fix: 'add the missing objects to the deployment files' }]
  })

/** Returns all obstacles: the missing objects, and a namespace that kdr may not create, which a dry run shows. */
export const findKubeObstacles = async (
  client: KubeClient,
  files: readonly string[],
  signal: AbortSignal,
): Promise<readonly RebuildObstacle[]> => {
  const manifests = readKubeManifests(files, client.namespace)
  const missing = findMissingObjects(manifests)
  try {
    await createLostNamespace(client, toNamespaceManifest(client.namespace, manifests), signal, true)
    return missing
  } catch (error) {
    if (!(error instanceof KdrError && error.code === 'forbidden')) throw error
    const why = `kdr may not create namespace ${client.namespace}`
    return [...missing, { why, fix: advise`if the namespace is lost, ${error.hint}` }]
  }
}
