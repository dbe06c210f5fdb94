// Every row of the diagnosis table, on clusters of all three kinds, and that not seeing is never health.
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { kdr, spellCommands } from '../../../src/model/advice.ts'
import { unknown, unknownBecause } from '../../../src/model/known.ts'
import type { Diagnosis, Survey, Verdict } from '../../../src/model/survey.ts'
import { buildDiagnosisView } from '../../../src/operations/diagnose/view.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import {
  asKnown,
  type ClusterKind,
  changeBroker,
  changeNode,
  changeQuorum,
  changeRows,
  changeVolume,
  changeZooKeeper,
  listUnknownVariants,
  makeHealthySurvey,
  makeLogSignals,
  makeNode,
  UNKNOWN_VALUE,
  withDeadBroker,
  withKilledBroker,
  withPausedBroker,
} from '../../helpers/survey.ts'

const KINDS: readonly ClusterKind[] = ['zookeeper', 'kraft', 'combined']
const silent = (survey: Survey, id: number): Survey => changeBroker(survey, id, { reachable: UNKNOWN_VALUE })
const zkDown = (survey: Survey, ...names: readonly string[]): Survey => {
  if (!survey.coordination.known || survey.coordination.value.kind !== 'zookeeper') throw new Error('not ZooKeeper')
  const view = survey.coordination.value
  const servers = view.servers.map((server) =>
    names.includes(server.member) ? { ...server, mode: asKnown('not-serving' as const) } : server,
  )
  return names.reduce(
    (now, name) => changeNode(now, name, { state: asKnown('stopped') }),
    changeZooKeeper(survey, { servers }),
  )
}
const lostZooKeeper = (survey: Survey): Survey =>
  changeZooKeeper(zkDown(survey, 'zk1', 'zk2'), {
    quorum: asKnown(false),
    clusterId: UNKNOWN_VALUE,
    migrating: UNKNOWN_VALUE,
    brokerIds: UNKNOWN_VALUE,
    controller: UNKNOWN_VALUE,
  })
const wiped = (survey: Survey, id: number): Survey =>
  changeVolume(withKilledBroker(survey, id), `kafka${id}`, { state: asKnown('blank'), clusterId: asKnown(null) })
const all = (change: (survey: Survey, id: number) => Survey, survey: Survey): Survey => [1, 2, 3].reduce(change, survey)

interface Case {
  readonly name: string
  readonly survey: Survey
  readonly verdict: Verdict
  readonly brokers?: readonly number[]
  readonly because?: RegExp
  readonly next?: readonly string[]
  readonly compound?: readonly Verdict[]
  readonly expectedClusterId?: string
}

const CASES: readonly Case[] = [
  ...KINDS.flatMap((kind): readonly Case[] => [
    { name: `${kind}: healthy`, survey: makeHealthySurvey(kind), verdict: 'healthy', brokers: [], next: [] },
    {
      name: `${kind}: one broker dead, unregistered`,
      survey: withDeadBroker(makeHealthySurvey(kind), 2),
      verdict: 'single-broker',
      brokers: [2],
      next: ['recover', 'single-broker', '--broker', '2', '--if-needed', '--cluster', 'lab'],
    },
    {
      name: `${kind}: one broker just killed, still registered`,
      survey: withKilledBroker(makeHealthySurvey(kind), 3),
      verdict: 'single-broker',
      brokers: [3],
    },
    {
      name: `${kind}: one broker paused`,
      survey: withPausedBroker(makeHealthySurvey(kind), 1),
      verdict: 'single-broker',
      brokers: [1],
      because: /paused/,
    },
    {
      name: `${kind}: one silent broker that runs and is registered`,
      survey: silent(makeHealthySurvey(kind), 1),
      verdict: 'unknown',
      because: /broker 1/,
    },
    {
      name: `${kind}: one dead and one silent`,
      survey: silent(withDeadBroker(makeHealthySurvey(kind), 2), 1),
      verdict: 'unknown',
      because: /broker 1/,
    },
    {
      name: `${kind}: under-replicated though all are up`,
      survey: changeRows(makeHealthySurvey(kind), (row) =>
        row.partition === 0 ? { ...row, isr: row.isr.filter((id) => id !== 3) } : row,
      ),
      verdict: 'at-risk',
      brokers: [3],
      next: [],
    },
    {
      name: `${kind}: leaderless though all are up`,
      survey: changeRows(makeHealthySurvey(kind), (row) => (row.partition === 1 ? { ...row, leader: -1 } : row)),
      verdict: 'at-risk',
      because: /no leader, although every replica runs/,
    },
    {
      name: `${kind}: partitions unreadable`,
      survey: { ...makeHealthySurvey(kind), partitions: UNKNOWN_VALUE },
      verdict: 'unknown',
      because: /partitions/,
    },
    {
      name: `${kind}: platform unreadable`,
      survey: { ...makeHealthySurvey(kind), members: UNKNOWN_VALUE },
      verdict: 'unknown',
      because: /could not list the nodes/,
    },
    {
      name: `${kind}: brokers unreadable`,
      survey: { ...makeHealthySurvey(kind), brokers: UNKNOWN_VALUE },
      verdict: 'unknown',
      because: /nothing to judge by/,
    },
    {
      name: `${kind}: platform and brokers unreadable`,
      survey: { ...makeHealthySurvey(kind), brokers: UNKNOWN_VALUE, members: UNKNOWN_VALUE },
      verdict: 'unknown',
      because: /could not list the brokers/,
    },
    {
      name: `${kind}: no broker at all`,
      survey: { ...makeHealthySurvey(kind), brokers: asKnown([]) },
      verdict: 'unknown',
      because: /nothing to judge by/,
    },
    {
      name: `${kind}: quorum unreadable`,
      survey: { ...makeHealthySurvey(kind), coordination: UNKNOWN_VALUE },
      verdict: 'unknown',
      because: /quorum|cluster.id/,
    },
    {
      name: `${kind}: every broker volume blank`,
      survey: all(wiped, makeHealthySurvey(kind)),
      verdict: 'complete-loss',
      brokers: [1, 2, 3],
    },
    {
      name: `${kind}: two volumes blank, one unreadable`,
      survey: changeVolume(all(wiped, makeHealthySurvey(kind)), 'kafka3', { state: UNKNOWN_VALUE }),
      verdict: 'unknown',
      because: /volumes/,
    },
    {
      name: `${kind}: a further broker node of unknown id`,
      survey: withMemberOfUnknownId(makeHealthySurvey(kind)),
      verdict: 'unknown',
      because: /kafka9/,
    },
  ]),
  ...(['zookeeper', 'kraft'] as const).flatMap((kind): readonly Case[] => [
    {
      name: `${kind}: two of three dead`,
      survey: withDeadBroker(withDeadBroker(makeHealthySurvey(kind), 2), 3),
      verdict: 'multi-broker',
      brokers: [2, 3],
      next: ['recover', 'multi-broker', '--if-needed', '--cluster', 'lab'],
    },
    {
      name: `${kind}: two just killed`,
      survey: withKilledBroker(withKilledBroker(makeHealthySurvey(kind), 1), 3),
      verdict: 'multi-broker',
      brokers: [1, 3],
    },
    {
      name: `${kind}: one dead, one hung`,
      survey: withPausedBroker(withDeadBroker(makeHealthySurvey(kind), 1), 2),
      verdict: 'multi-broker',
      brokers: [1, 2],
    },
    {
      name: `${kind}: two dead, the third silent`,
      survey: silent(withDeadBroker(withDeadBroker(makeHealthySurvey(kind), 2), 3), 1),
      verdict: 'multi-broker',
      brokers: [2, 3],
    },
    {
      name: `${kind}: all dead, volumes intact`,
      survey: all(withDeadBroker, makeHealthySurvey(kind)),
      verdict: 'multi-broker',
      brokers: [1, 2, 3],
    },
    {
      name: `${kind}: one of five dead`,
      survey: withDeadBroker(makeHealthySurvey(kind, 5), 4),
      verdict: 'single-broker',
      brokers: [4],
    },
    {
      name: `${kind}: three of five dead`,
      survey: withDeadBroker(withDeadBroker(withDeadBroker(makeHealthySurvey(kind, 5), 1), 2), 4),
      verdict: 'multi-broker',
      brokers: [1, 2, 4],
      because: /majority is lost/,
    },
    {
      name: `${kind}: two of five dead`,
      survey: withDeadBroker(withDeadBroker(makeHealthySurvey(kind, 5), 1), 2),
      verdict: 'multi-broker',
      because: /majority still serves/,
    },
    {
      name: `${kind}: the only broker dead`,
      survey: withDeadBroker(makeHealthySurvey(kind, 1), 1),
      verdict: 'single-broker',
      brokers: [1],
    },
  ]),
  {
    name: 'one dead broker that is the last known ISR',
    survey: changeRows(withDeadBroker(makeHealthySurvey(), 2), (row) =>
      row.partition === 1 ? { ...row, isr: [2], leader: -1 } : row,
    ),
    verdict: 'single-broker',
    because: /last known ISR/,
  },
  {
    name: 'one dead broker, partitions unreadable',
    survey: { ...withDeadBroker(makeHealthySurvey(), 2), partitions: UNKNOWN_VALUE },
    verdict: 'single-broker',
    brokers: [2],
  },
  {
    name: 'ZooKeeper quorum lost while brokers answer',
    survey: lostZooKeeper(makeHealthySurvey()),
    verdict: 'zookeeper',
    brokers: [],
    next: ['recover', 'zookeeper', '--if-needed', '--cluster', 'lab'],
  },
  {
    name: 'ZooKeeper quorum lost and two brokers dead',
    survey: withKilledBroker(withKilledBroker(lostZooKeeper(makeHealthySurvey()), 1), 2),
    verdict: 'zookeeper',
    compound: ['zookeeper', 'multi-broker'],
  },
  {
    name: 'ZooKeeper quorum lost with all its data',
    survey: ['zk1', 'zk2', 'zk3'].reduce(
      (now, name) => changeVolume(now, name, { state: asKnown('gone') }),
      lostZooKeeper(makeHealthySurvey()),
    ),
    verdict: 'zookeeper',
    because: /all its data is gone/,
    next: [],
  },
  {
    name: 'ZooKeeper serves another cluster.id than the disks carry',
    survey: changeZooKeeper({ ...makeHealthySurvey(), clusterId: UNKNOWN_VALUE }, { clusterId: asKnown('another') }),
    verdict: 'zookeeper',
    because: /another/,
    next: [],
  },
  {
    name: 'another cluster.id than the last saved state had',
    survey: makeHealthySurvey(),
    verdict: 'zookeeper',
    expectedClusterId: 'before',
    next: [],
  },
  {
    name: 'one ZooKeeper down, quorum intact',
    survey: zkDown(makeHealthySurvey(), 'zk2'),
    verdict: 'at-risk',
    because: /zk2/,
    next: ['recover', 'zookeeper', '--if-needed', '--cluster', 'lab'],
  },
  {
    name: 'one ZooKeeper and one broker down',
    survey: withDeadBroker(zkDown(makeHealthySurvey(), 'zk2'), 1),
    verdict: 'single-broker',
    compound: ['at-risk', 'single-broker'],
    // What the broker depends on comes first.
    next: ['recover', 'zookeeper', '--if-needed', '--cluster', 'lab'],
  },
  {
    name: 'every volume blank, no broker id known',
    survey: { ...all(wiped, makeHealthySurvey()), brokers: asKnown([]) },
    verdict: 'complete-loss',
    next: [],
  },
  {
    name: 'every volume blank',
    survey: all(wiped, makeHealthySurvey()),
    verdict: 'complete-loss',
    next: [],
  },
  {
    name: 'Connect runs',
    survey: withConnect(makeHealthySurvey(), { state: 'RUNNING', tasks: ['RUNNING', 'RUNNING'] }),
    verdict: 'healthy',
  },
  {
    name: 'a paused connector',
    survey: withConnect(makeHealthySurvey(), { state: 'PAUSED', tasks: ['PAUSED'] }),
    verdict: 'healthy',
  },
  {
    name: 'a connector runs, one of its tasks has failed',
    survey: withConnect(makeHealthySurvey(), { state: 'RUNNING', tasks: ['RUNNING', 'FAILED'] }),
    verdict: 'connect',
    because: /orders-sink task 1 is FAILED/,
    next: [],
  },
  {
    name: 'a connector has failed',
    survey: withConnect(makeHealthySurvey(), { state: 'FAILED', tasks: [] }),
    verdict: 'connect',
    because: /orders-sink is FAILED/,
  },
  {
    name: 'Connect does not run',
    survey: withConnect(makeHealthySurvey(), null, 'stopped'),
    verdict: 'connect',
    because: /connect1 does not run/,
  },
  {
    name: 'Connect runs but cannot be read',
    survey: withConnect(makeHealthySurvey(), null),
    verdict: 'unknown',
    because: /connectors of connect1/,
  },
  {
    name: 'Connect is excluded from the diagnosis',
    survey: { ...withConnect(makeHealthySurvey(), null), connect: asKnown(null) },
    verdict: 'healthy',
  },
  {
    name: 'an application that ended with an error',
    survey: withService(makeHealthySurvey(), {
      state: asKnown('stopped'),
      lastExit: asKnown({ code: 1, signal: null, oomKilled: false }),
    }),
    verdict: 'applications',
    because: /shop/,
    next: [],
  },
  {
    name: 'an application that exited with 0',
    survey: withService(makeHealthySurvey(), {
      state: asKnown('stopped'),
      lastExit: asKnown({ code: 0, signal: null, oomKilled: false }),
    }),
    verdict: 'healthy',
  },
  {
    name: 'an application of unknown state',
    survey: withService(makeHealthySurvey(), { state: UNKNOWN_VALUE }),
    verdict: 'unknown',
    because: /shop/,
  },
  {
    name: 'five layers that fail at once',
    survey: withService(
      withConnect(withRegistry(withDeadBroker(zkDown(makeHealthySurvey(), 'zk2'), 1), 'stopped'), {
        state: 'RUNNING',
        tasks: ['FAILED'],
      }),
      {
        state: asKnown('pending'),
        waiting: asKnown({ reason: 'CrashLoopBackOff', message: 'again' }),
      },
    ),
    verdict: 'single-broker',
    compound: ['at-risk', 'single-broker', 'schema-registry', 'connect', 'applications'],
  },
  {
    name: 'one controller does not run',
    survey: changeNode(makeHealthySurvey('kraft'), 'ctl3', { state: asKnown('stopped') }),
    verdict: 'at-risk',
    because: /ctl3/,
  },
  {
    name: 'one voter no longer fetches',
    survey: lagging(makeHealthySurvey('kraft')),
    verdict: 'at-risk',
    because: /voter 102/,
  },
  {
    name: 'controller quorum lost',
    survey: changeQuorum(makeHealthySurvey('kraft'), {
      quorum: asKnown(false),
      voters: UNKNOWN_VALUE,
      leaderId: UNKNOWN_VALUE,
    }),
    verdict: 'zookeeper',
  },
  {
    name: 'controller quorum unknown',
    survey: changeQuorum(makeHealthySurvey('kraft'), { quorum: UNKNOWN_VALUE }),
    verdict: 'unknown',
    because: /controller quorum/,
  },
  {
    name: 'all KRaft brokers dead, controllers run',
    survey: {
      ...changeQuorum(all(withKilledBroker, makeHealthySurvey('kraft')), {
        quorum: UNKNOWN_VALUE,
        voters: UNKNOWN_VALUE,
        leaderId: UNKNOWN_VALUE,
      }),
      clusterId: UNKNOWN_VALUE,
      partitions: UNKNOWN_VALUE,
    },
    verdict: 'multi-broker',
    brokers: [1, 2, 3],
  },
  {
    name: 'two of three combined nodes dead',
    survey: changeQuorum(withKilledBroker(withKilledBroker(makeHealthySurvey('combined'), 1), 2), {
      quorum: asKnown(false),
    }),
    verdict: 'zookeeper',
    compound: ['zookeeper', 'multi-broker'],
  },
  {
    name: 'a migration to KRaft under way',
    survey: changeZooKeeper(makeHealthySurvey(), { migrating: asKnown(true) }),
    verdict: 'unknown',
    because: /migration/,
  },
  {
    name: 'migration state unknown',
    survey: changeZooKeeper(makeHealthySurvey(), { migrating: UNKNOWN_VALUE }),
    verdict: 'unknown',
    because: /migration/,
  },
  {
    name: 'a ZooKeeper of unknown mode',
    survey: changeZooKeeper(makeHealthySurvey(), { servers: unseenServer() }),
    verdict: 'unknown',
    because: /zk1/,
  },
  {
    name: 'a schema registry that does not run',
    survey: withRegistry(makeHealthySurvey(), 'stopped'),
    verdict: 'schema-registry',
  },
  {
    name: 'a schema registry of unknown state',
    survey: withRegistry(makeHealthySurvey(), 'running'),
    verdict: 'unknown',
    because: /19081/,
  },
  {
    name: 'a broker in log recovery',
    survey: recovering(withDeadBroker(makeHealthySurvey(), 2)),
    verdict: 'single-broker',
    brokers: [2],
    because: /loading its logs/,
  },
  {
    name: 'a broker that runs, unregistered and silent',
    survey: recovering(withDeadBroker(makeHealthySurvey(), 2), 'none'),
    verdict: 'single-broker',
    brokers: [2],
    because: /silent|refuses/,
  },
]

function withMemberOfUnknownId(survey: Survey): Survey {
  return {
    ...survey,
    members: survey.members.known
      ? asKnown([
          ...survey.members.value,
          makeNode('kafka9', ['broker'], 9, { id: UNKNOWN_VALUE, state: asKnown('stopped') }),
        ])
      : UNKNOWN_VALUE,
  }
}
function withRegistry(survey: Survey, state: 'running' | 'stopped'): Survey {
  const url = 'http://127.0.0.1:19081'
  const instance = {
    url,
    member: 'sr1',
    reads: state === 'stopped' ? asKnown(false) : UNKNOWN_VALUE,
    mode: UNKNOWN_VALUE,
    held: UNKNOWN_VALUE,
  }
  const leader = asKnown(state === 'stopped' ? null : { url, answers: UNKNOWN_VALUE })
  return {
    ...survey,
    members: survey.members.known
      ? asKnown([...survey.members.value, makeNode('sr1', ['schema-registry'], 81, { state: asKnown(state) })])
      : UNKNOWN_VALUE,
    registry: asKnown({
      topic: '_schemas',
      group: 'schema-registry',
      instances: [instance],
      identities: asKnown([]),
      leader,
      stored: UNKNOWN_VALUE,
    }),
  }
}
function withConnect(
  survey: Survey,
  says: { state: string; tasks: readonly string[] } | null,
  state: 'running' | 'stopped' = 'running',
): Survey {
  const tasks = (says?.tasks ?? []).map((word, id) => ({ id, state: word }))
  const connectors = says === null ? UNKNOWN_VALUE : asKnown([{ name: 'orders-sink', state: says.state, tasks }])
  return {
    ...survey,
    members: survey.members.known
      ? asKnown([...survey.members.value, makeNode('connect1', ['connect'], 91, { state: asKnown(state) })])
      : UNKNOWN_VALUE,
    connect: asKnown(state === 'running' ? [{ member: 'connect1', connectors }] : []),
  }
}
function withService(survey: Survey, change: Partial<ReturnType<typeof makeNode>>): Survey {
  return {
    ...survey,
    members: survey.members.known
      ? asKnown([...survey.members.value, makeNode('shop', ['service'], 95, change)])
      : UNKNOWN_VALUE,
  }
}
function lagging(survey: Survey): Survey {
  return changeQuorum(survey, {
    voters: asKnown(
      [101, 102, 103].map((id) => ({
        id,
        logEndOffset: 1n,
        lastFetchAgo: id === 102 ? 60_000 : 10,
        lastCaughtUpAgo: 10,
      })),
    ),
  })
}
function unseenServer() {
  const { coordination } = makeHealthySurvey()
  if (!coordination.known || coordination.value.kind !== 'zookeeper') throw new Error('not ZooKeeper')
  return coordination.value.servers.map((server) =>
    server.member === 'zk1' ? { ...server, mode: UNKNOWN_VALUE } : server,
  )
}
function recovering(survey: Survey, log: 'log-recovery' | 'none' = 'log-recovery'): Survey {
  return changeNode(survey, 'kafka2', {
    state: asKnown('running'),
    startedAt: asKnown(survey.takenAt - 600_000),
    signals: log === 'none' ? makeLogSignals() : makeLogSignals(log),
  })
}

describe('diagnoseCluster', () => {
  it.each(CASES)(
    'diagnoses the case $name as $verdict',
    ({ survey, verdict, brokers, because, next, compound, expectedClusterId }) => {
      const diagnosis: Diagnosis = diagnoseCluster(survey, { expectedClusterId: expectedClusterId ?? null })
      expect(diagnosis.verdict, spellCommands(diagnosis.because)).toBe(verdict)
      if (brokers !== undefined) expect(diagnosis.brokers).toEqual(brokers)
      if (because !== undefined) expect(diagnosis.because).toMatch(because)
      if (next !== undefined) expect(diagnosis.next).toEqual(next)
      if (compound !== undefined) expect(diagnosis.compound).toEqual(compound)
      if (verdict !== 'unknown')
        expect(diagnosis.evidence.some((item) => 'for' in item && item.for === verdict)).toBe(true)
      if (verdict === 'healthy') expect(diagnosis.doNot).toEqual([])
    },
  )

  it('advises moving the old ZooKeeper data aside before a rebuild if every broker disk is empty', () => {
    expect(diagnoseCluster(all(wiped, makeHealthySurvey())).instead).toMatch(
      /stop zk1, zk2, zk3, move their data aside/,
    )
  })

  it('gives advice for each of several simultaneous incidents, in the order of their dependencies', () => {
    const { incidents, doNot } = diagnoseCluster(
      withConnect(withDeadBroker(zkDown(makeHealthySurvey(), 'zk2'), 1), { state: 'FAILED', tasks: [] }),
    )
    expect(incidents.map(({ layer, verdict }) => [layer, verdict])).toEqual([
      ['quorum', 'at-risk'],
      ['brokers', 'single-broker'],
      ['connect', 'connect'],
    ])
    expect(incidents[1]).toMatchObject({
      brokers: [1],
      next: ['recover', 'single-broker', '--broker', '1', '--if-needed', '--cluster', 'lab'],
      instead: null,
    })
    expect(incidents[2]).toMatchObject({
      next: [],
      instead: expect.stringContaining('restart?includeTasks=true&onlyFailed=true'),
    })
    expect(doNot.join()).toMatch(/other broker[\s\S]*Connect/)
  })

  it('lists evidence against each scenario that it rules out, not only evidence for the scenario that fits', () => {
    const { evidence } = diagnoseCluster(withDeadBroker(makeHealthySurvey(), 2))
    const against = evidence.flatMap((item) => ('against' in item ? [item.against] : []))
    for (const candidate of ['complete-loss', 'zookeeper', 'multi-broker', 'schema-registry', 'connect'])
      expect(against).toContain(candidate)
  })

  it('gives a command or other advice for every problem that it finds', () => {
    for (const { survey, verdict, expectedClusterId } of CASES) {
      const { next, instead } = diagnoseCluster(survey, { expectedClusterId: expectedClusterId ?? null })
      if (verdict !== 'healthy' && verdict !== 'unknown') expect(next.length > 0 || instead !== null).toBe(true)
    }
  })

  it('advises rebuilding the quorum, not a complete-loss recovery, if every controller has lost its disk', () => {
    const lost = ['ctl1', 'ctl2', 'ctl3'].reduce(
      (now, name) => changeVolume(now, name, { state: asKnown('blank') }),
      changeQuorum(makeHealthySurvey('kraft'), {
        quorum: asKnown(false),
        voters: UNKNOWN_VALUE,
        leaderId: UNKNOWN_VALUE,
      }),
    )
    const { because, next, instead } = diagnoseCluster(lost)
    expect(because).toContain('the best copy of __cluster_metadata-0')
    expect(next.slice(0, 2)).toEqual(['recover', 'zookeeper'])
    expect(instead).toBeNull()
  })

  it('gives the source of every piece of evidence', () => {
    for (const item of diagnoseCluster(withDeadBroker(makeHealthySurvey(), 2)).evidence)
      expect(item.source, spellCommands(item.what)).not.toBe('')
  })
})

describe('a diagnosis with missing values', () => {
  it.each(CASES.filter((one) => one.verdict !== 'healthy'))(
    'never calls the case "$name" healthy when any one value is unknown',
    ({ survey, expectedClusterId }) => {
      for (const dim of listUnknownVariants(survey))
        expect(
          diagnoseCluster(dim.survey, { expectedClusterId: expectedClusterId ?? null }).verdict,
          dim.path,
        ).not.toBe('healthy')
    },
  )

  it('never calls three brokers healthy if one has failed, whichever values are missing', async () => {
    const change = fc.constantFrom('up', 'killed', 'dead', 'paused', 'silent', 'wiped')
    await fc.assert(
      fc.property(
        fc.constantFrom(...KINDS),
        fc.tuple(change, change, change),
        fc.array(fc.nat(), { maxLength: 6 }),
        (kind, changes, picks) => {
          const apply = {
            up: (survey: Survey) => survey,
            killed: withKilledBroker,
            dead: withDeadBroker,
            paused: withPausedBroker,
            silent,
            wiped,
          }
          let survey = changes.reduce((now, word, at) => apply[word](now, at + 1), makeHealthySurvey(kind))
          for (const pick of picks) {
            const choices = listUnknownVariants(survey)
            survey = choices[pick % choices.length]?.survey ?? survey
          }
          const { verdict } = diagnoseCluster(survey)
          if (changes.some((word) => word !== 'up')) expect(verdict).not.toBe('healthy')
        },
      ),
      { numRuns: 300 },
    )
  })
})

it('mentions the complete-loss recovery for a namespace without nodes, but leaves the verdict unknown', () => {
  const healthy = makeHealthySurvey('kraft')
  const target = { ...healthy.target, platform: 'kubernetes' as const }
  const gone = { ...healthy, target, members: asKnown([]), brokers: asKnown([]) }
  expect(spellCommands(diagnoseCluster(gone), { cluster: { name: 'staging' } })).toMatchObject({
    verdict: 'unknown',
    next: [],
    instead: expect.stringMatching(/If the cluster is lost: kdr recover complete-loss --cluster \S+$/),
  })
  expect(diagnoseCluster({ ...gone, members: UNKNOWN_VALUE }).instead).not.toContain('complete-loss')
})

it('advises a longer --timeout if the time ran out before the brokers were listed', () => {
  const brokers = unknownBecause('timeout', 'no answer within 1.3 s', 'test')
  expect(diagnoseCluster({ ...makeHealthySurvey('kraft'), brokers }).instead).toBe(kdr('diagnose', '--timeout', '30s'))
})

it("adds the flags that select the cluster to the advised command even if the cluster's state has no cluster name", () => {
  const healthy = makeHealthySurvey('kraft')
  const survey = withDeadBroker({ ...healthy, target: { ...healthy.target, cluster: '' } }, 1)
  const cluster = {
    cluster: 'lab/kafka',
    hasPlatform: true,
    selection: { cluster: { name: 'lab/kafka', flags: ['--namespace', 'kafka'] } },
  }
  const { command } = buildDiagnosisView(cluster, survey, diagnoseCluster(survey), null)
  expect(command).toBe('kdr recover single-broker --broker 1 --if-needed --namespace kafka')
})

it('the diagnosis advises a longer timeout, and no check of the brokers, if the platform has not listed its nodes in time', () => {
  const members = unknownBecause('timeout', 'no answer within 2 s', 'platform')
  const brokers = { ...unknown('kdr knows no address of a broker', 'Metadata'), hint: 'check the address' }
  const diagnosis = diagnoseCluster({ ...makeHealthySurvey('kraft'), members, brokers })
  expect(diagnosis.instead).toBe(kdr('diagnose', '--timeout', '30s'))
})
