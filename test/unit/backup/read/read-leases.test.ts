// The leases with which restores keep their archives in a store.
import { expect, it } from 'vitest'
import { systemClock } from '../../../../src/adapters/system/clock.ts'
import { createReadLease, listLeasedArchives, releaseLeasesOf } from '../../../../src/backup/read/read-leases.ts'
import { buildProtectBackupName } from '../../../../src/backup/store/store-lock.ts'
import { KdrError } from '../../../../src/errors.ts'
import { createMemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { writeSampleArchive } from '../../../helpers/sample-archive.ts'

it('a run releases the leases with which its own processes protected backups from pruning, but not the leases of other runs', async () => {
  const store = createMemoryStore()
  await writeSampleArchive({ store, name: buildProtectBackupName('full', systemClock.now()) })
  const owners = { killed: 'run-1', resumed: 'run-1', other: 'run-2', unnamed: null }
  for (const [archive, owner] of Object.entries(owners))
    await createReadLease(store, systemClock, () => owner).hold([archive], NO_ABORT)

  await releaseLeasesOf(store, 'run-1', systemClock.now(), NO_ABORT)
  expect((await listLeasedArchives(store, systemClock.now(), NO_ABORT)).toSorted()).toEqual(['other', 'unnamed'])
})

it('takes a lease if the listing that would show kdr protect has failed', async () => {
  const store = createMemoryStore()
  const list: typeof store.list = (query, ...rest) => {
    if (!query.prefix) throw new KdrError('no answer', { code: 'timeout' })
    return store.list(query, ...rest)
  }
  await createReadLease({ ...store, list }, systemClock).hold(['needed'], NO_ABORT)
  expect(await listLeasedArchives(store, systemClock.now(), NO_ABORT)).toEqual(['needed'])
})
