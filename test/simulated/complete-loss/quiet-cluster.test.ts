// The lost period and the report of a cluster that was idle under kdr protect before it lost everything.
import { readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { openDirectoryStore } from '../../../src/adapters/directory/open-directory.ts'
import { writeSavedSurvey } from '../../../src/backup/store/saved-surveys.ts'
import { takeSavedSurvey } from '../../../src/survey/saved-survey.ts'
import { formatInstant, minutes, seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { useCommandLine } from '../command-line.ts'
import { reportStopTimes } from '../stop-times.ts'

const openCommandLine = useCommandLine()
const REBUILD = 'recover complete-loss --allow restart,change,stop,delete,lose-data --confirm prod --accept-loss all'

/** The second of two backups still had everything after 8 min. The cluster is lost 10 s later. */
const stage = async () => {
  const { kdr, deploy, configure, store } = openCommandLine()
  configure({ objectives: { 'complete-loss': { rpo: '2 minutes' } } })
  const { ports, write, faults } = deploy({
    topics: ['__consumer_offsets', 'orders', 'payments'].map((name) => ({ name, partitions: 1 })),
  })
  const backUp = async () => {
    await write.kafka.append({ topic: 'orders', partition: 0 }, [{ key: null, value: Buffer.from('x') }], NO_ABORT)
    return JSON.parse((await kdr('backup create -o json')).out).name as string
  }
  const [older, backup] = [await backUp(), await backUp()]
  const afterBackup = formatInstant(ports.clock.now())
  await ports.clock.sleep(minutes(8))
  const survey = await takeSavedSurvey(ports, { cluster: 'prod', timeout: seconds(60) }, NO_ABORT)
  await writeSavedSurvey(
    openDirectoryStore({ path: store }),
    { ...survey, restorable: { at: ports.clock.now(), backup } },
    NO_ABORT,
  )
  await ports.clock.sleep(seconds(10))
  await faults.inject('lose-everything', {}, NO_ABORT)
  return { kdr, ports, store, older, afterBackup }
}

it('loses the period from the last restorable moment until the cluster died', async () => {
  const { kdr, ports } = await stage()
  const diedAt = formatInstant(reportStopTimes(ports))
  await ports.clock.sleep(minutes(30))
  const { code, text } = await kdr(REBUILD)
  expect(code, text).toBe(0)
  expect(text).toMatch(/Time: 3\d min.* Loss: the last [\d.]+ s of records, as accepted; RPO 2 min: target met/)
  expect(JSON.parse((await kdr('runs report -o json')).out).diedAt).toBe(diedAt)
  expect((await kdr('runs report')).text).toContain('Cluster died')
})

it('counts from the backup, unless that very backup is restored whole', async () => {
  const { kdr, store, older, afterBackup } = await stage()
  const preview = async (flags = '') => (await kdr(`recover complete-loss --dry-run ${flags}`.trim())).text
  expect(await preview()).toMatch(/UTC \(at most [\d.]+ s\)/)
  const fromBackup = /UTC \(at most [89] min/
  for (const flags of [`--backup ${older}`, `--to-time ${afterBackup}`, '--exclude-topic orders'])
    expect(await preview(flags), flags).toMatch(fromBackup)
  for (const name of readdirSync(join(store, 'surveys'))) writeFileSync(join(store, 'surveys', name), 'damaged')
  expect(await preview()).toMatch(fromBackup)
})

it('says "at most" in the report and in kdr objectives too', async () => {
  const { kdr, ports } = await stage()
  Object.assign(ports.platform, { identity: async () => ({ platform: 'process', cluster: 'prod', identity: 'lab' }) })
  const [, period] = /Loss: at most the last (.*?) of records/.exec((await kdr(REBUILD)).text) ?? []
  expect((await kdr('runs report')).text).toContain(`The records of at most ${period} were lost`)
  expect((await kdr('objectives')).text).toContain(`≤${period}`)
})
