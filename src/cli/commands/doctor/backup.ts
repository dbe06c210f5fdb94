// Checks what backups need: a store that answers and accepts writes, and permission to read everything that a backup contains.
// Writes nothing.

import fs from 'node:fs'
import { KdrError, wordsOf } from '../../../errors.ts'
import { examined } from '../../../model/evidence.ts'
import type { Known } from '../../../model/known.ts'
import type { Invocation } from '../../invocation.ts'
import { type ChosenStore, chooseStore } from '../../wiring/choose-store.ts'
import { openStore } from '../../wiring/open-store.ts'
import type { World } from '../../wiring/open-world.ts'
import { type Finding, finding, passOn } from './machine.ts'

const STORE = 'Backup store'
const RIGHTS = 'Permissions for a backup'

/** Why kdr may not write to the folder; null if it may, or if only a real write could tell, as with S3. */
const refusedBy = ({ where }: ChosenStore): string | null => {
  if (where.startsWith('s3://')) return null
  try {
    fs.accessSync(where, fs.constants.W_OK | fs.constants.X_OK)
    return null
  } catch (thrown) {
    return wordsOf(thrown)
  }
}

const hintOf = (thrown: unknown): string =>
  thrown instanceof Error && 'hint' in thrown && typeof thrown.hint === 'string' ? thrown.hint : 'kdr backup list -v'

const storeFinding = async (invocation: Invocation, chosen: ChosenStore): Promise<Finding> => {
  const { signal } = invocation.interruption
  try {
    const store = await openStore(chosen, { create: false })
    try {
      let some = false
      for await (const _ of store.list({}, signal)) {
        some = true
        break
      }
      const refused = refusedBy(chosen)
      if (refused !== null) return finding('backup-store', STORE, false, 'FAIL', refused, `let this user write to ${chosen.where}`)
      const found = `${chosen.where} answers${some ? '' : ' and is empty'}`
      const written = chosen.where.startsWith('s3://') ? '; only a backup shows whether kdr may write there' : ''
      return finding('backup-store', STORE, false, passOn(examined(1, 'store')), `${found}${written}`)
    } finally {
      await store.close()
    }
  } catch (thrown) {
    signal.throwIfAborted()
    return finding('backup-store', STORE, false, 'FAIL', wordsOf(thrown), hintOf(thrown))
  }
}

/** A store is not required for a recovery: the operator may make backups with other tools. */
export const storeFindings = async (invocation: Invocation): Promise<readonly Finding[]> => {
  let chosen: ChosenStore
  try {
    chosen = chooseStore(invocation)
  } catch (thrown) {
    // A store that is named wrongly is a mistake, not a choice: every scheduled backup fails.
    if (thrown instanceof KdrError && (thrown.code === 'bad-store' || thrown.code === 'usage'))
      return [finding('backup-store', STORE, true, 'FAIL', thrown.message, hintOf(thrown))]
    return [finding('backup-store', STORE, false, 'UNKNOWN', wordsOf(thrown), 'set backup: { store: … } in the configuration: a folder or s3://bucket/prefix')]
  }
  return [await storeFinding(invocation, chosen)]
}

/** Sends the same requests as a backup: a refused request would make the backup incomplete. */
export const backupRights = async ({ ports, within }: World, interrupt: AbortSignal): Promise<readonly Finding[]> => {
  const { backup, clock } = ports
  const signal = clock.deadline(within, interrupt)
  const unseen = async <T>(what: string, ask: () => Promise<Known<T>>): Promise<string | null> => {
    try {
      const answer = await ask()
      return answer.known ? null : `${what}: ${answer.why}`
    } catch (thrown) {
      interrupt.throwIfAborted()
      return `${what}: ${wordsOf(thrown)}`
    }
  }
  const missing = await Promise.all([
    unseen('every topic', async () => (await backup.topics(null, signal)).complete),
    unseen('ACLs', () => backup.acls(signal)),
    unseen('quotas', () => backup.quotas(signal)),
    unseen('SCRAM users', () => backup.scramUsers(signal)),
  ])
  const lacking = missing.filter((why) => why !== null)
  const fix = 'grant the principal READ and DESCRIBE_CONFIGS on all topics, DESCRIBE on all groups, DESCRIBE and DESCRIBE_CONFIGS on the cluster'
  return lacking.length === 0
    ? [
        finding(
          'backup-rights',
          RIGHTS,
          false,
          passOn(examined(missing.length, 'list')),
          'kdr can see all topics, ACLs, quotas and users; only a backup shows whether it can read all records',
        ),
      ]
    : [finding('backup-rights', RIGHTS, false, 'FAIL', `kdr cannot see ${lacking.join('; ')}`, fix)]
}
