import { describe, expect, it } from 'vitest'
import { requireOneCluster } from '../../../../../src/adapters/kubernetes/read/releases.ts'
import {
  getRolesOfPod,
  listExpectedPods,
  parseRoleSelectors,
} from '../../../../../src/adapters/kubernetes/read/roster.ts'
import type { NodeVolume } from '../../../../../src/model/node.ts'
import { asKnown, UNKNOWN_VALUE } from '../../../../helpers/survey.ts'
import { makeChartSnapshot } from './chart-cluster.ts'

describe('two releases in a namespace', () => {
  const snapshot = makeChartSnapshot(['a', 'b'])
  const roster = listExpectedPods(snapshot, parseRoleSelectors({}))
  const check =
    (clusterIds: readonly string[], getId = (at: number) => at, more = {}) =>
    () =>
      requireOneCluster(
        roster,
        roster.map(({ name }, at) => {
          const id = clusterIds[Math.floor(at / 3)]
          return {
            name,
            id: asKnown(getId(at)),
            volumes: [{ clusterId: id ? asKnown(id) : UNKNOWN_VALUE } as NodeVolume],
            ...more,
          }
        }),
      )
  const SEVERAL = 'several Kafka clusters: a and b'

  it('are two clusters by their cluster ids', () => expect(check(['one', 'two'])).toThrow(SEVERAL))
  it('are two clusters if their disks cannot be read', () => expect(check([])).toThrow(SEVERAL))
  it('are two clusters if they were installed from the same values', () =>
    expect(check(['one', 'one'], (at) => at % 3)).toThrow(SEVERAL))
  it('are one cluster with one cluster id', () => expect(check(['one', 'one'])).not.toThrow())
  it('are one cluster with one quorum, whatever a disk says', () =>
    expect(check(['one', 'two'], undefined, { zookeeperConnect: 'zk:2181' })).not.toThrow())

  it.each([
    ['b', 'bbb'],
    ['a, b', 'aaabbb'],
    ['c', ''],
  ])('are chosen by the release %s', (release, initials) =>
    expect(
      listExpectedPods(snapshot, parseRoleSelectors({ release }))
        .map(({ name }) => name[0])
        .join(''),
    ).toBe(initials),
  )
})

it('takes no finished one-shot pod for a broker', () => {
  const getRoles = (phase: string) =>
    getRolesOfPod({ metadata: { labels: { app: 'kafka' } }, status: { phase } }, parseRoleSelectors({}))
  expect([getRoles('Running'), getRoles('Succeeded')]).toEqual([['broker'], []])
})
