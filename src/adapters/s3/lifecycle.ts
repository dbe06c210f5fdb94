// Reads the lifecycle rules of an S3 bucket that delete current objects of the store.
import * as sdk from '@aws-sdk/client-s3'
import type { ExpiryRule } from '../../ports/backup-store.ts'
import type { S3Connection } from './client.ts'

const toExpiryRule = (
  s3: S3Connection,
  { ID, Status, Expiration, Filter, Prefix }: sdk.LifecycleRule,
): ExpiryRule | [] => {
  const [prefix, root] = [Filter?.And?.Prefix ?? Filter?.Prefix ?? Prefix ?? '', s3.object('').Key]
  // kdr gives its objects no tags.
  const needsTags = Boolean(Filter?.Tag?.Key || Filter?.And?.Tags?.length)
  if (Status !== 'Enabled' || needsTags || !(root.startsWith(prefix) || prefix.startsWith(root))) return []
  const rule = { id: ID || 'without an id', prefix: s3.nameOf(prefix) }
  if (Expiration?.Days) return { ...rule, days: Expiration.Days }
  return Expiration?.Date === undefined ? [] : { ...rule, date: Expiration.Date.getTime() }
}

export const listS3ExpiryRules = async (s3: S3Connection, signal: AbortSignal): Promise<readonly ExpiryRule[]> => {
  try {
    const command = new sdk.GetBucketLifecycleConfigurationCommand({ Bucket: s3.options.bucket })
    const { Rules = [] } = await s3.send(command, signal)
    return Rules.flatMap((rule) => toExpiryRule(s3, rule))
  } catch (error) {
    if (error instanceof Error && error.name === 'NoSuchLifecycleConfiguration') return []
    return s3.onError('read the lifecycle rules', signal)(error)
  }
}
