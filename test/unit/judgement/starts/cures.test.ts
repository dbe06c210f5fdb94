// The checks before a start, and the cures, for nodes of every role.
import { describe, expect, it } from 'vitest'
import { classifyFailure } from '../../../../src/judgement/brokers/classify-failure.ts'
import { rebuiltEnsembleGuard, zooKeeperDiskGuard } from '../../../../src/judgement/guards/zookeeper-disk.ts'
import { findLeaderlessQuorum, findMisaddressedNode } from '../../../../src/judgement/quorum/leaderless.ts'
import { findStartObstacle } from '../../../../src/judgement/starts/obstacles.ts'
import { spellCommands } from '../../../../src/model/advice.ts'
import { classifyKafkaDirs } from '../../../../src/model/disks.ts'
import { known, mapKnown, unknownBecause } from '../../../../src/model/known.ts'
import type { ClusterNode, NodeSettings, PlatformKind } from '../../../../src/model/node.ts'
import { findNodeByName, type Survey } from '../../../../src/model/survey.ts'
import {
  asKnown,
  changeNode,
  changeQuorum,
  changeVolume,
  makeHealthySurvey,
  SURVEY_TIME,
  UNKNOWN_VALUE,
  withDeadBroker,
} from '../../../helpers/survey.ts'

const STOPPED = { state: asKnown('stopped' as const) }

const findObstacle = (survey: Survey, name: string) =>
  spellCommands(findStartObstacle(survey, findNodeByName(survey, name) as ClusterNode))

const changeNodes = (survey: Survey, names: readonly string[], change: Partial<ClusterNode>): Survey =>
  names.reduce((after, name) => changeNode(after, name, change), survey)

it.each([
  ['zookeeper', 'kafka1'],
  ['zookeeper', 'zk1'],
  ['kraft', 'ctl1'],
] as const)('with %s, a full disk, a read-only disk and a used port keep %s from starting', (kind, name) => {
  const down = changeNode(makeHealthySurvey(kind), name, STOPPED)
  const waiting = asKnown({ reason: 'PortInUse' as const, message: 'its port is in use' })
  expect(findObstacle(down, name)).toBeNull()
  expect(findObstacle(changeVolume(down, name, { usableBytes: UNKNOWN_VALUE }), name)).toBeNull()
  expect(findObstacle(changeVolume(down, name, { usableBytes: asKnown(0) }), name)?.kind).toBe('disk-full')
  expect(findObstacle(changeVolume(down, name, { readOnly: true }), name)?.kind).toBe('volume')
  expect(findObstacle(changeNode(down, name, { waiting }), name)?.because).toBe('its port is in use')
})

const withoutNodes = (survey: Survey, ...names: readonly string[]): Survey => ({
  ...survey,
  members: mapKnown(survey.members, (all) => all.filter(({ name }) => !names.includes(name))),
  coordination: mapKnown(survey.coordination, (view) =>
    view.kind === 'kraft' ? view : { ...view, servers: view.servers.filter(({ member }) => !names.includes(member)) },
  ),
})

describe('an empty ZooKeeper disk without myid', () => {
  const SERVERS = 'server.11=a:2888:3888 server.12=b:2888:3888 server.13=c:2888:3888'
  const build = (platform: PlatformKind, servers = SERVERS): Survey => {
    const survey = changeVolume(makeHealthySurvey(), 'zk2', { state: asKnown('blank') })
    const node = { ...STOPPED, id: UNKNOWN_VALUE, configured: asKnown({ servers }) }
    return { ...changeNode(survey, 'zk2', node), target: { ...survey.target, platform } }
  }

  it('gets the command that writes the only free id', () => {
    expect(findObstacle(build('hosts'), 'zk2')?.cure).toContain('echo 12 > /var/lib/kafka/zk2/myid')
  })

  it('gets no guessed id if two are free', () => {
    expect(findObstacle(changeNode(build('process'), 'zk3', { id: UNKNOWN_VALUE }), 'zk2')?.cure).toContain('echo N >')
  })

  it('is no obstacle in a container, whose image writes the file, nor for a standalone server', () => {
    expect(findObstacle(build('docker'), 'zk2')).toBeNull()
    expect(findObstacle(withoutNodes(build('process', ''), 'zk1', 'zk3'), 'zk2')).toBeNull()
  })
})

describe('a ZooKeeper server without a list of the others', () => {
  const LIST = { servers: 'a:2888:3888;b:2888:3888;c:2888:3888' }
  const build = (platform: PlatformKind, own: NodeSettings | null, ofPeers: NodeSettings = own ?? {}): Survey => {
    const survey = changeNodes(makeHealthySurvey(), ['zk1', 'zk3'], { configured: asKnown(ofPeers) })
    const node = { ...STOPPED, configured: own === null ? UNKNOWN_VALUE : asKnown(own) }
    return { ...changeNode(survey, 'zk2', node), target: { ...survey.target, platform } }
  }

  it.each([
    ['every file has lost the list', build('process', {})],
    ['its file names only itself', build('hosts', { servers: 'server.2=b:2888:3888;2181' }, LIST)],
    ['only the other containers have the variable', build('docker', {}, LIST)],
  ])('may not start if %s', (_, survey) => {
    expect(findObstacle(survey, 'zk2')).toMatchObject({
      because: expect.stringContaining('would run standalone'),
      cure: expect.stringContaining('server.N'),
    })
    expect(zooKeeperDiskGuard().check(survey, { member: 'zk2' })).toMatchObject([{ force: null }])
  })

  it('is not started by a rebuild, unless the deployment replaces its settings', () => {
    expect(rebuiltEnsembleGuard().check(build('process', {}), null)).toMatchObject([{ protects: ['zk2'] }])
    expect(rebuiltEnsembleGuard().check(build('process', LIST), null)).toEqual([])
    expect(rebuiltEnsembleGuard().check(build('docker', {}, LIST), null)).toEqual([])
  })

  it('may start if kdr has read the generated lists of the running containers', () => {
    const survey = changeNode(build('docker', {}), 'zk1', { configured: known(LIST, 'its process') })
    expect(findObstacle(survey, 'zk2')).toBeNull()
  })

  it.each([
    ['the list is dynamic', build('hosts', { dynamicConfigFile: '/etc/zoo.cfg.dynamic' }, LIST)],
    ['its settings are unreadable', build('process', null, LIST)],
    ['the image of every container generates the list', build('docker', {})],
    ['the chart generates the list', build('kubernetes', {})],
    ['the variable is a placeholder', build('kubernetes', { servers: '$(SERVERS)' }, LIST)],
    ['the variable is a count', build('docker', { servers: '3' }, LIST)],
    ['a script completes the list', build('docker', { servers: 'server.2=b:2888:3888 $OTHERS' }, LIST)],
    ['it is the only server', withoutNodes(build('process', {}), 'zk1', 'zk3')],
  ])('may start if %s', (_, survey) => {
    expect(findObstacle(survey, 'zk2')).toBeNull()
  })
})

describe('a broker that has not reached a working ZooKeeper', () => {
  const classify = (zookeeperConnect: string, ofOthers: string) => {
    const signals = asKnown([{ kind: 'fatal' as const, line: 'ZooKeeperClientTimeoutException: Timed out' }])
    const survey = changeNodes(makeHealthySurvey(), ['kafka1', 'kafka3'], { zookeeperConnect: ofOthers })
    return classifyFailure(changeNode(withDeadBroker(survey, 2), 'kafka2', { signals, zookeeperConnect }), 2)
  }

  it('gets its outdated setting beside the real addresses, and may still start', () => {
    expect(classify('old:2181', 'zk:2181')).toMatchObject({
      restart: 'yes',
      confirm: true,
      instead: expect.stringContaining('zookeeper.connect=old:2181, but ZooKeeper has a quorum at zk:2181'),
    })
  })

  it.each(['zk:2181', '127.0.0.1:19011/kafka'])('starts without a further question if it has %s', (setting) => {
    expect(classify(setting, 'zk:2181')).not.toHaveProperty('confirm')
  })
})

describe('a broker whose start has failed at its disk', () => {
  const classify = (root: string) => {
    const signals = asKnown([{ kind: 'fatal' as const, line: 'Exiting Kafka due to fatal exception', root }])
    return classifyFailure(changeNode(withDeadBroker(makeHealthySurvey('kraft'), 2), 'kafka2', { signals }), 2)
  }

  it.each([
    ['java.nio.file.FileSystemException: /var/lib/kafka/kafka2/.lock: Read-only file system', /^check the disk/],
    ['java.io.IOException: Input/output error', /^check the disk/],
    ['java.nio.file.NoSuchFileException: /etc/kafka/keystore.jks', /^undo the last change/],
  ])('gets its advice from the root exception %s', (root, advice) => {
    expect(classify(root).instead).toMatch(advice)
  })

  it.each(['kafka2', 'ctl1'])('is not started, like any node, if the data of %s is in a subfolder', (name) => {
    const state = unknownBecause('data-in-subfolder', 'its subfolder "data" has one', 'test')
    const down = changeNode(withDeadBroker(makeHealthySurvey('kraft'), 2), name, STOPPED)
    const survey = changeVolume(down, name, { state })
    expect(findObstacle(survey, name)).toMatchObject({ because: expect.stringContaining('subfolder "data"') })
    expect(classifyFailure(survey, 2).restart).toBe(name === 'kafka2' ? 'no' : 'yes')
  })

  it('is told what its folder holds instead of meta.properties', () => {
    const [{ state } = {}] = classifyKafkaDirs(
      { roles: ['broker'], metadataDir: null },
      [{ path: '/data', names: ['lost+found', 'kafka'], own: true }],
      'test',
    )
    const survey = changeVolume(withDeadBroker(makeHealthySurvey('kraft'), 2), 'kafka2', { state: state! })
    expect(classifyFailure(survey, 2).because).toContain('it has "kafka", but no meta.properties')
  })
})

describe('controllers with different voters', () => {
  const setVoters = (voters: string) => ({ configured: asKnown({ 'controller.quorum.voters': voters }) })
  const right = changeNodes(makeHealthySurvey('kraft'), ['ctl1', 'ctl2'], setVoters('101@a:1,102@b:1,103@c:1'))
  const survey = changeNode(right, 'ctl3', setVoters('101@old:1,102@b:1,103@c:1'))
  const SETTINGS = /ctl1, ctl2 have controller.quorum.voters=101@a:1.*ctl3 has controller.quorum.voters=101@old:1/

  it('are named with their settings if they elect no leader, unless one is still starting', () => {
    const leaderless = changeQuorum(survey, { quorum: asKnown(false), leaderless: { nodes: ['ctl1', 'ctl2'] } })
    expect(findLeaderlessQuorum(leaderless)?.cure).toMatch(SETTINGS)
    expect(findLeaderlessQuorum(changeNode(leaderless, 'ctl3', { startedAt: asKnown(SURVEY_TIME) }))).toBeNull()
    expect(findLeaderlessQuorum(changeNode(leaderless, 'ctl3', STOPPED))).toBeNull()
    expect(findLeaderlessQuorum(changeQuorum(survey, { quorum: UNKNOWN_VALUE }))).toBeNull()
  })

  it('are named if the odd one does not join the quorum', () => {
    const toVoter = (id: number) => ({
      id,
      logEndOffset: 1n,
      lastFetchAgo: id === 103 ? 60_000 : 0,
      lastCaughtUpAgo: 0,
    })
    const view = { leaderId: asKnown(101), voters: asKnown([101, 102, 103].map(toVoter)) }
    expect(findMisaddressedNode(changeQuorum(survey, view))?.because).toMatch(/^ctl3 runs/)
    expect(findMisaddressedNode(survey)).toBeNull()
    const reordered = changeNode(right, 'ctl3', setVoters('103@c:1,102@b:1,101@a:1'))
    expect(findMisaddressedNode(changeQuorum(reordered, view))).toBeNull()
  })
})
