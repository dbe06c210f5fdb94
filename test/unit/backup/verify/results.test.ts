// A verification is seen from any machine that reaches the store; only the last one of each backup that is still there
// counts.
import { expect, it } from 'vitest'
import { toManifestFileName } from '../../../../src/backup/format/backup-manifest.ts'
import { listVerifications, recordVerification } from '../../../../src/backup/read/verifications.ts'
import { createMemoryStore } from '../../../helpers/memory-store.ts'

const soon = () => AbortSignal.timeout(10_000)
const AT = Date.parse('2026-11-23T03:15:00Z')
const HOUR = 3_600_000

it('keeps the latest verification result of each backup, and drops the results of deleted backups', async () => {
  const store = createMemoryStore()
  const put = (name: string) =>
    store.put(
      name,
      (async function* () {
        yield Buffer.from('{}')
      })(),
      soon(),
    )
  await put(toManifestFileName('full_backup_a'))
  await put(toManifestFileName('full_backup_b'))
  await recordVerification(store, { backup: 'full_backup_a', at: AT, outcome: 'intact' }, {}, soon())
  await recordVerification(store, { backup: 'full_backup_a', at: AT + HOUR, outcome: 'corrupt' }, {}, soon())
  await recordVerification(store, { backup: 'full_backup_b', at: AT + HOUR, outcome: 'intact' }, {}, soon())
  expect(await listVerifications(store, soon())).toEqual([
    { backup: 'full_backup_a', at: AT + HOUR, outcome: 'corrupt' },
    { backup: 'full_backup_b', at: AT + HOUR, outcome: 'intact' },
  ])
  await store.remove([toManifestFileName('full_backup_a')], soon())
  await recordVerification(store, { backup: 'full_backup_b', at: AT + 2 * HOUR, outcome: 'incomplete' }, {}, soon())
  expect(await listVerifications(store, soon())).toEqual([
    { backup: 'full_backup_b', at: AT + 2 * HOUR, outcome: 'incomplete' },
  ])
})
