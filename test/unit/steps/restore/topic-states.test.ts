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

it('opens no topic that is only loaded', () => {
  expect(findNext([{ to: 'loaded', topics: TOPICS }]).usable).toEqual({ topics: [], groups: [] })
})

it('opens tied topics together, and a group with the last of its topics', () => {
  expect(findNext([verified('payments', 'audit', 'logs')]).toOpen).toEqual({
    topics: ['audit', 'logs'],
    groups: ['archive'],
  })
})

it('announces a topic or group only once', () => {
  const next = findNext([verified(...TOPICS)], { opened: [{ topics: ['audit', 'logs'], groups: ['archive'] }] })
  expect(next.toOpen).toEqual({ topics: ['payments', 'ledger'], groups: ['billing'] })
  expect(next.usable.topics).toEqual(TOPICS)
})

it('keeps a group closed until it has its offsets', () => {
  const early = { earlyGroups: ['archive'], misplacedGroups: ['billing'] }
  expect(findNext([verified(...TOPICS)], early)).toMatchObject({ toReset: ['archive'], usable: { groups: [] } })
  expect(findNext([verified(...TOPICS)], { ...early, resetGroups: ['archive'] })).toMatchObject({
    waitingGroups: [],
    usable: { groups: ['archive'] },
  })
})

it('resets no group while one of its topics is on the side path', () => {
  const next = findNext([verified('audit'), { to: 'written', topics: ['logs'] }], { earlyGroups: ['archive'] })
  expect(next).toMatchObject({ waitingGroups: ['archive'], toReset: [] })
})

it.each(['written', 'saved', 'recreated'] as const)('tries a %s topic once in each process', (to) => {
  expect(findNext([{ to, topics: ['logs'] }]).toReplace).toEqual(['logs'])
  const tried = findNext([{ to, topics: ['logs'] }], { tried: ['logs'] })
  expect([tried.toReplace, [...tried.unrestored.keys()]]).toEqual([[], ['logs']])
})

it('gives the reason of the latest attempt for a topic that is not restored', () => {
  const written = (why: string): TopicTransition => ({ to: 'written', topics: ['logs'], why })
  expect(findNext([written('first'), written('second')]).unrestored.get('logs')).toBe('second')
})

it('opens the group of a Kafka Streams application only after the last topic', () => {
  const order = { ...ORDER, streamsGroups: ['archive'] }
  expect(findNext([verified('audit', 'logs')], { order }).usable.groups).toEqual([])
  expect(findNext([verified('audit', 'logs')], { order, earlyGroups: ['archive'] }).toReset).toEqual([])
  expect(findNext([verified(...TOPICS)], { order }).usable.groups).toContain('archive')
})

it('neither opens nor replaces the offsets topic of Connect without a confirmation, and holds up nothing for it', () => {
  const given = { order: { ...ORDER, streamsGroups: ['archive'] }, unconfirmed: ['offsets'] }
  expect(findNext([verified(...TOPICS, 'offsets')], given).usable).toEqual({
    topics: TOPICS,
    groups: ['billing', 'archive'],
  })
  expect(findNext([{ to: 'written', topics: ['offsets'] }], given).toReplace).toEqual([])
})
