// No writer stores plain records beside the encrypted backups of the same cluster.
import { expect, it } from 'vitest'
import { createBackup } from '../../../../src/backup/create/create-backup.ts'
import { runProtector } from '../../../../src/backup/protect/protector.ts'
import { SAVED_COPY_CHAIN_PREFIX } from '../../../../src/backup/read/chain-ids.ts'
import { planShardedBackup } from '../../../../src/backup/shards/plan-shards.ts'
import { writeResetNote } from '../../../../src/backup/store/reset-notes.ts'
import { openRecoveryStore } from '../../../../src/operations/backups.ts'
import type { StoreAccess } from '../../../../src/operations/ports.ts'
import type { RunScope } from '../../../../src/operations/run.ts'
import { minutes } from '../../../../src/units.ts'
import { makeBatch, makeFakePartition } from '../../../helpers/fake-cluster.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { makeCheapKeys, ProtectProcess } from '../../../helpers/protect-process.ts'

const NO_KEYS = { encryption: null, keyring: null }
const ignore = () => {}

/** Makes an encrypted backup, and takes the key away. */
const loseKey = async () => {
  const kdr = new ProtectProcess({ keepFull: 1 })
  kdr.cluster.topic('orders', makeFakePartition(makeBatch(0, 10)))
  kdr.restart(makeCheapKeys('key'))
  const { name } = await kdr.backUpByHand()
  kdr.now += minutes(1)
  kdr.restart(NO_KEYS)
  return { kdr, name }
}

const protect = ({ tasks }: ProtectProcess) => runProtector(tasks.setup, tasks.status, NO_ABORT)

const WRITERS: Readonly<Record<string, (kdr: ProtectProcess) => Promise<unknown>>> = {
  'a full backup': (kdr) => kdr.backUpByHand(kdr.cluster, 'full'),
  'an incremental backup': (kdr) => kdr.backUpByHand(),
  'kdr protect': protect,
  'a sharded backup': ({ tasks: { setup } }) =>
    planShardedBackup(setup.options, setup.ports, { of: 2, lockTimeout: 0 }, ignore, NO_ABORT),
  'a saved copy': ({ tasks: { setup } }) =>
    createBackup(
      { ...setup.options, type: 'full', topics: ['orders'], chainId: `${SAVED_COPY_CHAIN_PREFIX}1` },
      setup.ports,
      ignore,
      NO_ABORT,
    ),
}

it.each(Object.entries(WRITERS))('%s refuses without a key, before it writes', async (_, write) => {
  const { kdr, name } = await loseKey()
  const before = [...kdr.store.objects.keys()]
  const error = await write(kdr).catch((thrown: unknown) => thrown)
  expect(error).toMatchObject({ code: 'no-key', exit: 'wrongKey', message: expect.stringContaining(name) })
  expect(String((error as { hint: unknown }).hint)).toMatch(/backup\.encryption.*a new store/)
  expect([...kdr.store.objects.keys()]).toEqual(before)
})

it('refuses for a rebuilt cluster that has no backup yet', async () => {
  const { kdr } = await loseKey()
  const ids = { formerClusterId: kdr.cluster.clusterId, clusterId: 'rebuilt', topics: [] }
  kdr.cluster.clusterId = 'rebuilt'
  await expect(protect(kdr)).rejects.toMatchObject({ code: 'no-key' })

  await writeResetNote(kdr.store, { kind: 'restored', at: kdr.now, lastSeenAt: kdr.now, by: 'a run', ...ids }, NO_ABORT)
  await expect(kdr.backUpByHand()).rejects.toMatchObject({ code: 'no-key' })
})

it('lets another cluster of the store make plain backups, which do not count for the first', async () => {
  const { kdr } = await loseKey()
  const { clusterId } = kdr.cluster
  kdr.cluster.clusterId = 'staging'
  expect(await kdr.backUpByHand()).toMatchObject({ status: 'complete', records: 10 })

  kdr.now += minutes(1)
  kdr.cluster.clusterId = clusterId
  await expect(kdr.backUpByHand()).rejects.toMatchObject({ code: 'no-key' })
})

it('saves no copy in a recovery that the configured identity could not decrypt', async () => {
  const { store } = new ProtectProcess({})
  const scope = { ports: { localState: { actor: { user: 'ann', host: 'h' } } }, keep: ignore } as unknown as RunScope
  const { encryption } = makeCheapKeys('new')
  const loadSaveOptions = async (identity: string) => {
    const keys = { loadKeyring: async () => makeCheapKeys(identity).keyring, loadEncrypter: async () => encryption }
    const access = { ...keys, open: async () => store } as unknown as StoreAccess
    return (await openRecoveryStore(scope, () => access, { create: true })()).saveOptions()
  }
  await expect(loadSaveOptions('new')).resolves.toMatchObject({ encryption })
  await expect(loadSaveOptions('old')).rejects.toMatchObject({ exit: 'wrongKey' })
})
