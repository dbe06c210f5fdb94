// kdr backup seal: joins the shards that several `kdr backup create --shard` processes have stored into one backup. It
// needs no cluster.
import { sealBackup } from '../../../backup/shards/seal.ts'
import type { ExitName } from '../../../errors.ts'
import { advise } from '../../../model/advice.ts'
import { formatStoreLockHolder } from '../../../operations/world.ts'
import { STORE_FLAG } from '../../flags.ts'
import { defineCommand, type Invocation } from '../../invocation.ts'
import { printLines, printWrapped } from '../../output/text.ts'
import { chooseStoreWithoutCluster, loadEncryptionKeys, withStore } from '../../wiring/backup-store.ts'
import { openLocalState } from '../../wiring/world.ts'
import { formatBackupResult, getBackupExit, markIfUndecryptable, toBackupResultJson } from './create/setup.ts'

export const spec = defineCommand({
  arguments: { backup: 'its name, as the first shard printed it' },
  flags: STORE_FLAG,
  examples: ['kdr backup seal full_backup_20261123_031500 --store s3://kafka-backups/prod'],
})

const NO_CHECKSUMS_NOTE =
  'note: an older kdr stored these shards without checksums. ' +
  'kdr has compared topics and offsets with the parts, but could not check settings, ACLs or schemas.'

export const run = async (invocation: Invocation): Promise<ExitName> => {
  const { args, terminal, interruption } = invocation
  const chosen = chooseStoreWithoutCluster(invocation)
  return withStore(chosen, async (store) => {
    const { clock, actor } = await openLocalState(invocation.env)
    const began = clock.monotonic()
    const options = { encryption: await loadEncryptionKeys(chosen), holder: formatStoreLockHolder(actor) }
    const sealed = await sealBackup(options, { store, clock }, args[0] ?? '', interruption.signal, {
      report: (event) => event.type === 'note' && printWrapped(terminal, advise`note: ${event.text}`),
    })
    const took = clock.monotonic() - began
    const result = await markIfUndecryptable(sealed, chosen, options)
    if (terminal.format === 'text')
      printLines(terminal, formatBackupResult(result, store.location, null, terminal.columns))
    else terminal.json(toBackupResultJson(result, store.location, took))
    if (sealed.unchecked) printWrapped(terminal, NO_CHECKSUMS_NOTE)
    return getBackupExit(result)
  })
}
