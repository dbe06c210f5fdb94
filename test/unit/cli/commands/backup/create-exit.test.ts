// A backup that is written, but would not restore as it should, does not exit 0.
import { identityToRecipient } from 'age-encryption'
import { expect, it } from 'vitest'
import { createArchiveEncrypter } from '../../../../../src/backup/format/encryption.ts'
import {
  formatBackupResult,
  getBackupExit,
  markIfUndecryptable,
  toBackupResultJson,
} from '../../../../../src/cli/commands/backup/create/setup.ts'
import type { ChosenStore } from '../../../../../src/cli/wiring/backup-store.ts'
import { generateX25519Key } from '../../../../helpers/age-key.ts'
import { LosingCluster } from '../../../../helpers/losing-cluster.ts'

it('exits 20 if the backup is not consistent', async () => {
  const result = await new LosingCluster().backUp()
  const inconsistent = [{ what: 'application billing', why: 'a transaction hangs', topics: ['orders'] }]
  expect([getBackupExit(result), getBackupExit({ ...result, inconsistent })]).toEqual(['ok', 'backupIncomplete'])
})

it('exits 22 if a configured identity does not decrypt the backup', async () => {
  const [key, otherKey] = [await generateX25519Key(), await generateX25519Key()]
  const encryption = await createArchiveEncrypter({ recipients: [await identityToRecipient(key)], passphrase: null })
  const created = await Object.assign(new LosingCluster(), { encryption }).backUp()
  const mark = (identity: string | null) =>
    markIfUndecryptable(created, { secrets: () => ({ identity, passphrase: null }) } as ChosenStore, { encryption })

  const results = await Promise.all([null, key, `${otherKey}\n${key}`, otherKey, 'no key'].map(mark))
  expect(results.map(getBackupExit)).toEqual(['ok', 'ok', 'ok', 'wrongKey', 'wrongKey'])
  const marked = await mark(otherKey)
  expect(toBackupResultJson(marked, 'store', 1)).toMatchObject({ undecryptable: true })
  expect(formatBackupResult(marked, 'store', null, 80).join('\n')).toContain('NOT RESTORABLE: the configured identity')
})
