// A data folder that looks lost may be a wrong path, so kdr names its setting before it advises for a loss.
import { describe, expect, it } from 'vitest'
import { collectFolderVariables } from '../../../../src/adapters/nodes/environment.ts'
import { classifyFailure } from '../../../../src/judgement/brokers/classify-failure.ts'
import { classifyCompleteLoss } from '../../../../src/judgement/loss/complete-loss.ts'
import { getClusterMismatchAdvice } from '../../../../src/judgement/quorum/identity.ts'
import { spellCommands } from '../../../../src/model/advice.ts'
import { unknownIfUnmounted } from '../../../../src/model/disks.ts'
import type { NodeVolume } from '../../../../src/model/node.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../../src/scenarios/shared/diagnose.ts'
import {
  asKnown,
  changeNode,
  changeQuorum,
  changeZooKeeper,
  makeHealthySurvey,
  makeNode,
  makeVolume,
  withDeadBroker,
} from '../../../helpers/survey.ts'

const diagnose = (survey: Survey) => spellCommands(diagnoseCluster(survey))

const GONE = { state: asKnown('gone' as const), clusterId: asKnown(null) }

const withLogDir = (survey: Survey, id: number, change: Partial<NodeVolume>) =>
  changeNode(withDeadBroker(survey, id), `kafka${id}`, {
    volumes: [makeVolume('data', { path: '/dta', ...change })],
    folderSettings: [{ key: 'log.dirs', path: '/dta' }],
  })

describe('the settings of data folders', () => {
  it.each([
    [
      'broker',
      { KAFKA_CFG_LOG_DIRS: '/a, /b/', KAFKA_METADATA_LOG_DIR: '/m' },
      'log.dirs=/a log.dirs=/b metadata.log.dir=/m',
    ],
    ['controller', { KAFKA_LOG_DIR: '/a' }, 'log.dir=/a'],
    ['zookeeper', { ZOO_DATA_DIR: '/a', ZOO_DATA_LOG_DIR: '/b' }, 'dataDir=/a dataLogDir=/b'],
    ['service', { KAFKA_LOG_DIRS: '/a' }, ''],
  ] as const)('are read for a %s', (role, env, expected) => {
    const { folderSettings = [] } = collectFolderVariables(new Map(Object.entries(env)), [role])
    expect(folderSettings.map(({ key, path }) => `${key}=${path}`).join(' ')).toBe(expected)
  })
})

describe('a folder of a broker', () => {
  it.each([
    ['gone', GONE],
    ['missing', { state: unknownIfUnmounted('/dta', 'missing', 'test') }],
  ])('that is %s is named with its setting, once', (_, change) => {
    const survey = withLogDir(makeHealthySurvey(), 2, change)
    const { because, instead } = spellCommands(classifyFailure(survey, 2))
    expect(`${because} ${instead}`).toMatch(/\/dta.*first check the path in log\.dirs/)
    const diagnosis = diagnose(survey)
    expect(`${diagnosis.because} ${diagnosis.instead}`.match(/first check.{0,20}log\.dirs/g)).toHaveLength(1)
  })

  it('is named in the verdict of a complete loss', () => {
    const survey = [1, 2, 3].reduce((each, id) => withLogDir(each, id, GONE), makeHealthySurvey())
    const { verdict, because } = diagnose(survey)
    expect(verdict).toBe('complete-loss')
    expect(because).toContain('first check log.dirs (/dta) of kafka1, kafka2, kafka3')
  })

  it.each([
    ['has its data', {}],
    [
      'was on a deleted volume claim',
      { ...GONE, backing: { claim: 'c', phase: 'Missing', volume: null, reclaim: null, node: null } },
    ],
  ])('is not suspected if it %s', (_, change) => {
    expect(JSON.stringify(diagnose(withLogDir(makeHealthySurvey(), 2, change)))).not.toContain('log.dirs')
  })
})

describe('a folder of the quorum', () => {
  it('comes before a complete loss if ZooKeeper has another cluster', () => {
    const foreign = changeZooKeeper(makeHealthySurvey(), { clusterId: asKnown('other') })
    const down = [1, 2, 3].reduce(withDeadBroker, foreign)
    const survey = changeNode(down, 'zk1', { folderSettings: [{ key: 'dataDir', path: '/dta' }] })
    for (const advice of [diagnose(survey).instead, spellCommands(getClusterMismatchAdvice(survey))])
      expect(advice).toMatch(/^first check dataDir \(\/dta\) of zk1: .*complete loss/)
  })

  describe('that is gone beside the records of the only node', () => {
    const node = makeNode('kafka1', ['broker', 'controller'], 1, {
      state: asKnown('stopped'),
      volumes: [
        makeVolume('data', { path: '/data' }),
        makeVolume('data2', { path: '/meta', ...GONE, metadata: false }),
      ],
      folderSettings: [
        { key: 'log.dirs', path: '/data' },
        { key: 'metadata.log.dir', path: '/meta' },
      ],
    })
    const lost = changeQuorum(withDeadBroker(makeHealthySurvey('combined', 1), 1), { quorum: asKnown(false) })
    const survey = { ...lost, members: asKnown([node]), volumes: asKnown([]) }

    it('is named, and the data of the node is not called intact', () => {
      const { because } = diagnose(survey)
      expect(because).toMatch(/^the controller quorum is lost; first check metadata\.log\.dir \(\/meta\)/)
      expect(because).not.toContain('intact')
    })

    it('does not make a refused rebuild refer back to the recovery of the quorum', () => {
      const { state, instead } = spellCommands(classifyCompleteLoss(survey, { gone: [], goneNodes: [] }))
      expect(state).toBe('kept')
      expect(instead).toMatch(/^first check metadata\.log\.dir \(\/meta\) of kafka1: .*set the old broker disks aside/)
      expect(instead).not.toContain('recover quorum')
    })
  })
})
