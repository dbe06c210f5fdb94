// kdr backup seal: makes a backup of the shards that several kdr have stored. Needs no cluster.
import type { Exit } from '../../../errors.ts'
import type { Invocation } from '../../invocation.ts'
import { wrap } from '../../output/text.ts'
import { sealerOf } from '../../wiring/backup-keys.ts'
import { chooseStore } from '../../wiring/choose-store.ts'
import { openStore } from '../../wiring/open-store.ts'
import { openKeeping } from '../../wiring/open-world.ts'
import { resultJson, resultLines } from './creating.ts'

const UNCHECKED =
  'note: an older kdr stored these shards without checksums. kdr has compared topics and offsets with the parts, but could not check settings, ACLs or schemas.'

export const run = async (invocation: Invocation): Promise<Exit> => {
  const { args, terminal, interruption } = invocation
  const chosen = chooseStore(invocation)
  const store = await openStore(chosen, { create: false })
  try {
    const { clock, actor } = await openKeeping(invocation.env)
    const { sealBackup } = await import('../../../backup/shards/seal.ts')
    const began = clock.monotonic()
    const options = { encryption: await sealerOf(chosen), holder: `${actor.user}@${actor.host}, process ${actor.pid}` }
    const result = await sealBackup(options, { store, clock }, args[0] ?? '', interruption.signal)
    const took = clock.monotonic() - began
    if (terminal.format === 'text') for (const text of resultLines(result, store.where, null, terminal.columns)) terminal.out(text)
    else terminal.json(resultJson(result, store.where, took))
    if (result.unchecked) terminal.err(...wrap(UNCHECKED, terminal.columns, '', '  '))
    return result.status === 'incomplete' ? 'backupIncomplete' : 'ok'
  } finally {
    await store.close()
  }
}
