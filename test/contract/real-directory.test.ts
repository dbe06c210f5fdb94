// The contract of backup stores on a folder of this machine.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll } from 'vitest'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import { describeBackupStoreContract } from './backup-store.contract.ts'

const scratch = mkdtempSync(path.join(tmpdir(), 'kdr-directory-'))
afterAll(() => rmSync(scratch, { recursive: true, force: true }))

describeBackupStoreContract('directory', async () => {
  const folder = mkdtempSync(path.join(scratch, "kafka backups'"))
  return {
    store: openDirectoryStore({ path: folder }),
    reopen: () => openDirectoryStore({ path: `${folder}/.` }),
    missing: openDirectoryStore({ path: path.join(folder, 'not-here') }),
    abandonUpload: async (name) => writeFileSync(path.join(folder, `.${name}.partial-0123456789ab`), 'half'),
  }
})
