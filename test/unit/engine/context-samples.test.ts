// What a run journals about partitions and consumers: each change that its own surveys show, and no more lines than a
// report can draw.
import { describe, expect, it } from 'vitest'
import { type ClusterSampler, createSampler } from '../../../src/engine/context.ts'
import type { JournalEntry } from '../../../src/engine/events.ts'
import { PartitionMap } from '../../../src/model/partitions.ts'
import type { Survey } from '../../../src/model/survey.ts'
import { hours, seconds } from '../../../src/units.ts'
import { asKnown, changeRows, makeHealthySurvey, UNKNOWN_VALUE, withDeadBroker } from '../../helpers/survey.ts'

const START = 1_768_440_000_000

const sampling = (record?: (entry: JournalEntry) => void) => {
  const entries: JournalEntry[] = []
  let now = START
  const clock = { now: () => now } as Parameters<typeof createSampler>[0]
  const samples: ClusterSampler = createSampler(clock, START, record ?? ((entry) => void entries.push(entry)))
  const after = (length: number, survey: Survey): void => {
    now += length
    samples.take(survey)
  }
  return { entries, samples, after }
}

const counts = (entries: readonly JournalEntry[]) =>
  entries.map((entry) => (entry.type === 'cluster.sampled' ? entry.underReplicated : entry.type))

describe('the samples of cluster health in the journal of a run', () => {
  it('are written only when the numbers change', () => {
    const { entries, after } = sampling()
    for (const survey of [
      makeHealthySurvey(),
      makeHealthySurvey(),
      withDeadBroker(makeHealthySurvey(), 2),
      withDeadBroker(makeHealthySurvey(), 2),
      makeHealthySurvey(),
    ])
      after(seconds(5), survey)
    expect(entries).toEqual([
      {
        type: 'cluster.sampled',
        partitions: expect.any(Number),
        underReplicated: 0,
        leaderless: 0,
        consumerLag: null,
        outage: false,
        down: [],
      },
      {
        type: 'cluster.sampled',
        partitions: expect.any(Number),
        underReplicated: 9,
        leaderless: 0,
        consumerLag: null,
        outage: false,
      },
      {
        type: 'cluster.sampled',
        partitions: expect.any(Number),
        underReplicated: 0,
        leaderless: 0,
        consumerLag: null,
        outage: false,
      },
    ])
  })

  it('record the partition counts as null if they are unknown, instead of keeping the old numbers', () => {
    const { entries, after } = sampling()
    after(seconds(5), withDeadBroker(makeHealthySurvey(), 2))
    after(seconds(5), { ...makeHealthySurvey(), partitions: UNKNOWN_VALUE })
    expect(counts(entries)).toEqual([9, null])
  })

  it('distinguish an outage from a cluster that kdr cannot read, starting with the first sample', () => {
    const { entries, after } = sampling()
    after(0, { ...makeHealthySurvey(), partitions: UNKNOWN_VALUE })
    after(seconds(5), {
      ...[1, 2, 3].reduce((all, id) => withDeadBroker(all, id), makeHealthySurvey()),
      partitions: UNKNOWN_VALUE,
    })
    expect(entries).toMatchObject([
      { partitions: null, outage: false },
      { partitions: null, outage: true },
    ])
  })

  it('end with the latest numbers, even if these were read right after the previous sample', () => {
    const { entries, samples, after } = sampling()
    after(0, withDeadBroker(makeHealthySurvey(), 2))
    after(10, makeHealthySurvey())
    expect(counts(entries)).toEqual([9])
    samples.flush()
    samples.flush()
    expect(counts(entries)).toEqual([9, 0])
  })

  it('take at most 450 lines a day, even if the numbers change every half second', () => {
    const { entries, after } = sampling()
    const surveys = [
      makeHealthySurvey(),
      withDeadBroker(makeHealthySurvey(), 2),
      withDeadBroker(makeHealthySurvey(), 3),
    ].map((survey, at) =>
      changeRows(survey, (row) => (at > 0 && row.partition === 0 ? { ...row, isr: row.replicas } : row)),
    )
    for (let at = 0; at < hours(24) / 500; at += 1) after(500, surveys[at % 2] as Survey)
    expect(entries.length).toBeGreaterThan(300)
    expect(entries.length).toBeLessThan(450)
  })

  it('do not fail the run if the journal cannot be written', () => {
    const { after } = sampling(() => {
      throw new Error('ENOSPC')
    })
    expect(() => after(0, makeHealthySurvey())).not.toThrow()
  })
})

describe('the consumer lag in a cluster sample', () => {
  const extent = (end: bigint) => asKnown({ start: 0n, end })
  const contents = asKnown({
    brokers: 3,
    topics: new Map([
      ['app-events', { partitions: [extent(100n), extent(50n)], replicationFactor: 3, overrides: asKnown(new Map()) }],
    ]),
    complete: asKnown(true as const),
    defaults: asKnown(new Map()),
  })
  const rights = (...offsets: readonly (readonly [topic: string, partition: number, offset: bigint])[]) => {
    const group = {
      state: 'Stable',
      offsets: new PartitionMap(
        offsets.map(([topic, partition, offset]) => [
          { topic, partition },
          { offset, metadata: null },
        ]),
      ),
    }
    return asKnown({
      acls: UNKNOWN_VALUE,
      quotas: UNKNOWN_VALUE,
      users: UNKNOWN_VALUE,
      settings: UNKNOWN_VALUE,
      groups: asKnown(new Map([['billing', group]])),
    })
  }
  const lagIn = (change: Partial<Survey>) => {
    const { entries, after } = sampling()
    after(0, { ...makeHealthySurvey(), ...change })
    return entries[0]
  }

  it('counts the records after the committed offsets', () => {
    expect(
      lagIn({ contents, rights: rights(['app-events', 0, 90n], ['app-events', 1, 60n], ['other', 0, 1n]) }),
    ).toMatchObject({ consumerLag: 10 })
  })

  it.each([
    ['the consumer groups', { contents }],
    ['the topics', { rights: rights(['app-events', 0, 90n]) }],
    ['any topic that the groups consume', { contents, rights: rights(['other', 0, 1n]) }],
  ])('is unknown if the run has not read %s', (_, change) => {
    expect(lagIn(change)).toMatchObject({ consumerLag: null })
  })
})
