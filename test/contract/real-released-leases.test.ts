// The leases that kdr 0.3.0 wrote still count, on a real S3 server.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { PutObjectCommand } from '@aws-sdk/client-s3'
import { expect, it, onTestFinished } from 'vitest'
import { openS3Store } from '../../src/adapters/s3/open-s3.ts'
import { startS3Server } from '../lab/s3.ts'
import { newDeadline } from '../real/waiting.ts'
import { unpackReleasedSamples } from '../released/release-samples.ts'

it('respects a backup store lease that an older kdr (0.3.0) still holds, and acquires one that it has released', async () => {
  const [samples, server] = [unpackReleasedSamples('0.3.0'), await startS3Server()]
  onTestFinished(() => server.stop().then(samples.remove))
  const bucket = await server.bucket('leases')
  const objects: Record<string, string> = JSON.parse(readFileSync(join(samples.folder, 'leases.json'), 'utf8'))
  for (const [Key, Body] of Object.entries(objects))
    await server.client.send(new PutObjectCommand({ Bucket: bucket, Key, Body }))
  const store = openS3Store({ bucket, region: 'us-east-1', endpoint: server.endpoint })
  onTestFinished(() => store.close())
  await expect(store.lease('held', 'test', 60_000, newDeadline())).rejects.toMatchObject({
    code: 'store-locked',
    message: expect.stringContaining('kdr protect'),
  })
  await (await store.lease('released', 'test', 60_000, newDeadline())).release()
})
