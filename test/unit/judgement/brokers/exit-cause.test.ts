// The diagnosis names why a node has exited, as a run would, before any start.
import { expect, it } from 'vitest'
import { getQuotedErrors } from '../../../../src/cli/output/quoted-errors.ts'
import { openTerminal } from '../../../../src/cli/terminal.ts'
import { classifyFailure } from '../../../../src/judgement/brokers/classify-failure.ts'
import { spellCommands } from '../../../../src/model/advice.ts'
import type { ClusterNode } from '../../../../src/model/node.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../../src/scenarios/shared/diagnose.ts'
import { getLastLogSignal } from '../../../../src/steps/brokers/start.ts'
import { parseLogSignals } from '../../../../src/survey/log-signals.ts'
import { findFinalError } from '../../../../src/survey/logged-errors.ts'
import {
  asKnown,
  changeNode,
  changeQuorum,
  changeVolume,
  makeHealthySurvey,
  makeNode,
  UNKNOWN_VALUE,
  withDeadBroker,
} from '../../../helpers/survey.ts'

const FATAL = '[2026-01-15 02:59:00,000] ERROR Exiting Kafka due to fatal exception (kafka.Kafka$)'
const BAD_SETTING = 'org.apache.kafka.common.config.ConfigException: Invalid value 7d for log.retention.hours'
const NO_MEMORY = 'Terminating due to java.lang.OutOfMemoryError: Java heap space'
const UNKNOWN_ERROR = 'java.lang.ClassNotFoundException: com.example.Authorizer'

const exitWith = (lines: readonly string[], code = 1): Partial<ClusterNode> => ({
  state: asKnown('stopped'),
  signals: asKnown(parseLogSignals(lines)),
  finalError: findFinalError(lines) ?? '',
  lastExit: asKnown({ code, signal: null, oomKilled: false }),
})

const crash = (survey: Survey, ids: readonly number[], change: Partial<ClusterNode>): Survey =>
  ids.reduce((now, id) => changeNode(withDeadBroker(now, id), `kafka${id}`, change), survey)

it.each([
  ['a lack of memory', [NO_MEMORY]],
  ['a bad setting', [FATAL, BAD_SETTING, '\tat kafka.Kafka.main(Kafka.scala)']],
  ['a fatal exception that kdr does not know', [FATAL, UNKNOWN_ERROR]],
  ['an error of the start script', ['KAFKA_PROCESS_ROLES is required.']],
])("the diagnosis and the recovery name %s as the cause of a broker's crash in the same words", (_, lines) => {
  const survey = crash(makeHealthySurvey(), [2], exitWith(lines))
  const { because, next } = diagnoseCluster(survey)
  expect(because).toContain(`cause on kafka2: ${classifyFailure(survey, 2).because}`)
  expect(because).toContain(lines[1] ?? lines[0])
  expect(next.slice(0, 2)).toEqual(['recover', 'single-broker'])
})

it('names the cause of a crash only once if several brokers share it', () => {
  const { because } = diagnoseCluster(crash(makeHealthySurvey(), [2, 3], exitWith([NO_MEMORY])))
  expect(because).toContain(`cause on kafka2 (likewise on kafka3): ${NO_MEMORY}; raise the memory`)
})

it('names the bad setting of a single KRaft node', () => {
  const survey = crash(makeHealthySurvey('combined', 1), [1], exitWith([FATAL, BAD_SETTING]))
  expect(diagnoseCluster(changeQuorum(survey, { quorum: asKnown(false) })).because).toContain(BAD_SETTING)
})

it("names the cause of a ZooKeeper server's crash, and quotes the same log line in a run", () => {
  const exit = exitWith([
    'java.net.BindException: Address already in use',
    'ERROR Unexpected exception, exiting abnormally',
  ])
  const survey = crash(changeNode(makeHealthySurvey(), 'zk1', exit), [2], {})
  const line = getLastLogSignal({ ...makeNode('zk1', ['zookeeper'], 1), ...exit })
  expect(line).toContain('Address already in use')
  expect(diagnoseCluster(survey).because).toContain(`cause on zk1: ${line}`)
})

it('the diagnosis of a complete loss names the crash loop of containers that were recreated without their data', () => {
  const looping = {
    ...exitWith([FATAL, UNKNOWN_ERROR]),
    state: asKnown('pending' as const),
    restartPolicy: 'crashes' as const,
    restarts: asKnown(6),
    waiting: asKnown({ reason: 'Restarting' as const, message: 'it exited with 1' }),
  }
  const survey = [1, 2, 3].reduce(
    (now, id) => changeVolume(now, `kafka${id}`, { state: asKnown('blank'), clusterId: asKnown(null) }),
    crash(makeHealthySurvey(), [1, 2, 3], looping),
  )
  const [{ because = '' } = {}] = diagnoseCluster(survey).incidents.filter(({ verdict }) => verdict === 'complete-loss')
  expect(because).toContain('kafka1 is in a crash loop (6 restarts so far)')
  expect(because).toContain(UNKNOWN_ERROR)
})

it("the diagnosis does not blame a killed broker's exit on a configuration error that a client had earlier caused in its log", () => {
  const survey = crash(makeHealthySurvey(), [2], exitWith([BAD_SETTING], 137))
  expect(diagnoseCluster(survey).because).toBe('broker 2 (kafka2) is stopped')
})

const DIR_FAILED = 'ERROR Error while creating log for pay-0 in dir /data (kafka.server.LogDirFailureChannel)'
const HALTED = 'ERROR Shutdown broker because all log dirs in /data have failed (kafka.log.LogManager)'
const FRAME = '\tat kafka.Kafka.main(Kafka.scala)'
const BIND_FAILED = 'org.apache.kafka.common.KafkaException: Socket server failed to bind to 10.1.1.1:443'
const NO_LEVEL = 'java.lang.IllegalArgumentException: No MetadataVersion with feature level'

it.each([
  {
    lines: [
      DIR_FAILED,
      'java.io.IOException: Map failed',
      FRAME,
      'Caused by: java.lang.OutOfMemoryError: Map failed',
      HALTED,
    ],
    quote: 'Map failed',
    advice: /vm\.max_map_count/,
  },
  {
    lines: [DIR_FAILED, 'java.io.IOException: Input/output error', FRAME, HALTED],
    quote: 'Input/output error',
    advice: /check the disk/,
  },
  {
    lines: [DIR_FAILED, 'java.nio.file.AccessDeniedException: /var/lib/kafka/kafka2/pay-0', HALTED],
    quote: 'AccessDeniedException',
    advice: /user that runs Kafka/,
  },
  {
    lines: [FATAL, 'software.amazon.awssdk.services.kms.model.AccessDeniedException: User is not authorized'],
    quote: 'User is not authorized',
    advice: /^undo the last change.*repair the cause/,
  },
  { lines: [FATAL, `${NO_LEVEL} 30`], quote: 'level 30', advice: /older than the cluster's metadata/ },
  { lines: [FATAL, `${NO_LEVEL} 1.`], quote: 'level 1.', advice: /^undo the last change.*repair the cause/ },
  {
    lines: [
      FATAL,
      `${BIND_FAILED}: Cannot assign requested address.`,
      'Caused by: java.net.BindException: Cannot assign requested address',
    ],
    quote: 'Cannot assign requested address',
    advice: /setting listeners, or/,
  },
  {
    lines: [FATAL, `${BIND_FAILED}: Permission denied.`],
    quote: 'Permission denied',
    advice: /^undo the last change.*repair the cause/,
  },
  {
    lines: [
      FATAL,
      "java.lang.RuntimeException: Stored node id 2 doesn't match previous node id 7 in /d. If you moved your data, you should remove all data",
    ],
    quote: 'previous node id 7',
    advice: /back to the id on the disk, or attach/,
  },
  {
    lines: [
      FATAL,
      'java.lang.RuntimeException: two',
      'lines',
      FRAME,
      `Caused by: ${UNKNOWN_ERROR}`,
      FATAL,
      'java.lang.NullPointerException',
    ],
    quote: UNKNOWN_ERROR,
    advice: /^undo the last change.*repair the cause/,
  },
  {
    lines: ['Error occurred during initialization of VM', 'Too small maximum heap'],
    quote: 'Too small maximum heap',
    advice: /^undo the last change.*repair the cause/,
  },
])('quotes the root cause $quote once, and asks whether it was repaired', ({ lines, quote, advice }) => {
  const survey = crash(makeHealthySurvey(), [2], exitWith(lines))
  expect(classifyFailure(survey, 2)).toMatchObject({ confirm: true, instead: expect.stringMatching(advice) })
  const because = spellCommands(diagnoseCluster(survey).because)
  expect(because.split(quote), because).toHaveLength(2)
  expect(because).not.toContain('remove all data')
})

it('asks about the repair of a broker that exited with an error if its log cannot be read', () => {
  const survey = crash(makeHealthySurvey(), [2], { ...exitWith([]), signals: UNKNOWN_VALUE })
  expect(classifyFailure(survey, 2)).toMatchObject({ restart: 'yes', confirm: true })
})

it.each([false, true])('the screen refers back to an error that it has shown, except with -v (%s)', (verbose) => {
  const errors = getQuotedErrors(openTerminal({ color: false, quiet: false, verbose }, 'text', process))
  errors.learn(crash(makeHealthySurvey(), [2], exitWith([FATAL, BAD_SETTING])))
  const question = `it died of: ${BAD_SETTING}`
  expect(errors.shorten(question)).toBe(question)
  errors.markShown(`cause on kafka2: ${BAD_SETTING}`)
  expect(errors.shorten(question)).toBe(verbose ? question : 'it died of: the error of kafka2 above')
})

it('the screen names every node that has the error to which it refers back', () => {
  const errors = getQuotedErrors(openTerminal({ color: false, quiet: false, verbose: false }, 'text', process))
  errors.learn(crash(makeHealthySurvey(), [2, 3], exitWith([FATAL, BAD_SETTING])))
  errors.markShown(`cause on kafka2: ${BAD_SETTING}`)
  expect(errors.shorten(`kafka3 exited: ${BAD_SETTING}`)).toBe('kafka3 exited: the error of kafka2, kafka3 above')
})
