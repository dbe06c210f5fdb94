// The contract of backup stores on an emulator of Google Cloud Storage.
import { afterAll, beforeAll, vi } from 'vitest'
import { openGcsStore } from '../../src/adapters/gcs/open-gcs.ts'
import { startFakeGcs } from '../lab/store-servers.ts'
import { describeBucketContract } from './bucket.contract.ts'

let server: Awaited<ReturnType<typeof startFakeGcs>>
beforeAll(async () => {
  server = await startFakeGcs()
}, 900_000)
afterAll(() => server?.stop())

describeBucketContract('fake-gcs-server', {
  getEndpoint: () => server.endpoint,
  open: (options, endpoint) => {
    vi.stubEnv('STORAGE_EMULATOR_HOST', endpoint)
    return openGcsStore(options)
  },
  hasVersions: true,
})
