// The advice of an `unknown` diagnosis: `kdr doctor` only after a failed read, and otherwise what settles the doubt.
import { describe, expect, it } from 'vitest'
import { kafkaResponseError } from '../../../src/adapters/kafka/protocol/error-codes.ts'
import { checkQuorumVisible, checkTopicsVisible } from '../../../src/cli/commands/doctor/cluster.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { type UnknownValue, UnreadPartError, unknown, unknownAfter, unknownBecause } from '../../../src/model/known.ts'
import type { Survey } from '../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { valueOr } from '../../helpers/facts.ts'
import {
  asKnown,
  type ClusterKind,
  changeQuorum,
  changeVolume,
  makeHealthySurvey,
  makeTable,
} from '../../helpers/survey.ts'

const diagnose = (now: Survey) => {
  const { verdict, because, instead, doNot } = diagnoseCluster(now)
  return { verdict, because: spellCommands(because), advice: spellCommands(instead ?? ''), doNot }
}

const withLostTopics = (kind: ClusterKind): Survey =>
  [1, 2, 3].reduce((now, id) => changeVolume(now, `kafka${id}`, { partitionFolders: ['orders-0'] }), {
    ...makeHealthySurvey(kind),
    partitions: makeTable([], []),
  } as Survey)

describe('a cluster without topics whose brokers have partition folders', () => {
  it('gets the three ways out of lost ZooKeeper data, and a warning against new topics', () => {
    const { verdict, advice, doNot } = diagnose(withLostTopics('zookeeper'))
    expect(verdict).toBe('unknown')
    expect(advice).toMatch(/old ZooKeeper disks.*recover zookeeper --snapshot COPY.*restore a backup/)
    expect(advice).not.toContain('doctor')
    expect(doNot[0]).toContain('do not create the topics again')
  })

  it('is told to keep the folders and restore a backup with KRaft', () => {
    const { verdict, advice } = diagnose(withLostTopics('kraft'))
    expect(verdict).toBe('unknown')
    expect(advice).toMatch(/keep the partition folders.*kdr backup restore latest all/)
  })
})

it('advises a second look after an election, and kdr doctor after a failed read', () => {
  const voters = [101, 102, 103].map((id) => ({ id, logEndOffset: 1n, lastFetchAgo: null, lastCaughtUpAgo: null }))
  const healthy = makeHealthySurvey('kraft')
  expect(diagnose(changeQuorum(healthy, { voters: asKnown(voters) })).advice).toContain('run kdr diagnose again')
  expect(diagnose(changeQuorum(healthy, { voters: unknown('reset', 'test') })).advice).toContain('kdr doctor')
})

describe('with only the addresses of brokers', () => {
  const FROZEN = unknownBecause('not-offered', 'Metadata may be out of date', 'test')
  const NO_ZOOKEEPER = unknownBecause('not-offered', 'no ZooKeeper server is configured', 'test')

  const withoutPlatform = (now: Survey): Survey => {
    const state = unknownBecause('not-configured', 'the platform is not configured', 'configuration')
    const brokers = valueOr(now.members, []).filter(({ roles }) => roles.includes('broker'))
    return { ...now, partitions: FROZEN, members: asKnown(brokers.map((node) => ({ ...node, state, volumes: [] }))) }
  }
  const ofZooKeeper = withoutPlatform({ ...makeHealthySurvey('zookeeper'), coordination: NO_ZOOKEEPER })

  it('the diagnosis of a ZooKeeper cluster begins with the key and the flags that kdr lacks', () => {
    const { verdict, because, advice } = diagnose(ofZooKeeper)
    expect(verdict).toBe('unknown')
    expect(because).toMatch(/^kdr lacks zookeeper\.servers, --namespace or --project/)
    expect(advice).toMatch(/^add --namespace or --project.*zookeeper\.servers/)
  })

  it('the diagnosis of a KRaft cluster whose quorum is unread begins with the flags that name the platform', () => {
    const now = withoutPlatform(changeQuorum(makeHealthySurvey('kraft'), { quorum: unknown('no leader', 'test') }))
    const { because, advice } = diagnose(now)
    expect(because).toMatch(/^kdr lacks --namespace, --project or the key platform.*the quorum: no leader/)
    expect(advice).toMatch(/^say where the nodes run/)
  })

  it('the diagnosis blames the permissions, and not the platform, if Kafka denies kdr the quorum', () => {
    const quorum = unknownAfter(kafkaResponseError('DescribeQuorum', 31), 'test')
    const { because } = diagnose(withoutPlatform(changeQuorum(makeHealthySurvey('kraft'), { quorum })))
    expect(because).toMatch(/^kdr lacks the permissions/)
  })

  it('the diagnosis asks for ACLs if Kafka denies a part of a read, but not if a text only quotes a denial', () => {
    const denied = unknownAfter(kafkaResponseError(null, 29), 'test') as UnknownValue
    const adviseAfter = (error: Error) =>
      diagnose({ ...makeHealthySurvey('kraft'), transactions: unknownAfter(error, 'test') }).advice
    expect(adviseAfter(new UnreadPartError('pay-0', denied))).toContain('missing ACLs')
    expect(adviseAfter(new Error('LOGIN_AUTHORIZATION_FAILED-0: no answer'))).not.toContain('missing ACLs')
  })

  it('kdr doctor names the key, and asks for another login only if Kafka hides topics', () => {
    const hidden = { ...ofZooKeeper, partitions: unknownBecause('hidden-topics', 'topics may be hidden', 'test') }
    expect(checkQuorumVisible(ofZooKeeper).fix).toContain('--namespace or --project')
    expect(checkTopicsVisible(ofZooKeeper).fix).not.toContain('DESCRIBE')
    expect(checkTopicsVisible(hidden).fix).toContain('DESCRIBE')
  })
})
