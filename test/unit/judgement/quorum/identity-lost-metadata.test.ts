// What disks, logs and observers say about a quorum that has a leader.
import { expect, it } from 'vitest'
import { brokerStartGuards } from '../../../../src/judgement/guards/start-stop.ts'
import { classifyKafkaDirs } from '../../../../src/model/disks.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../../src/scenarios/shared/diagnose.ts'
import {
  asKnown,
  type ClusterKind,
  changeNode,
  changeQuorum,
  changeVolume,
  makeHealthySurvey,
  makeTable,
  withDeadBroker,
} from '../../../helpers/survey.ts'

const empty = (kind: ClusterKind): Survey => ({ ...makeHealthySurvey(kind), partitions: makeTable([], []) })
const withFolder = (now: Survey, folder: string): Survey => changeVolume(now, 'kafka1', { partitionFolders: [folder] })
const isRefused = (now: Survey): boolean =>
  brokerStartGuards().some(
    (guard) => guard.check(now, { broker: 1 })[0]?.because.includes('lost the metadata') === true,
  )

it('finds partition folders among the entries of a log directory, and ignores internal and deleted ones', () => {
  const folderIn = (...names: readonly string[]) =>
    classifyKafkaDirs(
      { roles: ['broker', 'controller'], metadataDir: null },
      [{ path: '/d', own: true, names: ['meta.properties', ...names] }],
      'test',
    )[0]?.partitionFolders?.join()
  expect(
    folderIn('.lock', '__cluster_metadata-0', '__kdr_canary_1-0', 'old-1.0f5c-delete', 'cleaner-offset-checkpoint'),
  ).toBeUndefined()
  expect(folderIn('.lock', 'orders-12')).toBe('orders-12')
  expect(folderIn('orders-1.0f5c-stray')).toBe('orders-1.0f5c-stray')
  expect(folderIn('a-b-0', 'a-b-1', 'a-b-2.0f5c-stray', 'c-0')).toBe('a-b-2.0f5c-stray,a-b-0,c-0')
})

it('diagnoses a new cluster without topics as healthy, and says that lost topics cannot be ruled out', () => {
  expect(diagnoseCluster(empty('combined'))).toMatchObject({
    verdict: 'healthy',
    because: expect.stringContaining('no partitions yet'),
    notSeen: [expect.stringContaining('whether topics were lost')],
  })
})

it('treats stray partitions on combined nodes without topics as proof that the metadata is lost', () => {
  const now = withFolder(empty('combined'), 'orders-0.0f5c-stray')
  expect(diagnoseCluster(now)).toMatchObject({
    verdict: 'zookeeper',
    next: expect.arrayContaining(['recover', 'zookeeper']),
  })
  expect(isRefused(now)).toBe(true)
})

it('the diagnosis is unknown, but brokers may still start, if the metadata has no topic and a running broker has a folder of a topic that may just have been deleted', () => {
  const now = withFolder(empty('zookeeper'), 'orders-0')
  expect(diagnoseCluster(now)).toMatchObject({
    verdict: 'unknown',
    because: expect.stringContaining('the disk of kafka1 has orders-0'),
  })
  expect(isRefused(now)).toBe(false)
})

it('lets a broker start whose last topic was deleted while it was down', () => {
  const now = withDeadBroker(withFolder(empty('kraft'), 'orders-0'), 1)
  expect(diagnoseCluster(now).verdict).toBe('single-broker')
  expect(isRefused(now)).toBe(false)
})

it('treats a fatal truncation error in a broker log as proof of lost metadata if the disks cannot be listed', () => {
  const line =
    'org.apache.kafka.common.KafkaException: The leader requested truncation to offset 0, which is below the current high watermark LogOffsetMetadata(offset=813)'
  const down = (now: Survey) =>
    changeNode([1, 2, 3].reduce(withDeadBroker, now), 'kafka2', { signals: asKnown([{ kind: 'fatal', line }]) })
  expect(isRefused(down(empty('kraft')))).toBe(true)
  expect(isRefused(down(makeHealthySurvey('kraft')))).toBe(false)
})

it('the diagnosis is unknown if the KRaft leader lists no broker as an observer, or only brokers that last fetched long ago', () => {
  const stale = [1, 2, 3].map((id) => ({ id, logEndOffset: 9n, lastFetchAgo: 60_000, lastCaughtUpAgo: 60_000 }))
  for (const observers of [[], stale])
    expect(diagnoseCluster(changeQuorum(makeHealthySurvey('kraft'), { observers })).verdict).toBe('unknown')
  expect(diagnoseCluster(makeHealthySurvey('combined')).verdict).toBe('healthy')
})
