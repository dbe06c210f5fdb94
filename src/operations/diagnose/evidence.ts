// Gathers the evidence by which `kdr diagnose`, `kdr recover` and `kdr verify` judge a cluster: a survey, and what the
// backup store shows. They all use this file, so that they cannot disagree about missing data.

import type { Invocation } from '../../cli/invocation.ts'
import { findBackupStore } from '../../cli/wiring/backup-store.ts'
import { listDataNodes } from '../../judgement/loss/complete-loss.ts'
import type { StoreEvidence } from '../../judgement/store-evidence.ts'
import { hasFacts } from '../../model/facts.ts'
import { isKnownAs, known } from '../../model/known.ts'
import { type Diagnosis, isKafkaFailing, type Survey } from '../../model/survey.ts'
import { diagnoseCluster } from '../../scenarios/diagnose.ts'
import { type Millis, seconds } from '../../units.ts'
import { takeSteadySurvey } from '../steady-survey.ts'
import type { World } from '../world.ts'

const VOLUMES_TIMEOUT_MS: Millis = seconds(3)

/**
 * Surveys the cluster. If no node is running on Kubernetes, it also lists the unused volumes, which may be all that is
 * left of the cluster.
 */
export const surveyForDiagnosis = async (world: World, signal: AbortSignal): Promise<Survey> => {
  const { ports } = world
  const survey = await takeSteadySurvey(world, signal)
  const { rebuild } = ports.platform
  const isGone = hasFacts(survey, 'members') && listDataNodes(survey).every(({ state }) => !isKnownAs(state, 'running'))
  if (!isGone || rebuild?.saved === undefined) return survey
  const volumes = await rebuild.unusedVolumes(ports.clock.deadline(VOLUMES_TIMEOUT_MS, signal)).catch(() => null)
  return volumes === null ? survey : { ...survey, volumes: known(volumes, 'volumes of the platform') }
}

/** A store that is configured wrongly counts as one that kdr cannot read. */
const hasBackupStore = (invocation: Invocation): boolean => {
  try {
    return findBackupStore(invocation) !== null
  } catch {
    return true
  }
}

/** Compares a survey with the backup store. Returns null if no store is configured. */
export const compareWithStore = async (
  invocation: Invocation,
  world: World,
  survey: Survey,
  signal: AbortSignal,
  timeout = world.timeout ?? world.surveyTimeout,
): Promise<StoreEvidence | null> =>
  hasBackupStore(invocation)
    ? (await import('./store-evidence.ts')).readStoreEvidence({ invocation, world }, survey, timeout, signal)
    : null

/** The wait for the store if the registry is down. A restart without its schemas lets new ones take their ids. */
const BRIEF_STORE_TIMEOUT_MS: Millis = seconds(2)

/** Diagnoses the cluster. The store is not read while brokers or the quorum need a repair, so it cannot delay that. */
export const diagnoseWithStore = async (
  invocation: Invocation,
  world: World,
  survey: Survey,
  signal: AbortSignal,
): Promise<Diagnosis> => {
  const diagnosis = diagnoseCluster(survey)
  const { verdict, recovery, brokers } = diagnosis
  const problem = world.ports.platform.listener?.current()?.problem
  // The platform, such as Strimzi, may supply the Kafka listener and the login. If kdr certainly cannot connect with
  // them (exit `usage`), report that as the cause, instead of whichever fact the diagnosis missed first.
  if (verdict === 'unknown' && problem?.exit === 'usage' && !survey.clusterId.known)
    return { ...diagnosis, brokers: [], because: problem.message, instead: problem.hint ?? diagnosis.instead }

  const needsKafkaRepair = isKafkaFailing(diagnosis) || (recovery !== null && recovery.scenario !== 'schema-registry')
  const isKafkaUnseen = verdict === 'unknown' && (brokers.length > 0 || !hasFacts(survey, 'clusterId', 'partitions'))
  if (needsKafkaRepair || isKafkaUnseen) return diagnosis

  const mayNeedRepair = recovery !== null || verdict === 'unknown' || brokers.length > 0
  const store = await compareWithStore(
    invocation,
    world,
    survey,
    signal,
    mayNeedRepair ? BRIEF_STORE_TIMEOUT_MS : undefined,
  )
  return store === null ? diagnosis : diagnoseCluster(survey, { store })
}
