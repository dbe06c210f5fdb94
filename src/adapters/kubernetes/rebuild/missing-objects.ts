// Creates objects of the deployment that no longer exist. It changes no object that does.

import type { PlatformObject } from '../../../model/rebuild.ts'
import type { KubeClient } from '../client.ts'
import type { KubeManifest } from '../objects.ts'
import { toStandIn } from '../read/missing-sets.ts'
import { createLikeKubectl } from './apply.ts'
import { badDeploymentError, readKubeManifests } from './manifests.ts'

export const findManifest = (
  manifests: readonly KubeManifest[],
  { kind, name }: PlatformObject,
  namespace: string,
): KubeManifest | undefined =>
  manifests.find(
    ({ metadata, ...each }) => each.kind === kind && metadata.name === name && metadata.namespace === namespace,
  )

const withoutPods = (manifest: KubeManifest): KubeManifest =>
  manifest.kind === 'StatefulSet' ? (toStandIn(manifest) as KubeManifest) : manifest

/** Creates those of the objects that do not exist. Throws `bad-deployment` before any change if the files lack one. */
export const createMissingObjects = async (
  client: KubeClient,
  files: readonly string[],
  objects: readonly PlatformObject[],
  signal: AbortSignal,
): Promise<void> => {
  const manifests = readKubeManifests(files, client.namespace)
  const wanted = objects.map((object) => {
    const manifest = findManifest(manifests, object, client.namespace)
    if (manifest !== undefined) return manifest
    throw badDeploymentError(
      `the deployment has no ${object.kind} ${object.name}`,
      'name the manifests of the cluster: --deployment PATH',
    )
  })
  for (const manifest of wanted) await createLikeKubectl(client, { manifest, desired: withoutPods(manifest) }, signal)
}
