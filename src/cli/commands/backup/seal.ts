// kdr backup seal: makes one backup of the shards that several kdr processes have stored. Needs no cluster.
import type { ExitName } from '../../../errors.ts'
import type { Invocation } from '../../invocation.ts'
import { wrapText } from '../../output/text.ts'
import { chooseBackupStore, loadEncryptionKeys, openBackupStore } from '../../wiring/backup-store.ts'
import { openLocalState } from '../../wiring/world.ts'
import { formatBackupResult, toBackupResultJson } from './create/create.ts'

const NO_CHECKSUMS_NOTE =
  'note: an older kdr stored these shards without checksums. kdr has compared topics and offsets with the parts, but could not check settings, ACLs or schemas.'

export const run = async (invocation: Invocation): Promise<ExitName> => {
  const { args, terminal, interruption } = invocation
  const chosen = chooseBackupStore(invocation)
  const store = await openBackupStore(chosen, { create: false })
  try {
    const { clock, actor } = await openLocalState(invocation.env)
    const { sealBackup } = await import('../../../backup/shards/seal.ts')
    const began = clock.monotonic()
    const options = { encryption: await loadEncryptionKeys(chosen), holder: `${actor.user}@${actor.host}, process ${actor.pid}` }
    const result = await sealBackup(options, { store, clock }, args[0] ?? '', interruption.signal)
    const took = clock.monotonic() - began
    if (terminal.format === 'text') for (const text of formatBackupResult(result, store.location, null, terminal.columns)) terminal.out(text)
    else terminal.json(toBackupResultJson(result, store.location, took))
    if (result.unchecked) terminal.err(...wrapText(NO_CHECKSUMS_NOTE, terminal.columns, '', '  '))
    return result.status === 'incomplete' ? 'backupIncomplete' : 'ok'
  } finally {
    await store.close()
  }
}
