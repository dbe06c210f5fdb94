// What kdr wrote at 7d68559 opens in this one, whole. test/real/released-4.test.ts restores its backups, and uses its
// survey and baseline.
import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, describe, expect, it } from 'vitest'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import { readProcessState } from '../../src/adapters/process/state-file.ts'
import { createFileRunStore } from '../../src/adapters/system/run-store.ts'
import { listVerifications } from '../../src/backup/read/verifications.ts'
import { decodeSavedSurvey, listSavedSurveys, readSavedSurvey } from '../../src/backup/store/saved-surveys.ts'
import { readJournal } from '../../src/engine/journal.ts'
import { createKdrRunner } from '../helpers/kdr.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { UNFINISHED_RUNS, unpackReleasedSamples } from './release-samples.ts'

const FULL = 'full_backup_20261226_022437'
const INCREMENT = 'incremental_backup_20261226_022446'
const SHARDED = 'full_backup_20261226_022457'
const REBUILT = '20261226-022602-complete-loss-4a500e'
const VERIFIED = '20261226-022752-verify-045f84'
const KILLED = UNFINISHED_RUNS['7d68559'].run
const CLUSTER_ID = '__P5YajO9Xlfyqp_2yfddQ'

const kdr = createKdrRunner()
const released = unpackReleasedSamples('7d68559')
const at = (...path: readonly string[]) => join(released.folder, ...path)
const state = join(kdr.home, 'state', 'kdr')
cpSync(at('runs'), join(state, 'runs'), { recursive: true })
afterAll(() => {
  kdr.remove()
  released.remove()
})

const text = async (args: readonly string[]): Promise<string> => {
  const { code, out, err } = await kdr(args, { REL_PASSWORD: 'correct-horse' })
  expect(code, out + err).toBe(0)
  return out
}
const json = async (args: readonly string[]): Promise<Record<string, unknown>> =>
  JSON.parse(await text([...args, '--output', 'json']))
const verify = (name: string, store: string) =>
  json(['backup', 'verify', name, '--store', at(store), '--level', 'record'])

describe('backups of an earlier release', () => {
  it('lists the full backup and its incremental backup', async () => {
    expect(await json(['backup', 'list', '--store', at('backups')])).toMatchObject({
      backups: [
        { name: FULL, type: 'full', status: 'complete', sequence: 0, topics: 5, records: 1186 },
        { name: INCREMENT, type: 'incremental', status: 'complete', sequence: 1, parent: FULL, records: 36 },
      ],
    })
  })

  it('reads the verification result and the cluster state that are stored beside the backups', async () => {
    const store = await openDirectoryStore({ path: at('backups'), create: false })
    expect(await listVerifications(store, NO_ABORT)).toMatchObject([
      { backup: INCREMENT, outcome: 'intact', at: Date.parse('2026-12-26T02:24:51Z') },
    ])
    const surveys = await Promise.all(
      (await listSavedSurveys(store, NO_ABORT)).map(({ name }) => readSavedSurvey(store, name, NO_ABORT)),
    )
    expect(surveys).toMatchObject([{ cluster: 'rel', clusterId: CLUSTER_ID, complete: true }])
    await store.close()
  })

  it('verifies every record of the chain', async () => {
    expect(await verify(INCREMENT, 'backups')).toMatchObject({
      outcome: 'intact',
      links: [FULL, INCREMENT],
      problems: [],
    })
  })

  it('verifies every record of a backup in shards', async () => {
    expect(await verify(SHARDED, 'sharded')).toMatchObject({ outcome: 'intact', problems: [] })
  })

  it.each([
    [
      'one letter of a topic in its plan is changed',
      'shards.json',
      (content: string) => content.replace('{"name":"shop.orders"', '{"name":"shop.orderz"'),
    ],
    [
      'the rows in the result of a shard are truncated',
      'shard-1.rows.json',
      (content: string) => content.slice(0, 1500),
    ],
  ])('refuses to combine the shards into one backup if %s', async (_, ending, damage) => {
    const copy = at(`damaged-${ending}`)
    cpSync(at('unsealed'), copy, { recursive: true })
    const file = join(copy, `${SHARDED}.${ending}`)
    writeFileSync(file, damage(readFileSync(file, 'utf8')))
    expect(await kdr(['backup', 'seal', SHARDED, '--store', copy])).toMatchObject({
      code: 21,
      out: '',
      err: expect.stringContaining(`${SHARDED}.shard`),
    })
  })

  it('does not report a sharded backup as complete if its plan file names a topic that the cluster did not have', async () => {
    cpSync(at('unsealed'), at('doubtful'), { recursive: true })
    const file = at('doubtful', `${SHARDED}.shards.json`)
    writeFileSync(file, readFileSync(file, 'utf8').replace('"app-events","partition"', '"app-eventz","partition"'))
    expect(await kdr(['backup', 'seal', SHARDED, '--store', at('doubtful')])).toMatchObject({
      code: 20,
      out: expect.stringContaining('app-eventz'),
    })
  })

  it('combines the shards that kdr at commit 7d68559 left unfinished into one backup', async () => {
    expect(await json(['backup', 'seal', SHARDED, '--store', at('unsealed')])).toMatchObject({
      status: 'complete',
      topics: 2,
      partitions: 4,
      records: 88,
    })
    expect(await verify(SHARDED, 'unsealed')).toMatchObject({ outcome: 'intact', problems: [] })
    expect(await text(['backup', 'show', SHARDED, '--store', at('unsealed')])).toMatch(/groups +billing/)
  })
})

it('reads the cluster state that an earlier release saved', () => {
  const survey = decodeSavedSurvey(readFileSync(at('survey.json')), 'survey.json')
  expect(survey).toMatchObject({
    cluster: 'rel',
    clusterId: CLUSTER_ID,
    complete: true,
    topics: { length: 6 },
    groups: { length: 3 },
  })
})

describe('the configuration of an earlier release', () => {
  it('is accepted, with the state file of its lab', async () => {
    expect(await text(['config', 'check', '--config', at('config.yaml')])).toContain(
      'is valid: local, hosts, cloud, msk',
    )
    expect(readProcessState(at('lab.json'))).toMatchObject({ cluster: 'rel', kafka: '4.3.1', mode: 'kraft' })
  })

  it('resolves to the same settings as it did in that release', async () => {
    const { settings } = (await json(['config', 'show', '--config', at('config.yaml')])) as {
      settings: { path: string; value: unknown }[]
    }
    expect(Object.fromEntries(settings.map(({ path, value }) => [path.replace('clusters.', ''), value]))).toMatchObject(
      {
        cluster: 'local',
        'backup.store': 's3://kafka-backups/prod',
        'backup.s3.objectLock.days': 30,
        'escalation.patience': 180_000,
        'escalation.levels': [{ notify: { length: 3 } }, { at: '80%', notify: { length: 3 } }],
        'local.backup.store': './backups',
        'hosts.platform.hosts.unit': ['broker', 'zk'],
        'hosts.kafka.bootstrap': ['kafka-1.example.com:9093', 'kafka-2.example.com:9093'],
        'hosts.kafka.sasl.mechanism': 'scram-sha-512',
        'hosts.zookeeper.servers': ['zk-1.example.com:2181/kafka'],
        'hosts.thresholds.throughput': 0.7,
        'hosts.readiness.verified': 8 * 86_400_000,
        'hosts.applications': [{ name: 'billing' }, { name: 'shop', health: ['https://shop.example.com/health'] }],
        'cloud.kafka.sasl.mechanism': 'oauthbearer',
        'msk.kafka.sasl.region': 'eu-west-1',
      },
    )
  })
})

describe('runs of an earlier release', () => {
  it('lists each run with its state and outcome', async () => {
    expect(await json(['runs', 'list'])).toMatchObject({
      runs: [
        { run: KILLED, state: 'unfinished', outcome: null, resumable: true },
        { run: VERIFIED, state: 'finished', outcome: 'recovered', exitCode: 0, rtoSeconds: 11.256, resumable: false },
        {
          run: REBUILT,
          state: 'finished',
          outcome: 'recovered',
          exitCode: 0,
          rtoSeconds: 95.563,
          rpoSeconds: 79.953,
          lossAccepted: ['all'],
        },
      ],
    })
  })

  it.each([
    [REBUILT, 104, '1222 records in place'],
    [VERIFIED, 11, 'Verify the cluster'],
    [KILLED, 22, 'tart kafka2'],
  ])('shows and reports the run %s, and verifies the hash chain of its journal', async (run, lines, words) => {
    const [shown, report] = await Promise.all([text(['runs', 'show', run]), text(['runs', 'report', run])])
    for (const each of [shown, report]) expect(each.replaceAll(/\s+/g, ' ')).toContain(words)
    expect(readJournal(createFileRunStore(state).find(run))).toMatchObject({
      torn: false,
      broken: null,
      lines: { length: lines },
    })
  })

  it('reports the recovery time and the data loss of the rebuild', async () => {
    const report = await text(['runs', 'report', REBUILT])
    expect(report).toContain('at least 1 min 36 s since the failure (this run: 1 min 36 s); target: 4 h')
    expect(report).toContain('the records of 1 min 20 s; target: at most those of 1 h')
  })
})
