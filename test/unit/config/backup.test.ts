// The location of a backup store is a folder or a bucket; no other remote location may become a folder.
import { expect, it } from 'vitest'
import { parseS3Location, resolveStoreLocation } from '../../../src/config/backup.ts'

it.each([
  ['gs://bucket/prod', 'storage.googleapis.com'],
  ['abfss://kafka@account/prod', 'mount the storage'],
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
])('refuses "%s"', (named, hint) => {
  expect(() => resolveStoreLocation(named, '/base')).toThrow(
    expect.objectContaining({ exit: 'usage', hint: expect.stringContaining(hint) }),
  )
})

it.each(['s3://KEY:s3cret/x@bucket', 'https://account.example/container?sig=s3cret'])(
  'does not repeat the secret in %s',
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
  ['s3://bucket/', 's3://bucket', { bucket: 'bucket', prefix: '' }],
  ['s3://bucket/a/b', 's3://bucket/a/b', { bucket: 'bucket', prefix: 'a/b' }],
])('takes %s', (named, where, bucket) => {
  expect([resolveStoreLocation(named, '/base', '/home/ann'), parseS3Location(where)]).toEqual([where, bucket])
})
