// Which failures a restart heals, which it does not, and what to do instead.
import { describe, expect, it } from 'vitest'
import { classifyFailure } from '../../../../src/judgement/brokers/classify-failure.ts'
import type { BrokerFailure, BrokerFailureKind } from '../../../../src/judgement/brokers/failure-rules.ts'
import { unknownIfUnmounted } from '../../../../src/model/disks.ts'
import { known } from '../../../../src/model/known.ts'
import type { LogSignal } from '../../../../src/model/node.ts'
import { asWaitingCode } from '../../../../src/model/node.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import {
  asKnown,
  changeBroker,
  changeNode,
  changeVolume,
  changeZooKeeper,
  makeHealthySurvey,
  makeLogSignals,
  SURVEY_TIME,
  UNKNOWN_VALUE,
  withDeadBroker,
  withKilledBroker,
  withPausedBroker,
} from '../../../helpers/survey.ts'

const down = withDeadBroker(makeHealthySurvey(), 2)
const said = (survey: Survey, ...kinds: readonly LogSignal['kind'][]): Survey =>
  changeNode(survey, 'kafka2', { signals: makeLogSignals(...kinds) })
const exit = (survey: Survey, code: number | null, signal: string | null = null, oomKilled = false): Survey =>
  changeNode(survey, 'kafka2', { lastExit: asKnown({ code, signal, oomKilled }) })
const waits = (reason: string, message = ''): Survey =>
  changeNode(down, 'kafka2', {
    state: asKnown('pending'),
    waiting: asKnown({ reason: asWaitingCode(reason), message }),
    machine: asKnown('node-b'),
  })
const runs = (survey: Survey, age = 3_600_000): Survey =>
  changeNode(survey, 'kafka2', { state: asKnown('running'), startedAt: asKnown(SURVEY_TIME - age) })
const fatal = (line: string): Survey =>
  changeNode(down, 'kafka2', { signals: known([{ kind: 'fatal', line }], 'log of kafka2') })

const crashing = changeNode(down, 'kafka2', {
  waiting: asKnown({ reason: 'CrashLoopBackOff', message: 'back-off 40s' }),
})
const lost = (phase: string): Survey =>
  changeVolume(said(down), 'kafka2', {
    state: asKnown('gone'),
    backing: { claim: 'data-kafka-2', phase, volume: 'pv-2', reclaim: 'Retain', node: null },
  })

const waitsFor = (reason: string, message: string, isRefused = false) =>
  changeNode(down, 'kafka2', { waiting: asKnown({ reason: asWaitingCode(reason), message, isRefused }) })
const going = changeVolume(
  changeNode(runs(said(changeBroker(down, 2, { reachable: UNKNOWN_VALUE }))), 'kafka2', { restartPolicy: 'always' }),
  'kafka2',
  {
    backing: { claim: 'data-kafka-2', phase: 'Terminating', volume: 'pv-2', reclaim: 'Delete', node: null },
  },
)

const CASES: readonly (readonly [string, Survey, BrokerFailureKind, BrokerFailure['restart'], RegExp?])[] = [
  ['killed, registration still there', withKilledBroker(makeHealthySurvey(), 2), 'killed', 'yes'],
  ['exit 137', exit(said(down), 137), 'killed', 'yes'],
  [
    'gone without an error, exit code unknown',
    changeNode(said(down), 'kafka2', { lastExit: UNKNOWN_VALUE }),
    'killed',
    'yes',
  ],
  [
    'container removed, so that there is no log',
    changeNode(said(down), 'kafka2', {
      lastExit: UNKNOWN_VALUE,
      waiting: asKnown({ reason: 'NoContainer', message: '' }),
    }),
    'exited',
    'yes',
  ],
  ['stopped on request', exit(said(down, 'started', 'controlled-shutdown'), 0), 'exited', 'yes'],
  ['exited with a code', exit(said(down), 3), 'exited', 'yes'],
  [
    'exit code and log both unknown',
    changeNode(down, 'kafka2', { lastExit: UNKNOWN_VALUE, signals: UNKNOWN_VALUE }),
    'unknown',
    'no',
    /log/,
  ],
  ['killed for memory by the kernel', exit(said(down), 137, 'SIGKILL', true), 'oom', 'yes', /memory/],
  [
    'started again after it was killed for memory',
    exit(runs(said(down), 1000), 137, 'SIGKILL', true),
    'oom',
    'wait',
    /memory/,
  ],
  ['out of heap', exit(said(down, 'started', 'out-of-memory'), 3), 'oom', 'yes', /memory/],
  [
    'disk without free space',
    changeVolume(said(down), 'kafka2', { usableBytes: asKnown(5e8), totalBytes: asKnown(100e9) }),
    'disk-full',
    'no',
    /space/,
  ],
  [
    'a configuration error that a client provoked, then SIGKILL',
    exit(said(down, 'bad-configuration'), null, 'SIGKILL'),
    'killed',
    'yes',
  ],
  [
    'NODEEXISTS, registration expired',
    said(down, 'node-exists', 'fatal', 'node-exists'),
    'fatal-start-up',
    'yes',
    /expired/,
  ],
  [
    'NODEEXISTS, registration still there',
    said(withKilledBroker(makeHealthySurvey(), 2), 'node-exists', 'fatal'),
    'fatal-start-up',
    'yes',
    /wait/,
  ],
  [
    'duplicate registration under KRaft, which keeps trying',
    runs(said(withDeadBroker(makeHealthySurvey('kraft'), 2), 'node-exists'), 1000),
    'fatal-start-up',
    'wait',
  ],
  [
    'no ZooKeeper at start-up, quorum is back',
    fatal('kafka.zookeeper.ZooKeeperClientTimeoutException: Timed out'),
    'fatal-start-up',
    'yes',
  ],
  [
    'no ZooKeeper at start-up, quorum unknown',
    changeZooKeeper(fatal('kafka.zookeeper.ZooKeeperClientTimeoutException: Timed out'), { quorum: UNKNOWN_VALUE }),
    'fatal-start-up',
    'no',
    /quorum/,
  ],
  ['a fatal line after it had come up', said(down, 'started', 'fatal'), 'exited', 'yes'],
  [
    'a fatal line that it survived',
    exit(said(down, 'fatal', 'inconsistent-cluster-id', 'started'), null, 'SIGKILL'),
    'killed',
    'yes',
  ],
  ['corrupt data that it repaired', exit(said(down, 'corrupt-data'), null, 'SIGKILL'), 'killed', 'yes'],
  ['log recovery under way', runs(said(down, 'log-recovery')), 'log-recovery', 'wait'],
  ['killed during log recovery', exit(said(down, 'log-recovery'), null, 'SIGKILL'), 'killed', 'yes'],
  [
    'scaled down',
    changeNode(down, 'kafka2', {
      waiting: asKnown({ reason: 'ScaledDown', message: 'StatefulSet kafka wants 2 replicas' }),
    }),
    'scaled-down',
    'yes',
  ],
  [
    'cut off its network',
    changeNode(down, 'kafka2', {
      state: asKnown('running'),
      waiting: asKnown({ reason: 'NoNetwork', message: 'is on no network' }),
    }),
    'network',
    'yes',
  ],
  [
    'on a Kubernetes node that is NotReady',
    changeNode(down, 'kafka2', {
      state: UNKNOWN_VALUE,
      uid: UNKNOWN_VALUE,
      machine: asKnown('node-b'),
      nodeTrouble: asKnown('NotReady since noon'),
    }),
    'node',
    'no',
    /bring node-b back/,
  ],
  ['a claim that is gone while its volume is not', lost('Released'), 'volume', 'no', /claimRef/],
  ['a claim that is gone with its data', lost('Lost'), 'blank-disk', 'yes'],
  [
    'crash looping with a fatal log line',
    said(crashing, 'fatal', 'bad-configuration'),
    'fatal-start-up',
    'yes',
    /configuration/,
  ],
  [
    'restarting with a fatal log line',
    said(waits('Restarting'), 'fatal', 'bad-configuration'),
    'fatal-start-up',
    'yes',
    /configuration/,
  ],
  [
    'pod creation refused by a quota',
    waitsFor('NotCreated', 'kafka wants kafka-2; FailedCreate: exceeded quota', true),
    'scheduling',
    'no',
    /quota/,
  ],
  [
    'pod not created yet',
    waitsFor('NotCreated', 'kafka wants kafka-2, but there is no such pod'),
    'scheduling',
    'wait',
  ],
  ['an init container that dies', waits('CrashLoopBackOff', 'init container format'), 'fatal-start-up', 'no', /log/],
  ['a volume claim that is terminating', going, 'volume', 'no', /Retain/],
  ['crash looping because memory ran out', exit(said(crashing), 137, 'SIGKILL', true), 'oom', 'yes', /memory/],
  ['paused', withPausedBroker(makeHealthySurvey(), 2), 'hung', 'yes'],
  [
    'runs, unregistered, does not answer',
    runs(said(changeBroker(down, 2, { reachable: UNKNOWN_VALUE }))),
    'hung',
    'yes',
  ],
  ['runs, unregistered, refuses connections', runs(said(down)), 'running-unregistered', 'yes'],
  [
    'runs, unregistered, log unreadable',
    runs(changeNode(down, 'kafka2', { signals: UNKNOWN_VALUE })),
    'running-unregistered',
    'wait',
    /recover/,
  ],
  ['just started', runs(said(down), 1000), 'running-unregistered', 'wait'],
  [
    'runs, registered, does not answer',
    changeBroker(makeHealthySurvey(), 2, { reachable: UNKNOWN_VALUE }),
    'unknown',
    'no',
    /kdr doctor/,
  ],
  ['healthy', makeHealthySurvey(), 'healthy', 'yes'],
  ['image', waits('ImagePullBackOff', 'Back-off pulling image'), 'image', 'no', /pull secret/],
  [
    'anti-affinity with a lost node',
    waits('Unschedulable', "0/3 nodes are available: 1 node(s) didn't match pod anti-affinity rules"),
    'scheduling',
    'no',
    /node/,
  ],
  ['volume not attached', waits('FailedAttachVolume', 'Multi-Attach error'), 'volume', 'no', /claim/],
  ['pending without a reason', changeNode(down, 'kafka2', { state: asKnown('pending') }), 'scheduling', 'wait'],
  ['a lost disk', changeVolume(said(down), 'kafka2', { state: asKnown('gone') }), 'blank-disk', 'yes'],
  [
    'a disk that may not be mounted',
    changeVolume(said(down), 'kafka2', { state: unknownIfUnmounted('/data', 'empty', 'test') }),
    'volume',
    'no',
    /mount/,
  ],
  ['a port that is busy now', waitsFor('PortInUse', '127.0.0.1:19002 is in use'), 'fatal-start-up', 'no', /port/],
  ['blank disk under ZooKeeper', changeVolume(said(down), 'kafka2', { state: asKnown('blank') }), 'blank-disk', 'yes'],
  [
    'blank disk under KRaft',
    changeVolume(said(withDeadBroker(makeHealthySurvey('kraft'), 2)), 'kafka2', { state: asKnown('blank') }),
    'blank-disk',
    'yes',
  ],
  ['node of the broker unknown', changeBroker(down, 2, { member: UNKNOWN_VALUE }), 'unknown', 'no'],
  ['brokers unreadable', { ...down, brokers: UNKNOWN_VALUE }, 'unknown', 'no'],
]

describe('classifyFailure', () => {
  it.each(CASES.map(([name, survey, kind, restart, instead]) => ({ name, survey, kind, restart, instead })))(
    'classifies the broker failure "$name" as $kind, with the restart decision $restart',
    ({ survey, kind, restart, instead }) => {
      const found = classifyFailure(survey, 2)
      expect(found, found.because).toMatchObject({ kind, restart })
      expect(found.because).not.toBe('')
      if (restart === 'no') expect(found.instead).not.toBeNull()
      if (instead !== undefined) expect(found.instead).toMatch(instead)
      expect(found.evidence.length).toBeGreaterThan(0)
    },
  )

  it('names the Kubernetes node of a pod that cannot be scheduled', () => {
    expect(classifyFailure(waits('Unschedulable', 'affinity'), 2).because).toContain('node-b')
  })
})

const line = (survey: Survey, kind: LogSignal['kind'], text: string): Survey =>
  changeNode(survey, 'kafka2', {
    signals: known(
      [
        { kind: 'fatal', line: 'Exiting Kafka due to fatal exception' },
        { kind, line: text },
      ],
      'log of kafka2',
    ),
  })
const room = (usable: number, total: number) => ({ usableBytes: asKnown(usable), totalBytes: asKnown(total) })
const full = line(down, 'disk-full', 'java.io.IOException: No space left on device')
const bound = line(
  down,
  'port-in-use',
  'KafkaException: Socket server failed to bind to 127.0.0.1:19002: Address already in use.',
)
const stranger = line(
  down,
  'inconsistent-cluster-id',
  'InconsistentClusterIdException: The Cluster ID A does not match stored clusterId Some(B)',
)
const otherId = line(
  down,
  'inconsistent-broker-id',
  'InconsistentBrokerIdException: Configured broker.id 2 does not match stored 9',
)
const bare = line(
  withDeadBroker(makeHealthySurvey('kraft'), 2),
  'not-formatted',
  'RuntimeException: No readable meta.properties files found.',
)
const inDocker = (survey: Survey): Survey => ({ ...survey, target: { ...survey.target, platform: 'docker' } })
const locked = line(
  down,
  'log-dir-failure',
  'KafkaException: Failed to acquire lock on file .lock in /var/lib/kafka/kafka2',
)

/** `ask`: a start is allowed, and its gate asks whether the cause was repaired. */
const REPAIRS: readonly (readonly [string, Survey, 'yes' | 'no' | 'ask'])[] = [
  ['a full disk that has free space now', changeVolume(full, 'kafka2', room(370e6, 400e6)), 'yes'],
  ['a full 16 TB disk that has 100 GB free now', changeVolume(full, 'kafka2', room(100e9, 16e12)), 'yes'],
  ['a full disk that is still full', changeVolume(full, 'kafka2', room(0, 30e6)), 'no'],
  ['a full disk with little room', changeVolume(full, 'kafka2', room(1e6, 30e6)), 'ask'],
  ['a full disk whose free space is unknown', changeVolume(full, 'kafka2', { usableBytes: UNKNOWN_VALUE }), 'ask'],
  ['an exceeded disk quota', line(down, 'disk-full', 'java.io.IOException: Disk quota exceeded'), 'ask'],
  ['a wrong cluster id that is right now', stranger, 'yes'],
  ['a cluster id that is still wrong', changeVolume(stranger, 'kafka2', { clusterId: asKnown('another') }), 'no'],
  ['a wrong cluster id and an unreadable disk', changeVolume(stranger, 'kafka2', { clusterId: UNKNOWN_VALUE }), 'ask'],
  [
    'a wrong broker id that is right now',
    changeNode(otherId, 'kafka2', { configured: asKnown({ 'broker.id': '2' }) }),
    'yes',
  ],
  [
    'a broker id that is still wrong',
    changeNode(otherId, 'kafka2', { configured: asKnown({ 'broker.id': '9' }) }),
    'no',
  ],
  ['a wrong broker id and unreadable settings', otherId, 'ask'],
  ['an unformatted disk that is formatted now', bare, 'yes'],
  [
    'an unformatted disk that a start formats',
    changeVolume(bare, 'kafka2', { state: asKnown('blank'), clusterId: asKnown(null) }),
    'yes',
  ],
  [
    'a disk that is still unformatted',
    changeVolume(inDocker(bare), 'kafka2', { state: asKnown('blank'), clusterId: asKnown(null) }),
    'no',
  ],
  ['an unformatted disk that is unreadable', changeVolume(bare, 'kafka2', { clusterId: UNKNOWN_VALUE }), 'ask'],
  ['a port that was busy, which kdr has not bound as the broker would', bound, 'ask'],
  ['a busy port that kdr could not check', inDocker(bound), 'ask'],
  [
    'a busy port that is not a Kafka listener',
    line(down, 'port-in-use', 'java.net.BindException: Address already in use'),
    'ask',
  ],
  ['a directory that only kdr is known to be able to write', locked, 'ask'],
  ['a directory that kdr could not check', inDocker(locked), 'ask'],
  [
    'an unreadable file outside the log dirs',
    line(down, 'log-dir-failure', 'AccessDeniedException: /etc/kafka/keystore.jks'),
    'ask',
  ],
  ['a wrong configuration', line(down, 'bad-configuration', 'ConfigException: Invalid value abc'), 'ask'],
  ['corrupt data', line(down, 'corrupt-data', 'CorruptRecordException: Record size is too small'), 'ask'],
  [
    'any other fatal error',
    line(down, 'fatal', 'java.lang.SecurityException: /etc/kafka/jaas.conf (No such file or directory)'),
    'ask',
  ],
]

describe('the start of a broker whose log names a fatal error', () => {
  it.each(REPAIRS.map(([name, survey, start]) => ({ name, survey, start })))(
    'is allowed (yes), refused (no) or left to the operator (ask), depending on whether the cause still exists: $name: $start',
    ({ survey, start }) => {
      const found = classifyFailure(survey, 2)
      expect(found, found.because).toMatchObject({ restart: start === 'no' ? 'no' : 'yes' })
      expect(found.confirm === true).toBe(start === 'ask')
      if (start !== 'yes') expect(found.instead).not.toBeNull()
    },
  )

  it('waits for a broker that is already starting, whatever its log says', () => {
    const coming = line(runs(down, 1000), 'disk-full', 'No space left on device')
    expect(classifyFailure(coming, 2)).toMatchObject({ restart: 'wait' })
  })
})

describe('a broker that still serves clients', () => {
  const dir = { path: '/var/lib/kafka/kafka2', error: 'KAFKA_STORAGE_ERROR', usableBytes: null, totalBytes: null }
  const failed = changeBroker(makeHealthySurvey(), 2, { logDirs: asKnown([dir]) })
  it('is restarted if its failed log directory is available again', () => {
    expect(classifyFailure(failed, 2)).toMatchObject({
      kind: 'volume',
      restart: 'yes',
      because: expect.stringContaining('needs a restart'),
    })
  })
  it.each([
    ['gone', { state: asKnown('gone' as const) }],
    ['possibly not mounted', { state: unknownIfUnmounted('/var/lib/kafka/kafka2', 'empty', 'test') }],
    ['in an unknown state', { state: UNKNOWN_VALUE }],
    ['read-only', { usableBytes: asKnown(0), readOnly: true }],
  ] as const)('is not restarted while the volume of its failed log directory is %s', (_, change) => {
    const found = classifyFailure(changeVolume(failed, 'kafka2', change), 2)
    expect(found).toMatchObject({
      kind: 'volume',
      restart: 'no',
      instead: expect.stringContaining('then run this again'),
    })
  })
  it('needs free space before a restart if its log directory failed because the disk is full', () => {
    const found = classifyFailure(changeVolume(failed, 'kafka2', room(0, 100e9)), 2)
    expect(found).toMatchObject({
      kind: 'disk-full',
      restart: 'no',
      because: expect.stringContaining('serves without its log directory'),
    })
  })
  it('is not restarted if its disk is full or gone, because it could not start again', () => {
    expect(classifyFailure(changeVolume(makeHealthySurvey(), 'kafka2', room(0, 100e9)), 2)).toMatchObject({
      kind: 'disk-full',
      restart: 'no',
    })
    expect(classifyFailure(changeVolume(makeHealthySurvey(), 'kafka2', { state: asKnown('gone') }), 2)).toMatchObject({
      kind: 'volume',
      restart: 'no',
    })
  })
})

describe('a broker with a generated id', () => {
  const zooKeeper = makeHealthySurvey('zookeeper')
  const renamed: Survey = changeNode(
    {
      ...zooKeeper,
      brokers: asKnown([
        {
          ...(zooKeeper.brokers.known ? zooKeeper.brokers.value[1] : null),
          id: 1002,
          registered: asKnown(false),
          reachable: asKnown(false),
        } as never,
      ]),
    },
    'kafka2',
    { state: asKnown('stopped'), uid: asKnown(null), configured: asKnown({}) },
  )
  it('is not restarted on an empty disk until broker.id is set, because it would get a new id', () => {
    const lostDisk = classifyFailure(changeVolume(renamed, 'kafka2', { state: asKnown('blank') }), 1002)
    expect(lostDisk).toMatchObject({ restart: 'no', instead: expect.stringContaining('broker.id=1002') })
    expect(classifyFailure(renamed, 1002)).toMatchObject({ restart: 'yes' })
  })
})
