// Parses the location of a backup store, from the configuration or from a flag. A remote location that kdr cannot reach must not become a local
// folder: the backups would be on the machine that the disaster takes.
import { type KdrError, usage } from '../errors.ts'
import { placeOf } from './references.ts'

const BUCKET = /^s3:\/\/([a-z0-9][a-z0-9.-]{1,61}[a-z0-9])(?:\/(.*))?$/

/** As for git and scp, a colon before the first slash means a remote location. `s3//bucket` has lost its colon. */
const REMOTE = /^[^/]*:|^s3\/\//i

/** The first match gives the hint. */
const HINTS: readonly (readonly [RegExp, string])[] = [
  [/^file:/i, 'write the path of the folder, without file://'],
  [/^gs:/i, 'for Google Cloud Storage, write s3://bucket/prefix and set backup.s3.endpoint to https://storage.googleapis.com'],
  [/^https?:/i, 'for an S3 server, write s3://bucket/prefix and put the address of the server into backup.s3.endpoint'],
  [/^[^/]*:\/\//, 'use s3://bucket/prefix, or mount the storage and name its folder'],
]
const OTHER_HINT = 'use s3://bucket/prefix or a folder; write ./ before a folder that has a colon in its name'

/** A URL may have a password or a signed query. */
const withoutSecrets = (location: string): string => location.replace(/\/\/[^/@:]*:.*@/, '//…@').replace(/\?.*/, '?…')

const badStore = (message: string, hint: string): KdrError => usage(message, hint, 'bad-store')

/** null for a folder. `where` comes from `storePath`. */
export const bucketOf = (where: string): { readonly bucket: string; readonly prefix: string } | null => {
  const [, bucket, prefix = ''] = BUCKET.exec(where) ?? []
  return bucket === undefined ? null : { bucket, prefix }
}

/**
 * `s3://bucket/prefix`, or the absolute path of a folder. `base` is the folder of the configuration file, or the current folder for a path from the
 * command line. Throws a usage error (exit 2) for any other location.
 */
export const storePath = (named: string, base: string, home: string | null = null): string => {
  if (named.trim() === '') throw badStore('the name of the backup store is empty', 'name a folder or s3://bucket/prefix')
  if (!REMOTE.test(named)) return placeOf(named, base, home)
  const address = named.replace(/\/+$/, '')
  if (bucketOf(address) !== null) return address
  const quoted = withoutSecrets(named)
  if (/^\s*s3[an]?[:/]/i.test(named))
    throw usage(`${quoted} is not the address of a bucket`, 'write s3://bucket or s3://bucket/prefix; s3 and the bucket are in lower case')
  const hint = HINTS.find(([pattern]) => pattern.test(named))?.[1] ?? OTHER_HINT
  throw badStore(`kdr cannot store backups in ${quoted}: it supports only folders and s3://`, hint)
}
