// Keeps small JSON values in a ConfigMap, for pods that have no volume in common. Each value has a key of its own, so
// pods that write at the same time overwrite nothing. The values are compressed, because a ConfigMap takes only 1 MiB.
import { gunzipSync, gzipSync } from 'node:zlib'
import { seconds } from '../../units.ts'
import { systemClock } from '../system/clock.ts'
import { openKubeClient } from './client.ts'
import type { KubeconfigChoice } from './kubeconfig-files.ts'

const STATE_MAP_TIMEOUT_MS = seconds(3)

const packEntry = (value: unknown) => (value === null ? null : gzipSync(JSON.stringify(value)).toString('base64'))

const unpackEntry = (text: string): unknown => JSON.parse(gunzipSync(Buffer.from(text, 'base64')).toString())

/** Sets these entries, deletes those that are null, and returns all entries. Throws the errors of Kubernetes. */
export const exchangeStateEntries = async (
  { name, ...choice }: KubeconfigChoice & { readonly namespace: string; readonly name: string },
  changes: Readonly<Record<string, unknown>>,
) => {
  const entries = Object.entries(changes).map(([key, value]) => [key, packEntry(value)])
  const path = `/api/v1/namespaces/${choice.namespace}/configmaps/${name}`
  const body = JSON.stringify({ binaryData: Object.fromEntries(entries) })
  const client = openKubeClient(choice)
  const { binaryData = {} } = await client
    .request<{ readonly binaryData?: Readonly<Record<string, string>> }>(
      systemClock.deadline(STATE_MAP_TIMEOUT_MS),
      { verb: entries.length === 0 ? 'get' : 'patch', resource: 'configmaps', name },
      entries.length === 0
        ? { method: 'GET', path }
        : { method: 'PATCH', path, body, contentType: 'application/merge-patch+json' },
    )
    .finally(() => client.close())
  return Object.fromEntries(Object.entries(binaryData).map(([key, text]) => [key, unpackEntry(text)]))
}
