// The diagnosis names why a node has exited, as a run would, before any start.
import { expect, it } from 'vitest'
import { classifyFailure } from '../../../../src/judgement/brokers/classify-failure.ts'
import type { ClusterNode } from '../../../../src/model/node.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../../src/scenarios/diagnose.ts'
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
