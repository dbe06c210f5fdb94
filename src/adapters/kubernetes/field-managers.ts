// The API server makes kdr the manager of each field that it writes. A server-side apply, as that of Helm 4, then fails
// with `conflicts with "kdr"`. So kdr gives the fields up after each write to an object of the user.
import type { V1ManagedFieldsEntry } from '@kubernetes/client-node'
import { KdrError } from '../../errors.ts'
import { KDR_FIELD_MANAGER, type KubeClient } from './client.ts'
import { type KubeManifest, patchKubeObject } from './objects.ts'

const isOwnEntry = ({ manager }: V1ManagedFieldsEntry): boolean => manager === KDR_FIELD_MANAGER

/**
 * The fields of a placeholder entry, which names an annotation that no object has. If managedFields were left empty,
 * the next apply would conflict with `before-first-apply`.
 */
const PLACEHOLDER_FIELDS = { 'f:metadata': { 'f:annotations': { 'f:kdr.dev/none': {} } } }

/**
 * Removes kdr from the field managers of an object that it has written. `readWritten` returns the object after the
 * write. `former` has the managers of an object that this one replaces.
 *
 * Errors of the API server are ignored, because the write itself has worked. The next write removes kdr again.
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
    const kdrEntry = entries.find(isOwnEntry)
    if (object === null || kdrEntry === undefined) return
    const otherEntries = (former ?? entries).filter((entry) => !isOwnEntry(entry))
    const managedFields = otherEntries.length > 0 ? otherEntries : [{ ...kdrEntry, fieldsV1: PLACEHOLDER_FIELDS }]
    const body = { metadata: { uid, managedFields } }
    await patchKubeObject(client, object, { type: 'merge-patch+json', body }, signal, {})
  } catch (error) {
    if (!(error instanceof KdrError)) throw error
  }
}
