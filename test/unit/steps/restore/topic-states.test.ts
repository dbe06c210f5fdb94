import { expect, it } from 'vitest'
import { findNextWork, type RestoreProgress, type TopicTransition } from '../../../../src/steps/restore/topic-states.ts'

const TOPICS = ['payments', 'ledger', 'audit', 'logs']
const ORDER: RestoreProgress['order'] = {
  first: [],
  streamsGroups: [],
  tied: [['payments', 'ledger']],
  groups: [
    { group: 'billing', topics: ['payments', 'audit'] },
    { group: 'archive', topics: ['audit', 'logs'] },
  ],
}

const findNext = (transitions: readonly TopicTransition[], given: Partial<RestoreProgress> = {}) =>
  findNextWork({
    order: ORDER,
    transitions: [{ to: 'planned', topics: TOPICS }, ...transitions],
    opened: [],
    tried: [],
    unconfirmed: [],
    earlyGroups: [],
    resetGroups: [],
    misplacedGroups: [],
    ...given,
  })

const verified = (...topics: string[]): TopicTransition => ({ to: 'verified', topics })

it('keeps clients away from a topic that is loaded but not yet verified', () => {
  expect(findNext([{ to: 'loaded', topics: TOPICS }]).usable).toEqual({ topics: [], groups: [] })
})

it('a restore unblocks topics that depend on each other together, and unblocks a consumer group once all its topics are usable', () => {
  expect(findNext([verified('payments', 'audit', 'logs')]).toOpen).toEqual({
    topics: ['audit', 'logs'],
    groups: ['archive'],
  })
})

it('announces only once that clients may use a topic or consumer group', () => {
  const next = findNext([verified(...TOPICS)], { opened: [{ topics: ['audit', 'logs'], groups: ['archive'] }] })
  expect(next.toOpen).toEqual({ topics: ['payments', 'ledger'], groups: ['billing'] })
  expect(next.usable.topics).toEqual(TOPICS)
})

it('keeps a consumer group blocked until its offsets are restored', () => {
  const early = { earlyGroups: ['archive'], misplacedGroups: ['billing'] }
  expect(findNext([verified(...TOPICS)], early)).toMatchObject({ toReset: ['archive'], usable: { groups: [] } })
  expect(findNext([verified(...TOPICS)], { ...early, resetGroups: ['archive'] })).toMatchObject({
    waitingGroups: [],
    usable: { groups: ['archive'] },
  })
})

it('resets no consumer group while one of its topics must be replaced because a client wrote to it during the restore', () => {
  const next = findNext([verified('audit'), { to: 'written', topics: ['logs'] }], { earlyGroups: ['archive'] })
  expect(next).toMatchObject({ waitingGroups: ['archive'], toReset: [] })
})

it.each(['written', 'saved', 'recreated'] as const)(
  'a restore tries only once per kdr process to replace a topic that a client wrote to (state of the replacement: "%s")',
  (to) => {
    expect(findNext([{ to, topics: ['logs'] }]).toReplace).toEqual(['logs'])
    const tried = findNext([{ to, topics: ['logs'] }], { tried: ['logs'] })
    expect([tried.toReplace, [...tried.unrestored.keys()]]).toEqual([[], ['logs']])
  },
)

it('gives the reason of the latest attempt for a topic that is not restored', () => {
  const written = (why: string): TopicTransition => ({ to: 'written', topics: ['logs'], why })
  expect(findNext([written('first'), written('second')]).unrestored.get('logs')).toBe('second')
})

it('unblocks the consumer group of a Kafka Streams application only after the last topic is restored', () => {
  const order = { ...ORDER, streamsGroups: ['archive'] }
  expect(findNext([verified('audit', 'logs')], { order }).usable.groups).toEqual([])
  expect(findNext([verified('audit', 'logs')], { order, earlyGroups: ['archive'] }).toReset).toEqual([])
  expect(findNext([verified(...TOPICS)], { order }).usable.groups).toContain('archive')
})

it("neither unblocks nor replaces Connect's offsets topic until the workers are confirmed stopped, and unblocks the other topics", () => {
  const given = { order: { ...ORDER, streamsGroups: ['archive'] }, unconfirmed: ['offsets'] }
  expect(findNext([verified(...TOPICS, 'offsets')], given).usable).toEqual({
    topics: TOPICS,
    groups: ['billing', 'archive'],
  })
  expect(findNext([{ to: 'written', topics: ['offsets'] }], given).toReplace).toEqual([])
})
