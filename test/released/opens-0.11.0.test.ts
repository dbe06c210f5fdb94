// What kdr 0.11.0 wrote opens in this one, whole. The folder `store` is a short `kdr protect` on Kafka 4.3, encrypted,
// with lz4, zstd and uncompressed batches.
import { join } from 'node:path'
import { afterAll, describe } from 'vitest'
import { unpackReleasedSamples } from './release-samples.ts'
import { testProtectedStore } from './samples.suite.ts'

const released = unpackReleasedSamples('0.11.0')
afterAll(released.remove)
const at = (...path: readonly string[]) => join(released.folder, ...path)

describe('the store of kdr protect', () => {
  testProtectedStore(at, '2027-01-08T18:00:00Z', [7n], { passphrase: 'correct-horse' })
})
