// The location of a backup store is a folder or a bucket; no other remote location may become a folder.
import { expect, it } from 'vitest'
import { addTimeToLocation, parseBucketLocation, resolveStoreLocation } from '../../../src/config/backup.ts'

it.each([
  ['gcs://bucket/prod', 'gs://bucket/prefix'],
  ['https://acme.blob.core.windows.net/backups', 'az://container/prefix'],
  ['abfss://kafka@account/prod', 'backup.azure.account'],
  ['gs//bucket', 'write gs://bucket'],
  ['az://My_Container', 'write az://container'],
  ['s3://bucket?as-of=soon', 'write s3://bucket'],
  ['hdfs://namenode/prod', 'mount the storage'],
  ['https://minio:9000/bucket', 'backup.s3.endpoint'],
  ['file:///var/backups', 'without file://'],
  ['S3://bucket', 'lower case'],
  ['s3://Bucket', 'lower case'],
  ['s3a://bucket/prod', 'write s3://bucket'],
  ['s3:/bucket', 'write s3://bucket'],
  ['s3:bucket', 'write s3://bucket'],
  ['s3//bucket', 'write s3://bucket'],
  [' s3://bucket', 'write s3://bucket'],
  ['s3://', 'write s3://bucket'],
  ['nfs.example:/export/kafka', 'write ./ before'],
  ['ann@host:backups', 'write ./ before'],
  ['arn:aws:s3:::bucket', 'write ./ before'],
  ['', 'name a folder'],
])('rejects the backup store location "%s" with a hint', (named, hint) => {
  expect(() => resolveStoreLocation(named, '/base')).toThrow(
    expect.objectContaining({ exit: 'usage', hint: expect.stringContaining(hint) }),
  )
})

it('refuses a directory bucket of S3', () => {
  expect(() => resolveStoreLocation('s3://backups--usw2-az1--x-s3/prod', '/base')).toThrow('it is a directory bucket')
})

it.each(['s3://KEY:s3cret/x@bucket', 'az://backups/prod?sig=s3cret', 'https://account.example/container?sig=s3cret'])(
  'does not repeat the secret of the store location %s in the error',
  (named) => {
    expect(() => resolveStoreLocation(named, '/base')).toThrow(
      expect.objectContaining({ message: expect.not.stringContaining('s3cret') }),
    )
  },
)

it.each([
  ['backups', '/base/backups', null],
  ['s3/backups', '/base/s3/backups', null],
  ['./at-03:15', '/base/at-03:15', null],
  ['/mnt/host:/kafka', '/mnt/host:/kafka', null],
  ['~/backups', '/home/ann/backups', null],
  ['s3://bucket/', 's3://bucket', { scheme: 's3', bucket: 'bucket', prefix: '' }],
  ['s3://bucket/a/b', 's3://bucket/a/b', { scheme: 's3', bucket: 'bucket', prefix: 'a/b' }],
  ['gs://my_bucket/a/', 'gs://my_bucket/a', { scheme: 'gs', bucket: 'my_bucket', prefix: 'a' }],
  ['az://backups', 'az://backups', { scheme: 'az', bucket: 'backups', prefix: '' }],
])('resolves the backup store location %s', (named, where, bucket) => {
  expect([resolveStoreLocation(named, '/base', '/home/ann'), parseBucketLocation(where)]).toEqual([where, bucket])
})

it('adds the time of --store-as-of to a bucket location, and rejects it for a folder', () => {
  for (const [where, prefix] of [
    ['s3://bucket', ''],
    ['s3://bucket/a?as-of=2026-01-01', 'a'],
  ] as const)
    expect(parseBucketLocation(addTimeToLocation(where, 1234))).toMatchObject({ bucket: 'bucket', prefix, asOf: 1234 })
  expect(() => addTimeToLocation('/backups', 1234)).toThrow('is a folder')
})
