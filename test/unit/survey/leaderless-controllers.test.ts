// The lines are those of Kafka 4.3.
import { expect, it } from 'vitest'
import { staysLeaderless } from '../../../src/survey/leaderless-controllers.ts'
import { seconds } from '../../../src/units.ts'
import { SURVEY_TIME } from '../../helpers/survey.ts'

const ELECTION = 'INFO [RaftManager id=101] Completed transition to ProspectiveState(epoch=3, leaderId=OptionalInt[103]'
const FOLLOWER = 'INFO [RaftManager id=101] Completed transition to FollowerState(fetchTimeoutMs=2000, epoch=3'
const NO_LEADER_YET =
  "INFO [MetadataLoader id=101] initializeNewPublishers: the loader is still catching up because we still don't know the high water mark yet."

it.each([
  ['elections that fail again and again', ELECTION, [25, 21, 17, 13, 9, 5, 1], true],
  ['no leader since the start', NO_LEADER_YET, [24, 16, 8, 0], true],
  ['an election that is under way', ELECTION, [5, 1], false],
  ['an election long after another one', ELECTION, [60, 56, 52, 1], false],
  ['elections that have ended', ELECTION, [60, 52, 44, 36, 28, 20], false],
  ['a follower', FOLLOWER, [24, 16, 8, 0], false],
])('judges the log of a controller with %s', (_, text, secondsAgo, expected) => {
  const lines = secondsAgo.map((ago) => `[${new Date(SURVEY_TIME - seconds(ago)).toISOString()}] ${text}`)
  expect(staysLeaderless(lines, SURVEY_TIME)).toBe(expected)
})
