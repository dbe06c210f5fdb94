// Finds the last survey before a loss in a few steps. The result must be the same as after reading all surveys.
import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { findLastSurveyBeforeLoss, type LostTopicIdentity } from '../../../src/backup/history/survey-history.ts'
import type { SavedSurveyFile } from '../../../src/backup/store/saved-surveys.ts'
import { iterateSavedPartitions, type SavedSurvey } from '../../../src/model/saved-survey.ts'

interface Life {
  readonly from: number
  /** The first survey without the topic. */
  readonly to: number
}

const stored = (takenAt: number): SavedSurveyFile => ({ name: String(takenAt), takenAt, cluster: 'prod', whole: true })

/** Each topic `t<n>` has one partition. Its high watermark is the time of the survey. */
const surveyAt = (takenAt: number, lives: readonly Life[]): SavedSurvey => {
  const topics = lives.flatMap(({ from, to }, at) =>
    from <= takenAt && takenAt < to ? [{ name: `t${at}`, id: `id${at}`, cleanupPolicy: 'delete', partitions: 1 }] : [],
  )
  const all = <T>(value: T): readonly T[] => topics.map(() => value)
  return {
    takenAt,
    cluster: 'prod',
    clusterId: 'c',
    complete: true,
    transactions: false,
    topics,
    columns: {
      logStart: all(0n),
      highWatermark: all(BigInt(takenAt)),
      lastStable: all(BigInt(takenAt)),
      leaderEpoch: all(0),
      lastTimestamp: all(null),
    },
    groups: [],
    missing: [],
  }
}

const COUNT = 60
const life = fc.record({ from: fc.nat(COUNT - 1), length: fc.integer({ min: 1, max: COUNT }), backup: fc.nat(COUNT) })

it('kdr finds, for every lost topic, the last saved cluster state that still has the topic, and ignores the states of other clusters', async () => {
  await fc.assert(
    fc.property(
      fc.array(life, { minLength: 1, maxLength: 4 }),
      fc.uniqueArray(fc.nat(COUNT - 1)),
      async (drawn, foreign) => {
        const lives = drawn.map(({ from, length }) => ({ from, to: Math.min(from + length, COUNT) }))
        const surveys = Array.from({ length: COUNT }, (_, at) => stored(at))
        const read = async ({ takenAt }: SavedSurveyFile) =>
          foreign.includes(takenAt) ? null : surveyAt(takenAt, lives)
        // A backup has each topic at some time between two surveys.
        const lost = drawn.map(
          ({ from, length, backup }, at): LostTopicIdentity => ({
            name: `t${at}`,
            id: `id${at}`,
            seenAt: from + (backup % Math.min(length, COUNT - from)) + 0.5,
          }),
        )
        const found = await findLastSurveyBeforeLoss({ surveys, read }, lost)
        const last = lives.map(
          ({ from, to }) =>
            surveys.findLast(({ takenAt }) => takenAt >= from && takenAt < to && !foreign.includes(takenAt))?.takenAt ??
            -1,
        )
        expect(found?.survey.takenAt ?? -1).toBe(Math.max(...last))
        if (found === null) return
        const ends = new Map(
          Array.from(iterateSavedPartitions(found.survey), ({ topic, highWatermark }) => [
            topic.id,
            Number(highWatermark),
          ]),
        )
        expect(lives.map((_, at) => ends.get(`id${at}`) ?? -1)).toEqual(last)
        expect(found.survey.complete).toBe(!last.includes(-1))
      },
    ),
    { numRuns: 300 },
  )
})

it('reads only a few of many saved cluster states to find the last one before a loss', async () => {
  const surveys = Array.from({ length: 3000 }, (_, at) => stored(at))
  let reads = 0
  const read = async ({ takenAt }: SavedSurveyFile) => {
    reads += 1
    return surveyAt(takenAt, [{ from: 2990, to: 2995 }])
  }
  expect(
    (await findLastSurveyBeforeLoss({ surveys, read }, [{ name: 't0', id: 'id0', seenAt: 2991.5 }]))?.survey.takenAt,
  ).toBe(2994)
  expect(reads).toBeLessThan(20)
})
