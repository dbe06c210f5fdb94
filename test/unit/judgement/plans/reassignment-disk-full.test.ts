// What a full disk is, and which replicas may leave one that is nearly full.
import { describe, expect, it } from 'vitest'
import { getDiskSpaceStatus } from '../../../../src/judgement/brokers/classify-failure.ts'
import { planMovesOffFullDisk } from '../../../../src/judgement/plans/reassignment.ts'
import { type Known, known, mapKnown, unknown } from '../../../../src/model/known.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../../src/scenarios/shared/diagnose.ts'
import { projectBrokerDown, projectNode } from '../../../../src/survey/projection.ts'
import { withFacts } from '../../../helpers/facts.ts'
import {
  asKnown,
  makeHealthySurvey,
  makeReassignments,
  makeRow,
  makeTable,
  makeTopic,
} from '../../../helpers/survey.ts'

const GB = 1e9
const path = (id: number) => `/var/lib/kafka/kafka${id}`

/** `free` of 100 GB. */
const withFree = (now: Survey, id: number, free: Known<number>): Survey => {
  const member = now.members.known ? now.members.value.find(({ name }) => name === `kafka${id}`) : undefined
  return projectNode(now, `kafka${id}`, {
    volumes: (member?.volumes ?? []).map((volume) => ({ ...volume, usableBytes: free })),
  })
}

const RACKS = ['a', 'b', 'c', 'c', 'a']
const topics = [makeTopic('large'), makeTopic('small'), makeTopic('alone', { minIsr: asKnown(1) })]
/** Broker 3 of five has 5 GB left; `large` and `small` are in sync on two others. */
const tight = (): Survey => {
  const now = withFree(makeHealthySurvey('kraft', 5), 3, known(5 * GB, 'test'))
  const brokers = now.brokers.known
    ? asKnown(now.brokers.value.map((broker, at) => ({ ...broker, rack: RACKS[at] ?? null })))
    : now.brokers
  return {
    ...now,
    brokers,
    partitions: makeTable(topics, [
      makeRow('large', 0, [1, 2, 3]),
      makeRow('small', 0, [1, 2, 3]),
      makeRow('alone', 0, [3]),
    ]),
  }
}
const SIZES = [
  { path: path(3), topic: 'small', partition: 0, bytes: GB },
  { path: path(3), topic: 'alone', partition: 0, bytes: 50 * GB },
  { path: path(3), topic: 'large', partition: 0, bytes: 18 * GB },
]
const moved = (now: Survey, sizes = SIZES) =>
  planMovesOffFullDisk(withFacts(now, 'brokers', 'partitions', 'reassigning'), 3, sizes, 0.8).map(
    ({ topic: name, after }) => `${name} ${after.join()}`,
  )

describe('the plan that moves replicas off a nearly full disk', () => {
  it('takes the largest replicas that are in sync elsewhere, and no more than necessary', () => {
    expect(moved(tight())).toEqual(['large 1,2,4'])
  })

  it('never moves the last copy, or takes a partition below min.insync.replicas', () => {
    const short = {
      ...tight(),
      partitions: makeTable(topics, [makeRow('large', 0, [1, 2, 3], { isr: [1, 3] }), makeRow('alone', 0, [3])]),
    }
    expect(moved(short)).toEqual([])
  })

  it('moves replicas only to brokers with enough free space', () => {
    expect(moved(withFree(tight(), 4, known(30 * GB, 'test')))).toEqual(['large 1,2,5'])
    expect(moved(withFree(withFree(tight(), 4, known(21 * GB, 'test')), 5, known(20 * GB, 'test')))).toEqual([
      'small 1,2,4',
    ])
  })

  it('moves nothing if kdr cannot read the free space on the disk', () => {
    const now = withFree(tight(), 3, unknown('no', 'test'))
    const brokers = mapKnown(now.brokers, (all) => all.map((each) => ({ ...each, logDirs: unknown('no', 'test') })))
    expect(moved({ ...now, brokers })).toEqual([])
  })

  it('skips a partition that is already being reassigned', () => {
    expect(moved({ ...tight(), reassigning: makeReassignments('large-0') })).toEqual(['small 1,2,4'])
  })
})

describe('a broker that died of a full disk', () => {
  const LINE = { kind: 'disk-full' as const, line: 'java.io.IOException: No space left on device' }
  const dead = (free: Known<number>): Survey =>
    withFree(
      projectNode(projectBrokerDown(makeHealthySurvey(), 2), 'kafka2', {
        state: asKnown('stopped'),
        uid: asKnown(null),
        startedAt: asKnown(null),
        signals: asKnown([LINE]),
      }),
      2,
      free,
    )
  const next = (now: Survey) => diagnoseCluster(now).next.slice(0, 2).join(' ')

  it.each([
    [
      'is advised to use the disk-full recovery if the disk is still full',
      known(0, 'test'),
      'none',
      'recover disk-full',
    ],
    [
      'is advised to use the disk-full recovery if the free space is unknown',
      unknown<number>('its pod crashes', 'test'),
      'unseen',
      'recover disk-full',
    ],
    [
      'is advised to use the single-broker recovery if there is free space again',
      known(60 * GB, 'test'),
      'enough',
      'recover single-broker',
    ],
  ] as const)('%s', (_, free, room, command) => {
    expect(getDiskSpaceStatus(dead(free), 2).freeSpace).toBe(room)
    expect(next(dead(free))).toBe(command)
    expect(diagnoseCluster(dead(free)).verdict).toBe('single-broker')
  })
})
