// kdr backup create: reads the cluster and writes one archive. It changes nothing in the cluster, so it needs no gate. An
// incomplete backup lists what is missing and exits 20.
import type { CreatePorts } from '../../../backup/create/types.ts'
import { type Exit, usage } from '../../../errors.ts'
import { type Invocation, optionText } from '../../invocation.ts'
import { styleFor } from '../../output/text.ts'
import { transferLine } from '../../output/transfer.ts'
import { chooseStore } from '../../wiring/choose-store.ts'
import { openStore } from '../../wiring/open-store.ts'
import { openWorld } from '../../wiring/open-world.ts'
import { newStore, optionsOf, resultJson, resultLines, schemasOf, teller } from './creating.ts'

export const run = async (invocation: Invocation): Promise<Exit> => {
  if (optionText(invocation, 'of') !== undefined && invocation.options['shard'] === undefined)
    throw usage('--of names the backup that a shard belongs to, and needs --shard', 'kdr backup create --shard 2/4 --of NAME')
  const { isInCluster } = await import('../../run/pods/asked.ts')
  if (isInCluster(invocation, ['workers'])) return (await import('./create-in-cluster.ts')).run(invocation)
  if (invocation.options['workers'] !== undefined) return (await import('./worker.ts')).run(invocation)
  if (invocation.options['shard'] !== undefined) return (await import('./shard.ts')).run(invocation)
  const { terminal, interruption } = invocation
  const chosen = chooseStore(invocation)
  const world = await openWorld(invocation, 'read')
  const { clock } = world.ports
  const options = await optionsOf(invocation, chosen, world)
  const store = await openStore(chosen, { create: true })
  const line = transferLine(terminal, await styleFor(terminal), () => clock.monotonic())
  const began = clock.monotonic()
  const fresh = newStore(chosen.where)
  if (fresh !== null) line.note(fresh)
  interruption.onFirst(() => line.note('Stopping: kdr deletes the unfinished archive. Press Ctrl-C again to exit at once.'))
  try {
    const { createBackup } = await import('../../../backup/create/create-backup.ts')
    const { backup, kafka } = world.ports
    const ports: CreatePorts = { backup, kafka, schemas: schemasOf(invocation, world), store, clock }
    const result = await createBackup(
      options,
      ports,
      teller(invocation, line, () => clock.now()),
      interruption.signal,
    )
    line.close()
    const took = clock.monotonic() - began
    if (terminal.format === 'text') for (const text of resultLines(result, store.where, took, terminal.columns)) terminal.out(text)
    else terminal.json(resultJson(result, store.where, took))
    return result.status === 'incomplete' ? 'backupIncomplete' : 'ok'
  } finally {
    line.close()
    await Promise.allSettled([store.close(), world.close()])
  }
}
