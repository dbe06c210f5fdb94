// Reads the lifecycle rules of an S3 bucket that delete or archive current objects of the store.
import * as sdk from '@aws-sdk/client-s3'
import type { ExpiryRule } from '../../ports/backup-store.ts'
import type { S3Connection } from './client.ts'
import { ARCHIVE_CLASSES } from './listing.ts'

const toExpiryRules = (
  s3: S3Connection,
  { ID, Status, Expiration, Transitions = [], Filter, Prefix }: sdk.LifecycleRule,
): readonly ExpiryRule[] => {
  const [prefix, root] = [Filter?.And?.Prefix ?? Filter?.Prefix ?? Prefix ?? '', s3.object('').Key]
  // kdr gives its objects no tags.
  const needsTags = Boolean(Filter?.Tag?.Key || Filter?.And?.Tags?.length)
  if (Status !== 'Enabled' || needsTags || !(root.startsWith(prefix) || prefix.startsWith(root))) return []
  const rule = { id: ID || 'without an id', prefix: s3.nameOf(prefix) }
  const toRules = ({ Days, Date: date }: Pick<sdk.Transition, 'Days' | 'Date'>, more = {}): readonly ExpiryRule[] => {
    if (date !== undefined) return [{ ...rule, ...more, date: date.getTime() }]
    return Days === undefined ? [] : [{ ...rule, ...more, days: Days }]
  }
  const archiving = Transitions.filter(({ StorageClass = '' }) => ARCHIVE_CLASSES.includes(StorageClass))
  return [
    // Some servers report an expiration after 0 days for a rule that removes only delete markers.
    ...toRules({ Days: Expiration?.Days || undefined, Date: Expiration?.Date }),
    ...archiving.flatMap((each) => toRules(each, { archiveClass: each.StorageClass })),
  ]
}

export const listS3ExpiryRules = async (s3: S3Connection, signal: AbortSignal): Promise<readonly ExpiryRule[]> => {
  try {
    const command = new sdk.GetBucketLifecycleConfigurationCommand({ Bucket: s3.options.bucket })
    const { Rules = [] } = await s3.send(command, signal)
    return Rules.flatMap((rule) => toExpiryRules(s3, rule))
  } catch (error) {
    if (error instanceof Error && error.name === 'NoSuchLifecycleConfiguration') return []
    return s3.onError('read the lifecycle rules', signal)(error)
  }
}
