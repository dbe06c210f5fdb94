// Service accounts with exactly the permissions of one of the shipped RBAC manifests.
// Each gets its own kubeconfig, as an operator would.
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { KubernetesObjectApi } from '@kubernetes/client-node'
import { parseAllDocuments, stringify } from 'yaml'
import { type KubeClient, openKubeClient } from '../../src/adapters/kubernetes/client.ts'
import { KUBECONFIG } from './harness.ts'
import { loadLibraryConfig } from './library-config.ts'

type KubernetesManifest = { readonly kind: string; readonly metadata: { readonly name: string } }

export const openClientAs = (kubeconfig: string, namespace: string): KubeClient =>
  openKubeClient({ kubeconfig, context: null, namespace, env: process.env })

export const openAdminClient = (namespace: string): KubeClient => openClientAs(KUBECONFIG, namespace)

const parseManifests = (text: string): readonly KubernetesManifest[] =>
  parseAllDocuments(text).map((document) => document.toJS() as KubernetesManifest)

export const applyYaml = async (client: KubeClient, text: string): Promise<void> => {
  const objects = KubernetesObjectApi.makeApiClient(loadLibraryConfig(client))
  for (const manifest of parseManifests(text))
    await objects.patch(manifest as never, undefined, undefined, 'test', true, 'application/apply-patch+yaml')
}

/** Objects that do not exist are ignored. */
export const deleteYaml = async (client: KubeClient, text: string): Promise<void> => {
  const objects = KubernetesObjectApi.makeApiClient(loadLibraryConfig(client))
  for (const manifest of parseManifests(text)) {
    await objects.delete(manifest as never).catch((error: { readonly code?: number }) => {
      if (error.code !== 404) throw error
    })
  }
}

/** A manifest of deploy/, moved to another namespace as its header describes. */
export const readShippedManifest = (file: string, namespace: string): string =>
  readFileSync(path.join(import.meta.dirname, '..', '..', 'deploy', file), 'utf8')
    .replaceAll('namespace: kafka', `namespace: ${namespace}`)
    .replaceAll('kdr-kafka', `kdr-${namespace}`)

/**
 * A kubeconfig that holds nothing but a token of this service account; its context has another name than the admin's.
 */
export const writeAccountKubeconfig = async (client: KubeClient, account: string, folder: string): Promise<string> => {
  const { core, namespace } = client
  const body = {
    apiVersion: 'authentication.k8s.io/v1',
    kind: 'TokenRequest',
    spec: { audiences: [], expirationSeconds: 3600 },
  }
  const { status } = await core.createNamespacedServiceAccountToken({ name: account, namespace, body })
  const cluster = loadLibraryConfig(client).getCurrentCluster()
  const authority = cluster?.caData ?? readFileSync(cluster?.caFile ?? '').toString('base64')
  const file = path.join(folder, `${account}.kubeconfig`)
  const name = `as-${account}`
  writeFileSync(
    file,
    stringify({
      apiVersion: 'v1',
      kind: 'Config',
      'current-context': name,
      contexts: [{ name, context: { cluster: name, user: name } }],
      clusters: [{ name, cluster: { server: cluster?.server, 'certificate-authority-data': authority } }],
      users: [{ name, user: { token: status?.token } }],
    }),
    { mode: 0o600 },
  )
  return file
}

/** Writes a configuration with one cluster that uses this kubeconfig. Returns the flags that select it. */
export const writeKdrConfig = (folder: string, namespace: string, kubeconfig: string): readonly string[] => {
  const file = path.join(folder, `${path.basename(kubeconfig)}.kdr.yaml`)
  const platform = { kubernetes: { kubeconfig, namespace } }
  writeFileSync(file, stringify({ clusters: { [namespace]: { platform, stability: { interval: '5s' } } } }))
  return ['--config', file, '--cluster', namespace]
}

/** The uid, restart count and phase of every pod: equal only if none was deleted, created or restarted in between. */
export const snapshotPods = async ({ core, namespace }: KubeClient): Promise<Readonly<Record<string, string>>> => {
  const { items } = await core.listNamespacedPod({ namespace })
  return Object.fromEntries(
    items.map(({ metadata, status }) => [
      metadata?.name,
      `${metadata?.uid} ${status?.containerStatuses?.[0]?.restartCount} ${status?.phase?.toLowerCase()}`,
    ]),
  )
}
