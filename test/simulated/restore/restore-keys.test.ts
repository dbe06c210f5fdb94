// A restore over a live topic, from a chain whose key was replaced after the full backup.
import { identityToRecipient } from 'age-encryption'
import { describe, expect, it } from 'vitest'
import { createArchiveEncrypter, createArchiveKeyring } from '../../../src/backup/format/encryption.ts'
import type { RestoreOptions } from '../../../src/backup/restore/options.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { generateX25519Key } from '../../helpers/age-key.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import {
  backUpSimulation,
  composeRestore,
  dumpPartition,
  openSourceCluster,
  produceSampleRecords,
} from '../restore-setup.ts'
import type { Simulation } from '../simulation.ts'

const [OLD, NEW] = [await generateX25519Key(), await generateX25519Key()]
/** An older kdr continued a chain with other keys. This one does so only if it cannot tell them apart. */
const encryptFor = async (identity: string) => ({
  ...(await createArchiveEncrypter({ recipients: [await identityToRecipient(identity)], passphrase: null })),
  recipients: ['age1same'],
})

const setUp = async () => {
  const [store, cluster] = [createMemoryStore(), await openSourceCluster()]
  const full = await backUpSimulation(cluster, store, 'full', [], await encryptFor(OLD))
  for (const topic of ['orders', 'empty']) await produceSampleRecords(cluster, topic, 0, 100, 10, 10)
  const name = await backUpSimulation(cluster, store, 'incremental', [], await encryptFor(NEW))
  for (const topic of ['orders', 'empty']) await produceSampleRecords(cluster, topic, 0, 110, 5, 5)
  const compose = async (target: Simulation, identities: string[], options: Partial<RestoreOptions> = {}) =>
    composeRestore(
      target,
      store,
      { name, topics: ['orders'], existing: 'recreate', ...options },
      await createArchiveKeyring({ identities, passphrases: [] }),
    ).deps
  return { cluster, full, compose }
}

const readRange = async (cluster: Simulation, topic = 'orders') => (await dumpPartition(cluster, topic, 0))[0]

describe('a restore of a backup chain that is encrypted with two different keys', () => {
  it('names the archive whose key is missing, and deletes nothing', async () => {
    const { cluster, full, compose } = await setUp()
    const result = await executeRun(await compose(cluster, [NEW]))
    expect(result).toMatchObject({ exit: 'wrongKey', why: expect.stringContaining(full) })
    expect(await readRange(cluster)).toBe('0 to 115')
  })

  it('needs no key for an archive that has no record of the restored topic', async () => {
    const { cluster, compose } = await setUp()
    expect((await executeRun(await compose(cluster, [NEW], { topics: ['empty'] }))).exit).toBe('ok')
    expect(await readRange(cluster, 'empty')).toBe('0 to 10')
  })

  it('works with both keys, and deletes nothing if it is resumed with only one', async () => {
    const whole = await setUp()
    const { run } = await executeRun(await whole.compose(whole.cluster, [OLD, NEW]))
    expect(await readRange(whole.cluster)).toBe('0 to 110')
    const { lines } = whole.cluster.store.find(run).read()
    const intent = lines.findIndex((line) => line.includes('"delete-topics"') && /"type":"[a-z.]*inten/.test(line)) + 1
    expect(intent).toBeGreaterThan(0)
    for (const line of [intent - 3, intent]) {
      const { cluster, compose } = await setUp()
      cluster.crashAfterLine(line)
      await executeRun(await compose(cluster, [OLD, NEW])).catch(() => {})
      const again = cluster.reboot()
      const [id = ''] = again.store.list()
      expect((await executeRun({ ...(await compose(again, [NEW])), takeOver: id }, id)).exit).toBe('wrongKey')
      expect(await readRange(again), `line ${line}`).toBe('0 to 115')
    }
  })
})
