// The chains that released versions of kdr wrote can be merged, and restore the same afterwards.
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import { mergeArchives } from '../../src/backup/merge/merge-archives.ts'
import { ProtectedStore } from '../helpers/protected-store.ts'
import { NO_ABORT } from '../helpers/sample-archive.ts'
import { unpackReleasedSamples } from './release-samples.ts'

it.each(['246e94d', '7d68559'] as const)('merges a chain of %s into a full backup', async (commit) => {
  const released = unpackReleasedSamples(commit)
  onTestFinished(released.remove)
  const world = new ProtectedStore(openDirectoryStore({ path: join(released.folder, 'backups') }))
  const { store, clock, cache } = world
  const members = await world.list()
  const before = await world.restore(members.at(-1)!.name)
  const merged = await mergeArchives(
    { type: 'full', members },
    {
      compression: 'auto',
      encryption: null,
      keyring: null,
      kdrVersion: '0',
      holder: 'a test',
      dropExpiredBefore: null,
    },
    { store, clock, cache, report: () => {} },
    NO_ABORT,
  )
  expect(merged).toMatchObject({ type: 'full', records: members[0]!.records + members[1]!.records })
  expect(await world.restore(merged!.name)).toEqual(before)
})
