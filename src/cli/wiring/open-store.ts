// Opens the store of a command: a folder or a bucket. This file may import adapters, as open-world.ts does, and imports them on
// demand.
import type { S3Options } from '../../adapters/s3/bucket.ts'
import type { BackupSettings } from '../../config/backup.ts'
import { bucketOf } from '../../config/store-location.ts'
import type { BackupStore } from '../../ports/backup-store.ts'
import type { ChosenStore } from './choose-store.ts'

/** Settings that are not configured are left to the SDK and the server. */
const s3Options = ({ endpoint, region, pathStyle, storageClass, sse, objectLock }: BackupSettings['s3']): Omit<S3Options, 'bucket' | 'prefix'> => ({
  ...(endpoint === null ? {} : { endpoint }),
  ...(region === null ? {} : { region }),
  ...(pathStyle === null ? {} : { pathStyle }),
  ...(storageClass === null ? {} : { storageClass }),
  ...(sse === null ? {} : { sse: { kind: sse.kind, ...(sse.keyId === null ? {} : { keyId: sse.keyId }) } }),
  ...(objectLock === null ? {} : { objectLock }),
})

/** `create`: makes a missing folder; never makes a bucket. */
export const openStore = async ({ where, settings }: ChosenStore, { create }: { readonly create: boolean }): Promise<BackupStore> => {
  const address = bucketOf(where)
  if (address === null) return (await import('../../adapters/directory/open-directory.ts')).openDirectory({ path: where, create })
  const { bucket, prefix } = address
  return (await import('../../adapters/s3/open-s3.ts')).openS3({ bucket, ...(prefix === '' ? {} : { prefix }), ...s3Options(settings.s3) })
}
