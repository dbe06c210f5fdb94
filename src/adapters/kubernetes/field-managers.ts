// The API server makes kdr the manager of each field that it writes. A server-side apply, as that of Helm 4, then fails
// with `conflicts with "kdr"`. So kdr gives the fields up after each write to an object of the user.
import type { V1ManagedFieldsEntry } from '@kubernetes/client-node'
import { KdrError } from '../../errors.ts'
import { KDR_FIELD_MANAGER, type KubeClient } from './client.ts'
import { type KubeManifest, patchKubeObject } from './objects.ts'

const isOwnEntry = ({ manager }: V1ManagedFieldsEntry): boolean => manager === KDR_FIELD_MANAGER

/** An object needs one entry: otherwise the next apply conflicts with `before-first-apply`. No object has this field. */
const PLACEHOLDER_FIELDS = { 'f:metadata': { 'f:annotations': { 'f:kdr.dev/none': {} } } }

/**
 * `readWritten`: the object after the write. `former`: the managers of the object that it replaces. A refusal or an
 * outage of the API server does not fail the write, which has worked: the next write gives these fields up too.
 */
export const releaseManagedFields = async (
  client: KubeClient,
  readWritten: () => KubeManifest | Promise<KubeManifest | null>,
  signal: AbortSignal,
  former?: readonly V1ManagedFieldsEntry[],
): Promise<void> => {
  try {
    const object = await readWritten()
    const { uid, managedFields: entries = [] } = object?.metadata ?? {}
    const own = entries.find(isOwnEntry)
    if (object === null || own === undefined) return
    const others = (former ?? entries).filter((entry) => !isOwnEntry(entry))
    const managedFields = others.length > 0 ? others : [{ ...own, fieldsV1: PLACEHOLDER_FIELDS }]
    const body = { metadata: { uid, managedFields } }
    await patchKubeObject(client, object, { type: 'merge-patch+json', body }, signal, {})
  } catch (error) {
    if (!(error instanceof KdrError)) throw error
  }
}
