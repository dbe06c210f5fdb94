// Errors that no pattern knows are found by their repetition, or by their place at the end of a log.
import { describe, expect, it } from 'vitest'
import { known } from '../../../src/model/known.ts'
import type { ClusterNode } from '../../../src/model/node.ts'
import { listRepeatedErrors, parseLogSignals } from '../../../src/survey/log-signals.ts'
import {
  findFinalError,
  findFirstErrors,
  findPartitionErrors,
  findRepeatedLines,
} from '../../../src/survey/logged-errors.ts'
import { omitProvokedLines } from '../../../src/survey/provoked-lines.ts'
import type { SurveyContext } from '../../../src/survey/requests.ts'
import { minutes, parseInstant, seconds } from '../../../src/units.ts'

const TIME = '[2026-01-15 03:00:00,000]'
const FRAME = '\tat kafka.server.AbstractFetcherThread.doWork(AbstractFetcherThread.scala:112)'
const repeat = (times: number, lines: (at: number) => readonly string[]) =>
  Array.from({ length: times }, (_, at) => lines(at)).flat()

/** Reads the log `after` the first lines, of a process that was `age` old at them. */
const findRepeatedErrors = (lines: readonly string[], after = seconds(1), age = minutes(10)) => {
  const time = parseInstant('2026-01-15T03:00:00Z')
  return listRepeatedErrors(lines, { startedAt: known(time - age, 'test') } as ClusterNode, time + after)
}

const formatFetchError = (at: number) => [
  `${TIME} WARN [ReplicaFetcher replicaId=2, leaderId=1, fetcherId=0] Error in response for fetch request ` +
    `(type=FetchRequest, fetchData={${`pay-${at}=PartitionData(fetchOffset=${at}), `.repeat(200)}}) (kafka.server.Fetcher)`,
  'java.io.IOException: Connection to 1 was disconnected before the response was read',
  FRAME,
]

describe('repeated errors in a broker log', () => {
  it('are quoted with their exception, and without the request or stack frames', () => {
    expect(findRepeatedErrors(repeat(2, formatFetchError))).toEqual([
      {
        text: 'Error in response for fetch request: IOException: Connection to 1 was disconnected before the response was read',
        leader: 1,
      },
    ])
  })

  it('do not include an error that occurs once, or a routine entry', () => {
    const rolls = repeat(5, (at) => [`${TIME} INFO Rolled new log segment at offset ${at} (kafka.log.LocalLog)`])
    expect(findRepeatedErrors([...formatFetchError(0), ...rolls])).toEqual([])
  })

  it('do not include the requests that reached a controller during an election', () => {
    const lines = repeat(3, () => [
      `${TIME} ERROR [ControllerApis nodeId=1] Unexpected error handling request RequestHeader(apiKey=ALTER_PARTITION)`,
      'org.apache.kafka.common.errors.NotControllerException: The active controller appears to be node 2.',
    ])
    expect(findRepeatedErrors(lines)).toEqual([])
  })

  it('show a refused login, and not the network errors that KRaft makes of it', () => {
    const refused = 'Connection to node 2 failed authentication'
    const errors = ['Unexpected error NETWORK_EXCEPTION in VOTE response', refused]
    const lines = repeat(3, () => errors.map((text) => `${TIME} ERROR [RaftManager id=3] ${text}`))
    expect(findRepeatedErrors(lines)).toEqual([{ text: refused, leader: null }])
  })

  it.each([
    ['ERROR Error sending data synchronously', 'java.io.IOException: Broken pipe'],
    [
      'WARN Unexpected exception',
      'EndOfStreamException: Unable to read additional data from client, it probably closed',
    ],
  ])('do not include what ZooKeeper logs when a health check hangs up: %s', (entry, exception) => {
    expect(findRepeatedErrors(repeat(2, () => [`${TIME} ${entry}`, exception]))).toEqual([])
  })

  it('do not include the warnings about settings that Kafka logs at every start', () => {
    const warning = `${TIME} WARN num.partitions is defined in the broker role. (kafka.server.KafkaConfig)`
    expect(findRepeatedErrors([warning, warning])).toEqual([])
  })

  it.each([
    ["Kafka's layout", (text: string) => `${TIME} ERROR ${text} (com.example.Plugin)`],
    ['the thread at the end', (text: string) => `2026-01-15 03:00:00,000 ERROR ${text} (com.example.Plugin) [main]`],
    [
      "ZooKeeper's layout",
      (text: string) => `2026-01-15 03:00:00,000 [myid:1] - ERROR [main:o.a.z.Plugin@42] - ${text}`,
    ],
    ['the logger before the message', (text: string) => `2026-01-15 03:00:00 ERROR [main] Plugin:42 - ${text}`],
  ])('are found for an unknown message, with %s', (_, format) => {
    const lines = repeat(3, (at) => [format(`The key service refused orders-${at}`)])
    expect(findRepeatedErrors(lines)).toEqual([{ text: 'The key service refused orders-2', leader: null }])
  })

  it('include a refused registration, which Kafka logs as INFO', () => {
    const text = 'Unable to register broker 2 because the controller returned error UNSUPPORTED_VERSION'
    const lines = repeat(2, () => [`${TIME} INFO [BrokerLifecycleManager id=2] ${text} (kafka.server.Manager)`])
    expect(findRepeatedErrors(lines)).toEqual([{ text, leader: null }])
  })

  it("are listed with a replica fetcher's error before the errors of clients, and without refused writes", () => {
    const ofClients = repeat(9, (at) => [
      `${TIME} WARN Unexpected error from /10.0.0.${at}; closing connection (kafka.Selector)`,
      `${TIME} ERROR [ReplicaManager broker=2] Error processing append operation on partition pay-0 (kafka.Manager)`,
      'org.apache.kafka.common.errors.NotEnoughReplicasException: The size of the current ISR Set(2) is insufficient',
    ])
    const found = findRepeatedErrors([...ofClients, ...repeat(2, formatFetchError)])
    expect(found.map(({ text }) => text.slice(0, 16))).toEqual(['Error in respons', 'Unexpected error'])
  })
})

describe('a line that cannot be the cause', () => {
  const atSecond = (second: number, text: string) => `[2026-01-15 03:00:${`${second}`.padStart(2, '0')},000] ${text}`
  const REFUSED = 'WARN [RaftManager id=4] Connection to node 101 (/10.0.0.1:9093) could not be established.'

  it.each([
    ['goes on', [0, 1, 2], 5, 1],
    ['has stopped', [0, 1, 2], 20, 0],
    ['has stopped after each restart of a rolling one', [0, 1, 2, 40, 41, 42, 43], 58, 0],
    ['comes after each timeout', [0, 30], 55, 1],
    ['comes several times after each timeout', [0, 0, 30, 30, 30, 30], 55, 1],
    ['has missed two timeouts', [0, 30], 100, 0],
  ])('is a connection error only once that has ended: it %s', (_, times, after, count) => {
    const lines = times.map((second) => atSecond(second, REFUSED))
    expect(findRepeatedErrors(lines, seconds(after))).toHaveLength(count)
  })

  it('is no error of the node itself, even if that has stopped', () => {
    expect(
      findRepeatedErrors(
        repeat(2, () => [`${TIME} ERROR The thread has died`]),
        minutes(1),
      ),
    ).toHaveLength(1)
  })

  it('is a warning that a process logs only at its start, unless it is about another node', () => {
    const warnings = repeat(2, () => [`${TIME} WARN The plugin uses a default key`])
    expect(findRepeatedErrors(warnings, seconds(1), seconds(5))).toEqual([])
    expect(findRepeatedErrors(warnings)).toHaveLength(1)
    expect(
      findRepeatedErrors(
        repeat(2, () => [atSecond(0, REFUSED)]),
        seconds(1),
        seconds(5),
      ),
    ).toHaveLength(1)
  })

  it('is a warning about settings, also if the logger stands before it', () => {
    const warning = '2026-01-15 03:00:00 WARN  [main] KafkaConfig:70 - default.replication.factor is defined here'
    expect(findRepeatedErrors([warning, warning])).toEqual([])
  })

  const answerWith = (client: string, exception = 'ClusterAuthorizationException') =>
    repeat(2, () => [
      `${TIME} ERROR [KafkaApi-0] Unexpected error handling request RequestHeader(apiKey=DESCRIBE_ACLS, apiVersion=3, ` +
        `clientId=${client}, correlationId=4, headerVersion=2) -- DescribeAclsRequestData() (kafka.server.KafkaApis)`,
      `org.apache.kafka.common.errors.${exception}: Request needs DESCRIBE permission.`,
      FRAME,
    ])
  const findServing = (lines: readonly string[]) =>
    findRepeatedLines(lines, { readAt: 0, startedAt: null, parseTime: () => 0 })

  it("is the refusal of kdr's own request, whether the node hangs, serves or has died", () => {
    const forwarded = 'request Forwarded request: RequestHeader(apiKey=ENVELOPE, apiVersion=0, clientId=1, …) '
    const lines = [...answerWith('kdr'), ...answerWith('kdr').map((line) => line.replace('request ', forwarded))]
    expect([findRepeatedErrors(lines), findServing(lines), findPartitionErrors(lines)]).toEqual([[], [], undefined])
    expect(findFirstErrors(lines, () => false)).toEqual([])
    expect(findFinalError([atSecond(0, 'ERROR The disk has failed'), ...lines])).toContain('The disk has failed')
  })

  it("is the refusal of another client's request, which a serving broker still reports", () => {
    expect(findRepeatedErrors(answerWith('billing'))).toEqual([])
    expect(findServing(answerWith('billing'))).toHaveLength(1)
  })

  it("is a client's failed login or denied operation, which a serving broker still reports", () => {
    const lines = repeat(2, () => [
      `${TIME} INFO [SocketServer listenerType=BROKER, nodeId=1] Failed authentication with /10.0.0.7 (SSL handshake failed)`,
      `${TIME} INFO Principal = User:CN=shop,${'OU=a unit,'.repeat(9)}C=DE is Denied Operation = Write from host = 10.0.0.7 ` +
        'on resource = Topic:LITERAL:orders for request = Produce with resourceRefCount = 1 (kafka.authorizer.logger)',
    ])
    expect(findRepeatedErrors(lines)).toEqual([])
    expect(findServing(lines).map(({ text }) => text)).toEqual([
      'Failed authentication with /10.0.0.7 (SSL handshake failed)',
      expect.stringMatching(/^Principal = User:CN=shop.*Topic:LITERAL:orders$/),
    ])
  })

  it.each([
    '[GroupCoordinator 1]: Member m-1 in group billing has failed, removing it from the group',
    '[GroupCoordinator 1]: Stabilized group denied generation 3 (__consumer_offsets-1) with 2 members',
    '[LocalLog partition=access-denied-0, dir=/data] Rolled new log segment at offset 7 in 1 ms.',
    '[Admin Manager on Broker 1]: Error processing create topic request CreatableTopic(name=orders)',
    '[RaftManager id=1] Vote request VoteRequestData(voterId=1) with epoch 3 is rejected',
    '[StandardAuthorizer 1] set super.users=User:admin, default result=DENIED',
    'Failed to delete producer state snapshot /data/orders-0/7.snapshot.deleted because it does not exist.',
    'Unable to read the broker epoch in /data.',
    'Unable to read additional data from client, it probably closed the socket: address = /10.0.0.7:4000',
  ])('is a line of an ordinary day, which is not even shown: %s', (text) => {
    expect(findServing(repeat(3, () => [`${TIME} INFO ${text} (kafka.server.Logger)`]))).toEqual([])
  })

  it('is no request of kdr at which the node has failed', () => {
    expect(findRepeatedErrors(answerWith('kdr', 'KafkaStorageException'))).toHaveLength(1)
  })
})

describe('the lines that kdr provokes', () => {
  const deny = (principal: string, request: string, resource = 'Topic:LITERAL:orders') =>
    `${TIME} INFO Principal = User:${principal} is Denied operation = X from host = 10.0.0.7 on resource = ${resource} ` +
    `for request = ${request} with resourceRefCount = 1 (kafka.authorizer.logger)`
  const keep = (name: string | null, lines: readonly string[], isAccepted = true) =>
    omitProvokedLines({ settings: { getLoginName: () => name } as SurveyContext['settings'] }, lines, isAccepted)

  it.each(['ops', 'OPS', 'CN=ops,O=Example'])('are the denials of its own principal %s', (principal) => {
    const others = [deny('shop', 'DescribeConfigs'), deny('shop-ops', 'Metadata'), deny('CN=shop,OU=ops', 'Fetch')]
    expect(keep('ops', [deny(principal, 'Fetch'), deny(principal, 'OffsetFetch'), ...others])).toEqual(others)
  })

  it('are the denials of any principal that probes as kdr does, such as that of its scheduled jobs', () => {
    expect(keep('ops', [deny('jobs', 'Produce', 'Topic:LITERAL:__kdr_canary_1'), deny('jobs', 'Fetch')])).toEqual([])
  })

  it('are the denials of a principal that inspects the cluster, if only a token has the name of kdr', () => {
    const others = [deny('shop', 'Metadata'), deny('shop', 'ListOffsets')]
    expect(keep(null, [deny('7f3a', 'DescribeAcls'), deny('7f3a', 'OffsetFetch'), ...others])).toEqual(others)
  })

  it('are the warnings about its test topics', () => {
    const [own = '', other = ''] = ['__kdr_canary_1-0', 'orders-0'].map(
      (partition) => `${TIME} WARN Received UNKNOWN_TOPIC_OR_PARTITION from the leader for partition ${partition}.`,
    )
    expect(keep('ops', [own, other])).toEqual([other])
  })

  it('are not the denied writes of an application that shares its login', () => {
    const write = deny('ANONYMOUS', 'Produce')
    expect(keep('ANONYMOUS', [deny('ANONYMOUS', 'DescribeConfigs'), write])).toEqual([write])
  })

  it('may be any failed login at a server that has not accepted kdr, or at the listener of a controller', () => {
    const [ofBroker = '', ofController = ''] = ['BROKER', 'CONTROLLER'].map(
      (type) => `${TIME} INFO [SocketServer listenerType=${type}, nodeId=1] Failed authentication with /10.0.0.7`,
    )
    expect([keep('ops', [ofBroker, ofController]), keep('ops', [ofBroker], false)]).toEqual([[ofBroker], []])
  })
})

describe('the final error of a log', () => {
  const START = `${TIME} INFO starting (kafka.server.KafkaServer)`

  it.each([
    [[START, 'com.example.LicenceException: expired', FRAME], 'com.example.LicenceException: expired'],
    [['\u001b[31mERROR\u001b[0m ==> Set a node id', 'Bye'], 'ERROR ==> Set a node id'],
    [['===> Configuring', 'port is deprecated.', ''], 'port is deprecated.'],
    [['===> Configuring', START, `${TIME} INFO no error so far`], undefined],
    [
      ['WARNING: Restricted methods will be blocked in a future release unless native access is enabled', ''],
      undefined,
    ],
  ])('is extracted from the lines %j as %j', (lines, error) => expect(findFinalError(lines)).toBe(error))
})

it.each([
  [['Exception in thread "main" org.apache.kafka.common.config.ConfigException: Missing required configuration']],
  [['Exception in thread "main" java.lang.IllegalArgumentException: requirement failed: process.roles has no broker']],
  [["Unrecognized VM option 'UseOldGC'", 'Error: Could not create the Java Virtual Machine.']],
])('recognises %j as a fatal configuration error', (lines) => {
  const kinds = parseLogSignals(lines).map(({ kind }) => kind)
  expect(kinds.toSorted()).toEqual(['bad-configuration', 'fatal'])
})
