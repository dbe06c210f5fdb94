// Saved surveys beside the backups: small, unchanged after reading, deleted in time, and ignored by listings of
// backups.
import { gzipSync } from 'node:zlib'
import { describe, expect, it } from 'vitest'
import { readStoreInventory } from '../../../src/backup/prune/inventory.ts'
import { scanBackupStore } from '../../../src/backup/read/catalog.ts'
import {
  canBelongToCluster,
  decodeSavedSurvey,
  findExpiredSurveys,
  listSavedSurveys,
  parseSavedSurvey,
  parseSurveyName,
  pruneSavedSurveys,
  readSavedSurvey,
  writeSavedSurvey,
} from '../../../src/backup/store/saved-surveys.ts'
import { iterateSavedPartitions, type SavedSurvey, serializeSavedSurvey } from '../../../src/model/saved-survey.ts'
import { hours, minutes } from '../../../src/units.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'

const AT = Date.UTC(2026, 10, 23, 3, 15)

const surveyOf = (topics: number, partitions: number, more: Partial<SavedSurvey> = {}): SavedSurvey => {
  const rows = Array.from({ length: topics * partitions }, (_, at) => at)
  // Random digits, so that compression does not help.
  const mixed = (at: number, times: number) => BigInt((at * 2_654_435_761 * times) % 10_000_000_019)
  return {
    takenAt: AT,
    cluster: 'prod',
    clusterId: 'MkU3OEVBNTcwNTJENDM2Qg',
    complete: true,
    transactions: false,
    topics: Array.from({ length: topics }, (_, at) => ({
      name: `team-${at % 97}.orders-${at}`,
      id: gzipSync(String(at)).toString('base64url').slice(13, 35),
      cleanupPolicy: 'delete',
      partitions,
    })),
    columns: {
      logStart: rows.map((at) => mixed(at, 1)),
      highWatermark: rows.map((at) => mixed(at, 1) + mixed(at, 3)),
      lastStable: rows.map((at) => mixed(at, 1) + mixed(at, 3)),
      leaderEpoch: rows.map((at) => at % 40),
      lastTimestamp: rows.map((at) => AT - Number(mixed(at, 7) % 86_400_000n)),
    },
    groups: [{ group: 'billing', offsets: [{ topic: 'team-0.orders-0', partition: 0, offset: 5n }] }],
    missing: [],
    ...more,
  }
}

describe('serializing a saved cluster state', () => {
  it('reads back the same state, plain or gzipped', () => {
    const survey = surveyOf(2, 2, {
      columns: { ...surveyOf(2, 2).columns, highWatermark: [1n, null, 2n ** 62n, 4n] },
      transactions: null,
    })
    expect(parseSavedSurvey(serializeSavedSurvey(survey), 'x')).toEqual(survey)
    expect(decodeSavedSurvey(gzipSync(serializeSavedSurvey(survey)), 'x')).toEqual(survey)
  })

  it('stores 50,000 partitions in less than 3 MB', () => {
    const bytes = gzipSync(serializeSavedSurvey(surveyOf(5000, 10))).length
    expect(bytes).toBeLessThan(3_000_000)
  })

  it.each([
    ['is not JSON', 'nonsense'],
    ['has a newer format version', serializeSavedSurvey(surveyOf(1, 1)).replace('survey/1', 'survey/2')],
    [
      'has an invalid timestamp',
      serializeSavedSurvey(surveyOf(1, 1)).replace(/"takenAt":"[^"]+/, '"takenAt":"2026-01-01T00:00:00+01'),
    ],
    [
      'has a column that is too short',
      serializeSavedSurvey(surveyOf(1, 2)).replace(/"leaderEpoch":\[0,1\]/, '"leaderEpoch":[0]'),
    ],
  ])('rejects a file that %s', (_, text) => {
    expect(() => parseSavedSurvey(text, 'x')).toThrow(expect.objectContaining({ code: 'bad-survey', exit: 'corrupt' }))
  })

  it('rejects a truncated file', () => {
    expect(() => decodeSavedSurvey(gzipSync(serializeSavedSurvey(surveyOf(1, 1))).subarray(0, 90), 'x')).toThrow(
      expect.objectContaining({ code: 'bad-survey' }),
    )
  })
})

describe('saved cluster states in a backup store', () => {
  it('lists saved states separately from backups', async () => {
    const store = createMemoryStore()
    const { name } = await writeSavedSurvey(store, surveyOf(1, 1, { cluster: 'prod/eu_1' }), NO_ABORT)
    const partial = await writeSavedSurvey(store, surveyOf(1, 1, { takenAt: AT + 1, complete: false }), NO_ABORT)
    expect(await listSavedSurveys(store, NO_ABORT)).toEqual([
      { name, takenAt: AT, cluster: expect.stringMatching(/^prod-eu-1_[0-9a-f]{16}$/), whole: true },
      { name: partial.name, takenAt: AT + 1, cluster: 'prod', whole: false },
    ])
    expect(Array.from(iterateSavedPartitions(await readSavedSurvey(store, name, NO_ABORT)))).toHaveLength(1)
    expect(await scanBackupStore(store, NO_ABORT)).toEqual({ backups: [], damaged: [], loose: [] })
    expect(await readStoreInventory(store, NO_ABORT)).toEqual({ backups: [], unreadable: [], loose: [], sharded: [] })
    await expect(readSavedSurvey(store, 'survey_20260101_000000000_prod', NO_ABORT)).rejects.toMatchObject({
      code: 'no-such-survey',
      exit: 'noSuchStore',
    })
  })

  it('keeps every saved state for 2 days, and the last one of each day for 30 days', () => {
    const stored = (takenAt: number) => ({ name: String(takenAt), takenAt, cluster: 'prod', whole: true })
    const all = Array.from({ length: 40 * 24 }, (_, hour) => stored(AT - hours(40 * 24 - hour)))
    const gone = new Set(findExpiredSurveys(all, AT))
    const kept = all.filter((survey) => !gone.has(survey))
    expect(kept.filter(({ takenAt }) => takenAt >= AT - hours(48))).toHaveLength(48)
    expect(
      kept.filter(({ takenAt }) => takenAt < AT - hours(48)).map(({ takenAt }) => new Date(takenAt).getUTCHours()),
    ).toEqual(Array(28).fill(23))
  })

  it('ignores a file whose name has an invalid date, and still prunes the other saved states', async () => {
    const store = createMemoryStore()
    store.objects.set('surveys/survey_20261345_000000000_prod.json.gz', Buffer.from('x'))
    await writeSavedSurvey(store, surveyOf(1, 1, { takenAt: AT - hours(900) }), NO_ABORT)
    expect(await listSavedSurveys(store, NO_ABORT)).toHaveLength(1)
    expect(await pruneSavedSurveys(store, 'prod', AT, NO_ABORT)).toBe(1)
    expect([...store.objects.keys()]).toEqual(['surveys/survey_20261345_000000000_prod.json.gz'])
  })

  it('prunes only the saved states of the given cluster', async () => {
    const store = createMemoryStore()
    for (const cluster of ['prod', 'test'])
      for (const age of [0, hours(900)])
        await writeSavedSurvey(store, surveyOf(1, 1, { cluster, takenAt: AT - age - minutes(1) }), NO_ABORT)
    expect(await pruneSavedSurveys(store, 'prod', AT, NO_ABORT)).toBe(1)
    expect((await listSavedSurveys(store, NO_ABORT)).map(({ cluster }) => cluster)).toEqual(['test', 'prod', 'test'])
  })

  it('does not match or prune the saved states of a cluster with a similar name', async () => {
    const store = createMemoryStore()
    const clusters = ['prod_eu', 'prod-eu', 'prod/eu', 'x'.repeat(101), 'x'.repeat(102)]
    for (const cluster of clusters)
      await writeSavedSurvey(store, surveyOf(1, 1, { cluster, takenAt: AT - hours(900) }), NO_ABORT)
    const surveys = await listSavedSurveys(store, NO_ABORT)
    expect(new Set(surveys.map(({ cluster }) => cluster)).size).toBe(clusters.length)
    expect(surveys.filter((survey) => canBelongToCluster(survey, 'prod-eu'))).toHaveLength(1)
    expect(await pruneSavedSurveys(store, 'prod-eu', AT, NO_ABORT)).toBe(1)
    expect(await listSavedSurveys(store, NO_ABORT)).toHaveLength(clusters.length - 1)
  })

  it('still finds a saved state under the old form of its file name', () => {
    const survey = parseSurveyName('survey_20261123_030000000_prod-eu_partial')
    expect(survey).toMatchObject({ cluster: 'prod-eu', whole: false })
    expect(survey !== null && canBelongToCluster(survey, 'prod_eu')).toBe(true)
  })

  it('does not mistake the name of a backup for the name of a saved state', () => {
    expect(parseSurveyName('full_backup_20261123_031500')).toBeNull()
  })
})
