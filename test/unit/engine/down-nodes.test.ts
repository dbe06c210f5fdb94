// What the status of a pod shows about a failure: since when the node is down, and whether it has worked before.
import type { V1Pod } from '@kubernetes/client-node'
import { expect, it } from 'vitest'
import {
  getPodHistory,
  getPodLastExit,
  getPodStartTime,
  getPodState,
  getPodStopTime,
} from '../../../src/adapters/kubernetes/read/pods.ts'
import { listDownNodes } from '../../../src/engine/down-nodes.ts'
import { known } from '../../../src/model/known.ts'
import type { ClusterNode } from '../../../src/model/node.ts'
import type { SurveyedBroker } from '../../../src/model/survey.ts'
import { formatInstant } from '../../../src/units.ts'

const NOW = Date.UTC(2026, 0, 15, 3)
const ago = (seconds: number) => new Date(NOW - seconds * 1000)
const toText = (seconds: number | undefined) =>
  seconds === undefined ? undefined : formatInstant(NOW - seconds * 1000)

/** All times are in seconds before now. */
interface PodPast {
  readonly last: readonly [startedAt: number, endedAt: number]
  readonly runsSince?: number
  readonly unreadySince?: number
  readonly restarts?: number
  readonly exitCode?: number
  readonly serves?: boolean
}

const toNode = (name: string, { last, runsSince, unreadySince, restarts = 5, exitCode = 1 }: PodPast) => {
  const terminated = { exitCode, startedAt: ago(last[0]), finishedAt: ago(last[1]) }
  const state =
    runsSince === undefined ? { waiting: { reason: 'CrashLoopBackOff' } } : { running: { startedAt: ago(runsSince) } }
  const ready = { type: 'Ready', status: unreadySince ? 'False' : 'True', lastTransitionTime: ago(unreadySince ?? 1) }
  const pod = {
    metadata: { name, creationTimestamp: ago(90_000) },
    spec: { nodeName: 'worker', containers: [{ name: 'kafka' }] },
    status: { conditions: [ready], containerStatuses: [{ name: 'kafka', state, lastState: { terminated } }] },
  } as unknown as V1Pod
  return {
    ...{ name, roles: ['broker'], id: known(1, ''), signals: known([], ''), restarts: known(restarts, '') },
    ...{ state: getPodState(pod, null), startedAt: getPodStartTime(pod), lastExit: getPodLastExit(pod) },
    ...getPodStopTime(pod),
    ...getPodHistory(pod),
  } as unknown as ClusterNode
}

const listDown = (...pods: readonly PodPast[]) => {
  const brokers = pods.map(({ serves = false }, at) => ({
    member: known(`kafka-${at}`, ''),
    registered: known(serves, ''),
    reachable: known(serves, ''),
  })) as SurveyedBroker[]
  const nodes = pods.map((pod, at) => toNode(`kafka-${at}`, pod))
  return listDownNodes({ members: known(nodes, ''), brokers: known(brokers, ''), takenAt: NOW }).down ?? []
}

it.each<[string, PodPast, failingSince: number | undefined, workedFrom: number | undefined]>([
  ['a crash loop that was never ready', { last: [40, 31], unreadySince: 801 }, 800, undefined],
  ['a crash loop that is ready at each start', { last: [40, 31], unreadySince: 30 }, 30, undefined],
  ['a crash loop that serves at this moment', { last: [90, 81], runsSince: 8, serves: true }, 80, undefined],
  ['a crash loop with a slow start', { last: [500, 301], runsSince: 150, unreadySince: 901 }, 900, undefined],
  ['the first restart after a long run', { last: [7000, 201], runsSince: 200, unreadySince: 201 }, 200, 7000],
  [
    'a hang some minutes after a crash loop',
    { last: [400, 390], runsSince: 300, unreadySince: 20 },
    undefined,
    undefined,
  ],
  ['a hang after hours', { last: [9000, 8990], runsSince: 8000, unreadySince: 20 }, undefined, 8000],
  ['the first kill of a new pod', { last: [50, 5], restarts: 0, exitCode: 137 }, undefined, 50],
  ['the first crash of a new pod', { last: [50, 5], restarts: 0 }, undefined, undefined],
])('reads %s', (_, pod, failingSince, workedFrom) => {
  const [node] = listDown(pod)
  expect([node?.member, node?.failingSince, node?.workedFrom]).toEqual([
    'kafka-0',
    toText(failingSince),
    toText(workedFrom),
  ])
})

it('does not count a node as down that has outlived its crash loop', () => {
  expect(listDown({ last: [200, 190], runsSince: 100, serves: true })).toEqual([])
})

it('does not date the failure of one node by the last exit of another that has just healed', () => {
  const down = listDown({ last: [40, 31] }, { last: [300, 290], runsSince: 20, serves: true })
  expect(down.map(({ failingSince }) => failingSince)).toEqual([toText(30), undefined])
})
