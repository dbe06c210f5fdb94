// The contract of buckets on an S3 server, with Object Lock.
import * as sdk from '@aws-sdk/client-s3'
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import type { S3StoreOptions } from '../../src/adapters/s3/client.ts'
import { openS3Store } from '../../src/adapters/s3/open-s3.ts'
import { systemClock } from '../../src/adapters/system/clock.ts'
import { extendChainLock } from '../../src/backup/create/chain-lock.ts'
import { findBackup } from '../../src/backup/read/catalog.ts'
import { known } from '../../src/model/known.ts'
import { days } from '../../src/units.ts'
import { findReadinessIssues, makeReadyFacts } from '../helpers/readiness.ts'
import { writeSampleArchive } from '../helpers/sample-archive.ts'
import { type FaultProxy, startFaultProxy } from '../lab/fault-proxy.ts'
import type { S3Server } from '../lab/s3.ts'
import { listObjectNames } from './backup-store.contract.ts'
import { describeBucketContract } from './bucket.contract.ts'

const signal = new AbortController().signal

export const describeS3Contract = (name: string, start: () => Promise<S3Server>): void => {
  let server: S3Server
  let proxy: FaultProxy
  beforeAll(async () => {
    server = await start()
    await server.bucket('backups')
    await server.bucket('versioned', { objectLock: true })
    proxy = await startFaultProxy(server.endpoint)
  })
  afterAll(async () => {
    await proxy?.stop()
    await server?.stop()
  })

  describeBucketContract(name, {
    getEndpoint: () => server.endpoint,
    open: (options, endpoint) => openS3Store({ ...options, endpoint }),
    hasVersions: true,
    // MinIO lists unfinished uploads only by their whole key, and discards them after a day.
    ...(name !== 'MinIO' && {
      abandonUpload: async (Key) => {
        const what = { Bucket: 'backups', Key }
        const { UploadId } = await server.client.send(new sdk.CreateMultipartUploadCommand(what))
        await server.client.send(new sdk.UploadPartCommand({ ...what, UploadId, PartNumber: 1, Body: 'half' }))
      },
    }),
  })

  describe(`${name}: S3`, () => {
    let count = 0
    beforeEach(() => {
      count += 1
      proxy.heal()
    })
    const open = (change: Partial<S3StoreOptions> = {}) => {
      const store = openS3Store({ bucket: 'backups', prefix: `s3-${count}`, endpoint: proxy.endpoint, ...change })
      onTestFinished(() => store.close())
      return store
    }

    it('shows kdr readiness the enabled lifecycle rules that expire current archives', async () => {
      const Bucket = await server.bucket('expiring')
      const store = open({ bucket: Bucket, prefix: 'kafka/prod' })
      expect(await store.listExpiryRules?.(signal)).toEqual([])

      const rule = (ID: string, Prefix: string, more: Partial<sdk.LifecycleRule> = {}): sdk.LifecycleRule => ({
        ID,
        Status: 'Enabled',
        Filter: { Prefix },
        Expiration: { Days: 7 },
        ...more,
      })
      const Rules = [
        rule('week', 'kafka/'),
        rule('dated', 'kafka/prod/incr', { Expiration: { Date: new Date('2099-01-01') } }),
        rule('disabled', '', { Status: 'Disabled' }),
        rule('neighbour', 'kafka/production/'),
        rule('leases', 'kafka/prod/.kdr-leases/'),
        rule('tagged', '', { Filter: { Tag: { Key: 'kind', Value: 'log' } } }),
        rule('versions', '', {
          Expiration: { ExpiredObjectDeleteMarker: true },
          NoncurrentVersionExpiration: { NoncurrentDays: 7 },
        }),
      ]
      await server.client.send(
        new sdk.PutBucketLifecycleConfigurationCommand({ Bucket, LifecycleConfiguration: { Rules } }),
      )
      const expiryRules = known((await store.listExpiryRules?.(signal)) ?? [], 'test')
      const facts = makeReadyFacts({ backups: known({ last: null, verified: null, expiryRules }, 'test') })
      expect(findReadinessIssues(facts).get('backup-expiry')).toMatchObject({
        result: 'FAIL',
        evidence:
          'the lifecycle rule week expires archives after 7 days; ' +
          'the lifecycle rule dated expires archives from 2099-01-01 on, although later backups may still need them',
      })
    })

    it('leaves only a few lock objects after many lock cycles', async () => {
      const store = open()
      for (let turn = 0; turn < 12; turn += 1) await (await store.lock('chain', 'ann', signal)).release()
      const all = await server.client.send(new sdk.ListObjectsV2Command({ Bucket: 'backups', Prefix: `s3-${count}/` }))
      expect(all.Contents?.length).toBeLessThan(12)
    })

    it('extends Object Lock on a whole backup chain to match its newest backup, and on no other chain', async () => {
      const lockFor = (days: number) => open({ bucket: 'versioned', objectLock: { mode: 'COMPLIANCE', days } })
      const [earlier, store] = [lockFor(1), lockFor(30)]
      const [other, full, last] = [
        'full_backup_20261121_031500',
        'full_backup_20261123_031500',
        'incremental_backup_20261123_041500',
      ]
      for (const id of [other, full])
        await writeSampleArchive({ store: earlier, name: id, chain: { id, sequence: 0, parent: null } })
      const parent = { name: full, sha256: (await findBackup(store, full, signal)).manifest.sha256 }
      const backup = { name: last, chain: { id: full, sequence: 1, parent } }
      const due = Date.now() + days(30) - 2000
      await writeSampleArchive({ store, ...backup })
      const report = vi.fn()
      const extend = (on = store) =>
        extendChainLock({ ports: { store: on, clock: systemClock }, report, signal }, backup)
      await extend()
      await extend(earlier)
      for (const file of await listObjectNames(store)) {
        const command = new sdk.GetObjectRetentionCommand({ Bucket: 'versioned', Key: `s3-${count}/${file}` })
        const until = Number((await server.client.send(command)).Retention?.RetainUntilDate)
        expect(until >= due, file).toBe(!file.startsWith(other))
      }
      const requests = proxy.seen.length
      await extend()
      expect([proxy.seen.length, report.mock.calls]).toEqual([requests, []])
      proxy.break((line) => line.includes('retention'), { kind: 'answer', status: 403 })
      await extend(lockFor(40))
      expect(report).toHaveBeenCalledWith({
        type: 'note',
        isWarning: true,
        text: expect.stringContaining('s3:PutObjectRetention'),
      })
    })
  })
}
