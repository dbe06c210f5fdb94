// The operation `diagnose`: judges the servers, their data and their clients. Every command gets its verdict here, so
// that no two disagree. Only the tasks of a run call the pure `diagnoseCluster` themselves.
import { EMPTY_CLIENT_REPORT, judgeClients } from '../../judgement/diagnosis/client-findings.ts'
import { addSlowBrokers } from '../../judgement/diagnosis/slow-brokers.ts'
import { addWaitingLogs, yieldsToWaitingLogs } from '../../judgement/diagnosis/waiting-logs.ts'
import { addWhereabouts, seesNoBrokerRun } from '../../judgement/diagnosis/whereabouts.ts'
import { DEFAULT_HEALTH_THRESHOLDS } from '../../judgement/findings.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { type ClientView, LASTING_SLOWNESS_MS } from '../../model/client-view.ts'
import { hasFacts } from '../../model/facts.ts'
import { type Diagnosis, isKafkaFailing, type Survey } from '../../model/survey.ts'
import type { WriteTest } from '../../model/write-test.ts'
import { type ClusterFindings, diagnoseCluster } from '../../scenarios/shared/diagnose.ts'
import { findTrimmedBrokers } from '../../steps/checks/old-records.ts'
import { readClientView } from '../../survey/client-view.ts'
import { formatDuration, type Millis, seconds } from '../../units.ts'
import type { DiagnosisPorts } from '../ports.ts'
import type { World } from '../world.ts'
import { compareWithStore, surveyForDiagnosis } from './evidence.ts'
import { createIgnoredGroupTest, mayWaitForGroups } from './watched-groups.ts'

export interface DiagnosisRequest {
  readonly world: World
  readonly signal: AbortSignal
  /** The survey to judge, if the caller has one. */
  readonly survey?: Survey
  readonly writeTest?: WriteTest | undefined
  /** Set if the caller must not wait for a sample of the clients. */
  readonly skipsClients?: boolean
  /** Set if the caller reports on the store, and so waits for it even during an outage. */
  readonly needsStore?: boolean
  /** What the last diagnosis of `--watch` has read about clients. */
  readonly previous?: ClientView | undefined
  /** Shows why the diagnosis takes longer than usual. */
  readonly onWait?: (reason: string) => void
}

/** The wait for the store if the registry is down. A restart without its schemas lets new ones take their ids. */
const BRIEF_STORE_TIMEOUT_MS = seconds(2)

/** The store is not read while brokers or the quorum need a repair, so it cannot delay that. */
const readStore = (request: DiagnosisRequest, ports: DiagnosisPorts, survey: Survey, first: Diagnosis) => {
  const { verdict, recovery, brokers } = first
  const compare = (timeout?: Millis) => compareWithStore(ports, request.world, survey, request.signal, timeout)
  const compareOrRetry = async () => {
    const evidence = await compare()
    return evidence?.topics.known === false && !isKafkaFailing(first) ? compare() : evidence
  }
  if (request.needsStore) return compareOrRetry()
  const needsKafkaRepair = isKafkaFailing(first) || (recovery !== null && recovery.scenario !== 'schema-registry')
  const isKafkaUnseen = verdict === 'unknown' && (brokers.length > 0 || !hasFacts(survey, 'clusterId', 'partitions'))
  if (needsKafkaRepair || isKafkaUnseen) return null
  const mayNeedRepair = recovery !== null || verdict === 'unknown' || brokers.length > 0
  return mayNeedRepair ? compare(BRIEF_STORE_TIMEOUT_MS) : compareOrRetry()
}

/** Only the records of this machine are read, because the store must not delay the diagnosis of an outage. */
const locateCluster = async (world: World, ports: DiagnosisPorts, survey: Survey, diagnosis: Diagnosis) => {
  if (world.location === undefined || !seesNoBrokerRun(survey) || diagnosis.volumeDeletion) return diagnosis
  const lastSeen = (await ports.findLastLocation(world, { backup: null })) ?? null
  return addWhereabouts(diagnosis, survey, { looked: world.location, lastSeen })
}

const diagnoseServers = async (request: DiagnosisRequest, ports: DiagnosisPorts, survey: Survey) => {
  const { world } = request
  const first = diagnoseCluster(survey)
  const [store, trimmed] = await Promise.all([
    readStore(request, ports, survey, first),
    isKafkaFailing(first) ? null : findTrimmedBrokers({ ...world.ports, readTimeout: world.surveyTimeout }, survey),
  ])
  const judged = store === null && trimmed === null ? first : diagnoseCluster(survey, { store, trimmed })
  const problem = world.ports.platform.listener?.current()?.problem
  // The platform, such as Strimzi, may supply the Kafka listener and the login. If kdr certainly cannot connect with
  // them (exit `usage`), report that as the cause, instead of whichever fact the diagnosis missed first.
  const diagnosis: Diagnosis =
    judged.verdict === 'unknown' && problem?.exit === 'usage' && !survey.clusterId.known
      ? { ...judged, brokers: [], because: problem.message, instead: problem.hint ?? judged.instead }
      : judged
  // Only a verdict that a waiting log would change is worth the wait for a slow answer.
  const waits = yieldsToWaitingLogs(diagnosis, survey)
  const owed = isKafkaFailing(first) ? [] : ((await world.ports.kafka.owedAnswers?.(waits, request.signal)) ?? [])
  const located = await locateCluster(world, ports, survey, addWaitingLogs(diagnosis, survey, owed))
  return { survey, store, trimmed, diagnosis: located }
}

/** Reads the state of the consumer groups and other clients, while the survey and the diagnosis are under way. */
const observeClients = (request: DiagnosisRequest, surveying: Promise<Survey>, diagnosing: Promise<Diagnosis>) => {
  const { world, previous, signal } = request
  const { ports, surveyTimeout } = world
  const [isIgnored, mayWait] = [createIgnoredGroupTest(world), mayWaitForGroups(world)]
  const onWait = (brokers: readonly number[]) =>
    request.onWait?.(
      `watching for ${formatDuration(LASTING_SLOWNESS_MS)} whether ${nameBrokers(brokers, 'stays', 'stay')} slow`,
    )
  const options = { timeout: surveyTimeout, diagnosing, mayWait, onWait, isIgnored, previous }
  return readClientView(ports, surveying, options, signal)
}

export const diagnose = async (request: DiagnosisRequest, ports: DiagnosisPorts): Promise<ClusterFindings> => {
  const { world, signal, writeTest } = request
  const surveying = Promise.resolve(request.survey ?? surveyForDiagnosis(world, signal))
  const judging = surveying.then((now) => diagnoseServers(request, ports, writeTest ? { ...now, writeTest } : now))
  if (request.skipsClients) return { ...(await judging), clients: EMPTY_CLIENT_REPORT }

  const diagnosing = judging.then(({ diagnosis }) => diagnosis)
  const [servers, clientView, pair] = await Promise.all([
    judging,
    observeClients(request, surveying, diagnosing),
    ports.findPair(world.name),
  ])
  const platform = { commands: world.ports.platform.commands, hasPlatform: world.settings.platform.kind !== 'none' }
  const deletions = servers.store?.topics.known ? servers.store.topics.value.deletions : undefined
  const diagnosis = addSlowBrokers(servers.diagnosis, servers.survey, clientView.slowBrokers)
  const clients = judgeClients(servers.survey, diagnosis, clientView, {
    ...platform,
    deletions,
    diskUsed: world.settings.thresholds.diskUsed ?? DEFAULT_HEALTH_THRESHOLDS.diskUsed,
    blocksBySize: pair?.writeBlock.kind === 'size',
  })
  return { ...servers, diagnosis, clientView, clients }
}
