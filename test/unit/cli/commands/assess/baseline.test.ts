// The default baseline of kdr assess: never a survey from after the loss.
import { beforeAll, describe, expect, it } from 'vitest'
import { openDirectoryStore } from '../../../../../src/adapters/directory/open-directory.ts'
import { writeSavedSurvey } from '../../../../../src/backup/store/saved-surveys.ts'
import { findAssessBaseline } from '../../../../../src/cli/commands/assess/baseline.ts'
import type { Invocation } from '../../../../../src/cli/invocation.ts'
import type { RestoredPartitionReport } from '../../../../../src/judgement/loss/partition.ts'
import type { SavedSurvey } from '../../../../../src/model/saved-survey.ts'
import { minutes } from '../../../../../src/units.ts'
import { NO_ABORT } from '../../../../helpers/no-abort.ts'
import { createSuiteFolder } from '../../../../helpers/temp-folder.ts'

const home = createSuiteFolder('against')
const LOSS = Date.UTC(2026, 10, 23, 3)
const at = (minute: number): number => LOSS + minutes(minute)

const logs = (
  seen: boolean,
  ...ids: readonly Readonly<Record<string, string>>[]
): Pick<SavedSurvey, 'topics' | 'columns'> => {
  const topics = Object.entries(Object.assign({}, ...ids) as Record<string, string>).map(([name, id]) => ({
    name,
    id,
    cleanupPolicy: 'delete',
    partitions: 1,
  }))
  const all = <T>(value: T): readonly T[] => topics.map(() => value)
  return {
    topics,
    columns: {
      logStart: all(0n),
      highWatermark: all(seen ? 5n : null),
      lastStable: all(5n),
      leaderEpoch: all(0),
      lastTimestamp: all(null),
    },
  }
}

/** `orders` is missing after the loss. While brokers are down, kdr sees no partitions (`seen` false). */
const surveyAt = (minute: number, seen = true): SavedSurvey => ({
  takenAt: at(minute),
  cluster: 'prod',
  clusterId: 'c',
  complete: true,
  transactions: false,
  ...logs(
    seen,
    { orders: minute < 0 ? 'old' : 'other' },
    // `young` was created shortly before the loss; `early` was deleted long before it.
    minute >= -5 && minute < 0 ? { young: 'young' } : {},
    minute < -20 ? { early: 'early' } : {},
  ),
  groups: [],
  missing: [],
})

const invocation = (against?: string): Invocation =>
  ({
    args: [],
    options: { store: home, ...(against === undefined ? {} : { against }) },
    globals: { color: false, quiet: false, verbose: false },
    env: { HOME: home },
    terminal: { learn: () => {} },
    interruption: { signal: NO_ABORT },
  }) as unknown as Invocation

const recovery = { run: 'r1', path: '/nowhere', began: at(40) }
const restoredFrom = (sourceTopicId: string, backedUpAt: number, topic = sourceTopicId) =>
  ({ topic, sourceTopicId, restoredAt: at(45), backedUpAt: at(backedUpAt) }) as unknown as RestoredPartitionReport
const restored = [restoredFrom('old', -45, 'orders')]
const find = (
  question: { recovery?: typeof recovery; restored?: readonly RestoredPartitionReport[] },
  against?: string,
) => findAssessBaseline(invocation(against), { now: surveyAt(60), recovery: null, restored: [], ...question })
const chosen = async (...asked: Parameters<typeof find>) => ((await find(...asked)).survey.takenAt - LOSS) / minutes(1)

beforeAll(async () => {
  const store = openDirectoryStore({ path: home, create: true })
  for (let minute = -50; minute <= 60; minute += 1)
    await writeSavedSurvey(store, surveyAt(minute, minute < 35), NO_ABORT)
})

describe('the saved cluster state that kdr assess compares with if --against is not given', () => {
  it('is the newest one that has the offsets of every partition', async () => {
    expect(await chosen({ recovery })).toBe(34)
  })

  it.each([undefined, 'latest'])(
    'must be chosen with --against TIME if no recovery is known (--against: %s)',
    async (against) => {
      await expect(chosen({}, against)).rejects.toMatchObject({
        code: 'nothing-to-compare',
        exit: 'unknown',
        hint: expect.stringContaining('--against 2026'),
      })
    },
  )

  it('is one that has the restored topic, even if that topic was created only shortly before it was lost', async () => {
    expect(await chosen({ recovery, restored: [restoredFrom('young', -3)] })).toBe(-1)
  })

  it('is the last one before the incident, with topics that were deleted earlier and then restored added from older states', async () => {
    const { survey } = await find({ recovery, restored: [...restored, restoredFrom('early', -45)] })
    expect(survey.takenAt).toBe(at(-1))
    expect(survey.topics.map(({ id }) => id)).toEqual(['old', 'young', 'early'])
    expect(survey.columns.highWatermark).toEqual([5n, 5n, 5n])
    expect(survey.complete).toBe(true)
  })

  it('is never one that was saved after the topics were lost, even if no earlier state has them', async () => {
    await expect(chosen({ recovery, restored: [restoredFrom('never seen', -3)] })).rejects.toMatchObject({
      code: 'nothing-to-compare',
    })
    const { survey, because } = await find({ recovery, restored: [...restored, restoredFrom('never seen', -3)] })
    expect(survey.complete).toBe(false)
    expect(because).toContain('no data about 1 restored topic, such as never seen')
  })

  it('dates from before the recovery began and, if topics had to be restored, from before they were lost', async () => {
    expect(await chosen({ recovery: { ...recovery, began: at(20) } })).toBe(19)
    expect(await chosen({ recovery, restored })).toBe(-1)
  })
})

it.each(['2026-11-23T02:59:30Z', '2026-11-23 02:59:30 UTC', '2026-11-23 03:59:30+01:00', `${at(-0.5)}`])(
  'selects the last cluster state that was saved before the time given with --against %s',
  async (time) => {
    expect(await chosen({}, time)).toBe(-1)
  },
)

it('refuses a time of --against that has no zone', async () => {
  await expect(chosen({}, '2026-11-23 02:59:30')).rejects.toMatchObject({
    exit: 'usage',
    hint: expect.stringContaining('If it is UTC, write 2026-11-23T02:59:30Z'),
  })
})

it('fails if --against gives a time before all saved cluster states, or names one that does not exist', async () => {
  await expect(chosen({}, '2020-01-01T00:00:00Z')).rejects.toMatchObject({
    code: 'nothing-to-compare',
    exit: 'unknown',
  })
  await expect(chosen({}, 'survey_20200101_000000000_prod')).rejects.toMatchObject({ code: 'no-such-survey' })
})
