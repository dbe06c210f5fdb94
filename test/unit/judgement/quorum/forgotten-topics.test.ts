// A quorum that forgot, after the brokers have restarted into it and applications have created topics again.
import { describe, expect, it } from 'vitest'
import { brokerStartGuards } from '../../../../src/judgement/guards/start-stop.ts'
import { checkClusterHealth } from '../../../../src/judgement/health.ts'
import { classifyKafkaDirs } from '../../../../src/model/disks.ts'
import { known } from '../../../../src/model/known.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../../src/scenarios/shared/diagnose.ts'
import { valueOr } from '../../../helpers/facts.ts'
import {
  type ClusterKind,
  changeVolume,
  makeHealthySurvey,
  makeRow,
  makeTable,
  makeTopic,
} from '../../../helpers/survey.ts'

const withTopics = (kind: ClusterKind, ...names: readonly string[]): Survey => ({
  ...makeHealthySurvey(kind),
  partitions: makeTable(
    names.map((name) => makeTopic(name, { id: `new ${name}` })),
    names.map((name) => makeRow(name, 0, [1, 2, 3])),
  ),
})

const withDisks = (now: Survey, ...disks: readonly (readonly string[])[]): Survey =>
  disks.reduce((survey, partitionFolders, at) => changeVolume(survey, `kafka${at + 1}`, { partitionFolders }), now)

const verdictOf = (now: Survey) => diagnoseCluster(now).verdict

describe('partition folders that the metadata does not list', () => {
  const STRAY = ['orders-0.0f5c-stray', 'orders-0']

  it('make the diagnosis unknown if every broker has marked them as stray, even if the topic exists again', () => {
    const now = withDisks(withTopics('kraft', 'orders'), STRAY, STRAY, STRAY)
    expect(diagnoseCluster(now)).toMatchObject({
      verdict: 'unknown',
      because: expect.stringContaining('such as orders-0.0f5c-stray'),
    })
    expect(checkClusterHealth(now).find(({ id }) => id === 'quorum')?.result).toBe('UNKNOWN')
    expect(brokerStartGuards().flatMap((guard) => guard.check(now, { broker: 1 })[0]?.guard ?? [])).not.toContain('G5')
  })

  it('make the diagnosis unknown in a cluster with a thousand topics too', () => {
    const topics = Array.from({ length: 1000 }, (_, at) => `topic${at}`)
    const names = ['meta.properties', ...topics.flatMap((topic) => [`${topic}-0`, `${topic}-0.0f5c-stray`])]
    const [dir] = classifyKafkaDirs(
      { roles: ['broker'], metadataDir: null },
      [{ path: '/d', own: true, names }],
      'test',
    )
    const folders = dir?.partitionFolders ?? []
    expect(verdictOf(withDisks(withTopics('kraft', ...topics), folders, folders, folders))).toBe('unknown')
  })

  it('leave the cluster healthy if brokers have merely missed a deletion or a reassignment', () => {
    const now = withTopics('kraft', 'orders')
    expect(verdictOf(withDisks(now, STRAY, STRAY, ['orders-0']))).toBe('healthy')
    expect(verdictOf(withDisks(now, ['a-0.1-stray'], ['b-0.1-stray'], ['c-0.1-stray']))).toBe('healthy')
    expect(verdictOf(withDisks(withTopics('kraft', 'orders', 'a', 'b'), STRAY, STRAY, STRAY))).toBe('healthy')
  })

  it('make the diagnosis unknown with ZooKeeper, unless the topic is only hidden from kdr', () => {
    const folders = ['orders-0', 'payments-0']
    const withTree = (unservedTopics: readonly string[]): Survey => {
      const now = withDisks(withTopics('zookeeper', 'orders'), folders, folders, folders)
      const view = valueOr(now.coordination, null)
      return view?.kind === 'zookeeper' ? { ...now, coordination: known({ ...view, unservedTopics }, 'test') } : now
    }
    expect(verdictOf(withTree([]))).toBe('unknown')
    expect(verdictOf(withTree(['payments']))).toBe('healthy')
    expect(verdictOf(withDisks(withTopics('kraft', 'orders'), folders, folders, folders))).toBe('healthy')
  })
})
