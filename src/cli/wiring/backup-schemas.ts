// Compares the Schema Registry with the backups, for `kdr recover schema-registry --backup`. Every
// backup contains an export of the registry's schemas.
import fs from 'node:fs'
import { join } from 'node:path'
import { serializeSchemaManifest } from '../../backup/format/schema-manifest.ts'
import { doubtIndex } from '../../backup/read/catalog-cache.ts'
import type { OpenedStore } from '../../backup/read/opened-store.ts'
import { readBackupSchemas } from '../../backup/read/saved-schemas.ts'
import { resolveStateDir } from '../../config/load.ts'
import { usageError } from '../../errors.ts'
import { advise, kdr } from '../../model/advice.ts'
import { STANDARD_ASPECTS } from '../../model/survey.ts'
import { toBackupName } from '../../operations/backup-names.ts'
import { findLostSchemas } from '../../operations/lost-schemas.ts'
import type { World } from '../../operations/world.ts'
import { seconds } from '../../units.ts'
import type { Invocation } from '../invocation.ts'
import { writeOutputFile } from '../output/atomic-file.ts'
import { type ChosenStore, chooseBackupStore, loadDecryptionKeys, withStore } from './backup-store.ts'

const withKeys = async <T>(chosen: ChosenStore, use: (opened: OpenedStore) => Promise<T>): Promise<T> => {
  const keyring = await loadDecryptionKeys(chosen)
  return withStore(chosen, (store) => {
    doubtIndex(store)
    return use({ store, keyring })
  })
}

/** Finds the newest backup that has schemas which the registry lacks, or else the cluster's newest one. */
const findLatestBackup = async (chosen: ChosenStore, { ports, observe }: World, signal: AbortSignal) => {
  const survey = await observe([...STANDARD_ASPECTS, 'schemas'], null, signal)
  const request = { ports, survey, sampleTime: seconds(30) }
  return (await withKeys(chosen, (opened) => findLostSchemas(opened, request, signal)))?.backup
}

/**
 * Writes the schemas of a backup to a file in kdr's state folder, where a resumed run finds them again. Returns its
 * path.
 */
export const extractBackupSchemas = async (invocation: Invocation, world: World, given: string): Promise<string> => {
  const { signal } = invocation.interruption
  const chosen = chooseBackupStore(invocation, given)
  const name = given === 'latest' ? await findLatestBackup(chosen, world, signal) : toBackupName(given)

  const manifest =
    name === undefined ? null : await withKeys(chosen, (opened) => readBackupSchemas(opened, name, signal))
  if (manifest === null)
    throw usageError(
      name === undefined ? `${chosen.where} has no backup of this cluster` : `${name} has no export of the schemas`,
      advise`give --backup the name of another one: ${kdr('backup', 'list')}`,
    )

  const folder = join(resolveStateDir(invocation.env), 'schemas')
  fs.mkdirSync(folder, { recursive: true, mode: 0o700 })
  const path = join(folder, `${name}.json`)
  writeOutputFile(path, serializeSchemaManifest(manifest), true)
  return path
}
