// kdr backup prune and kdr config check on a store of two clusters, neither of which answers.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { openDirectoryStore } from '../../../../../src/adapters/directory/open-directory.ts'
import { writeSavedName } from '../../../../../src/backup/store/saved-names.ts'
import { splitShellWords } from '../../../../../src/model/kdr-command.ts'
import { days } from '../../../../../src/units.ts'
import { findClosedAddress } from '../../../../helpers/closed-address.ts'
import { makeBatch, makeFakePartition } from '../../../../helpers/fake-cluster.ts'
import { createKdrRunner } from '../../../../helpers/kdr.ts'
import { NO_ABORT } from '../../../../helpers/no-abort.ts'
import { ProtectedStore } from '../../../../helpers/protected-store.ts'

const kdr = createKdrRunner()
const folder = join(kdr.home, 'store')
/** The older of the two chains of each cluster. */
const old: Record<string, string> = {}

beforeAll(async () => {
  const lab = new ProtectedStore(openDirectoryStore({ path: folder, create: true }))
  lab.cluster.topic('orders', makeFakePartition(makeBatch(0, 10)))
  lab.now = Date.now() - days(10)
  for (const name of ['prod', 'staging', 'unnamed', 'prod', 'staging', 'unnamed']) {
    lab.now += days(1)
    lab.cluster.clusterId = `${name}-id`
    if (name !== 'unnamed') await writeSavedName(lab.store, { clusterId: `${name}-id`, name }, NO_ABORT)
    const backup = await lab.backUp('full')
    old[name] ??= backup.name
  }

  const kafka = { bootstrap: [await findClosedAddress()] }
  const clusters = {
    prod: { kafka, backup: { keep: { days: 30 } } },
    staging: { kafka, backup: { keep: { full: 1, forgetTopics: ['*'] } } },
  }
  writeFileSync(join(kdr.home, 'kdr.yaml'), JSON.stringify({ clusters, backup: { store: folder, keep: { full: 1 } } }))
})
afterAll(() => kdr.remove())

const plan = async (...flags: readonly string[]) =>
  JSON.parse((await kdr(['backup', 'prune', '--dry-run', '--output', 'json', ...flags])).out)

it.each([[[]], [['--store', folder, '--keep-full', '1']]])(
  'prunes only the named cluster, and says why the others stay: %j',
  async (flags) => {
    const document = await plan('--cluster', 'staging', ...flags)
    expect(document.delete).toMatchObject([{ name: old['staging'] }])
    expect(document.forget).toMatchObject([{ topic: 'orders', cluster: 'staging-id' }])
    const explain = (cluster: string) => document.keep.find(({ name }: { name: string }) => name === old[cluster]).why
    expect(explain('prod')).toBe('it belongs to the cluster prod (prod-id)')
    expect(explain('unnamed')).toBe('kdr cannot tell whether its cluster, unnamed-id, is staging or a predecessor')
  },
)

it('applies typed rules without a cluster to the whole store, and names each cluster in the question', async () => {
  const flags = ['--store', folder, '--keep-full', '1']
  expect((await plan(...flags)).delete).toMatchObject(Object.values(old).map((name) => ({ name })))

  expect(await kdr(['backup', 'prune', ...flags])).toMatchObject({ code: 4 })
  const [journal = ''] = readdirSync(kdr.home, { recursive: true, encoding: 'utf8' }).filter((file) =>
    file.endsWith('journal.ndjson'),
  )
  const question = readFileSync(join(kdr.home, journal), 'utf8').match(/.*"gate\.asked".*/)?.[0]
  expect(question).toContain('the rules apply to 3 clusters: prod (prod-id), staging (staging-id), unnamed-id')
})

it('refuses the general rule without a cluster', async () => {
  const { code, err } = await kdr(['backup', 'prune', '--store', folder, '--dry-run'])
  expect(code).toBe(2)
  expect(err).toContain('name one with --cluster')
})

it('schedules a prune for a cluster of --bootstrap, which deletes only what is surely its own', async () => {
  const own = join(kdr.home, 'own')
  const lab = new ProtectedStore(openDirectoryStore({ path: own, create: true }))
  lab.cluster.topic('orders', makeFakePartition(makeBatch(0, 10)))
  lab.now = Date.now() - days(10)
  const first = await lab.backUp('full')
  lab.now += days(1)
  await lab.backUp('full')

  const address = await findClosedAddress()
  const runJob = async (...flags: readonly string[]) => {
    const { out } = await kdr(['readiness', 'install', 'schedule', '--for', 'cron', '--bootstrap', address, ...flags])
    const words = splitShellWords(/ (--config .* backup prune .*)/.exec(out)?.[1] ?? '')
    const job = await kdr([...words, '--keep-full', '1', '--output', 'json'])
    expect(job.code, job.err).toBe(0)
    return JSON.parse(job.out).deleted
  }
  expect(await runJob()).toEqual([])
  expect(await runJob('--store', own)).toEqual([first.name])
})

it('warns in kdr config check that only one of the clusters can run kdr protect', async () => {
  const { code, out } = await kdr(['config', 'check', '--output', 'json'])
  expect(code).toBe(0)
  expect(JSON.parse(out).warnings).toEqual([
    expect.stringContaining(`prod, staging share the backup store ${folder}, on which only one cluster can run`),
  ])
})
