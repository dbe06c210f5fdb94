import { expect, it } from 'vitest'
import { isSameRebuild, measureCluster } from '../../../../src/backup/history/cluster-extents.ts'
import { describeNewIds } from '../../../../src/backup/protect/pause.ts'

const measure = (id: string | null, end: bigint) =>
  measureCluster(
    'cluster',
    ['orders', 'people'].map((topic) => ({ topic, topicId: id && `${topic}-${id}`, end })),
  )

it.each([
  ['get their first ids in an upgrade', null, 120n, false],
  ['get their first ids, and have shrunk', null, 3n, true],
  ['get other ids', 'old', 120n, true],
])('tells whether a cluster is lost if its topics %s', (_, id, end, isLost) => {
  const [before, now] = [measure(id, 100n), measure('new', end)]
  expect([describeNewIds(before, now, true) !== null, !isSameRebuild(before, now)]).toEqual([id !== null, isLost])
})
