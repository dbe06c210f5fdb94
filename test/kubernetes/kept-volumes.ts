// Lists and removes the volumes of a test's namespace, which the reclaim policy Retain lets outlive it.
import type { V1PersistentVolumeList } from '@kubernetes/client-node'
import { kubectl } from './harness.ts'

export const listNamespaceVolumes = (namespace: string) =>
  (JSON.parse(kubectl('get', 'pv', '-o', 'json')) as V1PersistentVolumeList).items
    .filter(({ spec }) => spec?.claimRef?.namespace === namespace)
    .map(({ metadata, spec }) => ({
      name: metadata?.name ?? '',
      claim: spec?.claimRef?.name,
      reclaim: spec?.persistentVolumeReclaimPolicy,
    }))

export const deleteNamespaceNow = (namespace: string): void => {
  kubectl('delete', 'namespace', namespace, '--ignore-not-found', '--wait=false')
  kubectl('-n', namespace, 'delete', 'statefulsets,deployments', '--all', '--wait=false')
  kubectl('-n', namespace, 'delete', 'pods', '--all', '--grace-period=0', '--force')
  kubectl('delete', 'namespace', namespace, '--ignore-not-found')
}

/** Deletes the namespace, and its volumes with it. */
export const deleteKeptVolumes = (namespace: string): void => {
  for (const { name } of listNamespaceVolumes(namespace))
    kubectl('patch', 'pv', name, '-p', '{"spec":{"persistentVolumeReclaimPolicy":"Delete"}}')
  deleteNamespaceNow(namespace)
  for (const { name } of listNamespaceVolumes(namespace)) kubectl('delete', 'pv', name, '--ignore-not-found')
}
