// A voter of which its leader has heard nothing: unknown a moment after an election, at risk once there was time for a
// fetch.
import { expect, it } from 'vitest'
import { quorumStopGuards } from '../../../src/judgement/guards/start-stop.ts'
import type { Survey } from '../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { asKnown, changeQuorum, makeHealthySurvey } from '../../helpers/survey.ts'

const voting = (never: boolean): Survey =>
  changeQuorum(makeHealthySurvey('kraft'), {
    voters: asKnown(
      [101, 102, 103].map((id) => {
        const ago = id === 103 ? null : 0
        return {
          id,
          logEndOffset: 1n,
          lastFetchAgo: ago,
          lastCaughtUpAgo: ago,
          ...(id === 103 && never ? { neverFetched: true as const } : {}),
        }
      }),
    ),
  })

const mayStop = (now: Survey): boolean =>
  quorumStopGuards().every((guard) => guard.check(now, { member: 'ctl2', clusterId: null }).length === 0)

it('the diagnosis advises the quorum recovery if a controller is known never to have fetched from the quorum leader', () => {
  expect(diagnoseCluster(voting(true))).toMatchObject({
    verdict: 'at-risk',
    next: ['recover', 'zookeeper', '--if-needed', '--cluster', 'lab'],
  })
})

it('the diagnosis is unknown, not healthy, if a controller has not fetched from the leader yet after a recent election', () => {
  expect(diagnoseCluster(voting(false))).toMatchObject({
    verdict: 'unknown',
    because: expect.stringContaining('elected a moment ago'),
  })
})

it('refuses to stop another controller while one voter has not fetched from the leader', () => {
  expect(mayStop(makeHealthySurvey('kraft'))).toBe(true)
  expect([mayStop(voting(true)), mayStop(voting(false))]).toEqual([false, false])
})
