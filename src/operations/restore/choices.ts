// Joins the operator's choices for a restore or a rebuild with its store.
import { isBucketLocation } from '../../config/backup.ts'
import { usageError } from '../../errors.ts'
import type { OperationPorts, StoreAccess } from '../ports.ts'
import type { RestoreChoices } from '../requests.ts'

/** Throws a usage error if pods are to load the records from a folder that this machine does not have. */
export const withRestoreStore = ({ exists }: OperationPorts, { where }: StoreAccess, choices: RestoreChoices) => {
  const { pods } = choices
  if (pods === undefined || isBucketLocation(where) || exists(where)) return { store: where, ...choices }
  const volume = pods.claim === null ? 'with the backups' : `of claim ${pods.claim}`
  throw usageError(
    `this machine has no folder ${where}, and kdr leads the restore from here`,
    `use a bucket (--store s3://bucket/prefix), or mount the volume ${volume} at ${where} here, too`,
  )
}
