// Adds to a diagnosis what changes its advice, but never its verdict: the open run, the mirror, and what earlier runs
// have left changed.
import { adviseOnGivenUpNodes } from '../../judgement/brokers/gone-brokers.ts'
import { advise, formatKdrCommand, spellCommands } from '../../model/advice.ts'
import type { PairSettings } from '../../model/pair/pair.ts'
import { listRecoveryArguments, NO_RECOVERY, needsOnlyKafka } from '../../model/recovery.ts'
import { DIAGNOSIS_ASPECTS, type Diagnosis, type DiagnosisAdvice, type Survey } from '../../model/survey.ts'
import { needsRetain } from '../../model/volume-deletion.ts'
import { raceAbort } from '../../ports/async.ts'
import type { RunStore } from '../../ports/run-store.ts'
import { type Millis, seconds } from '../../units.ts'
import type { DiagnosisPorts } from '../ports.ts'
import { withAbandonedRestore } from '../waiting-restore.ts'
import { type DiagnosisRequest, diagnose } from './diagnose.ts'
import { findLeftChanges } from './left-changes.ts'
import { adviseWithRun, findOpenRun, type RunAdvice, wereGivenUp } from './open-run.ts'
import { buildDiagnosisView, type DiagnosisView } from './view.ts'

/**
 * The timeout for reading the cluster's lock. It is short, so that a platform that does not answer causes no further
 * delay.
 */
const DIAGNOSE_LOCK_TIMEOUT_MS: Millis = seconds(1)
/** kdr spends this time only if a run has left a change that the survey does not show. */
const LEFT_CHANGES_TIMEOUT_MS: Millis = seconds(3)

/** Replaces an advised `kdr recover`, which kdr would refuse, by `kdr show` with the same arguments. */
const toManualAdvice = <T extends DiagnosisAdvice>(advice: T): T => {
  if (advice.recovery === null || needsOnlyKafka(advice.recovery)) return advice
  const show = formatKdrCommand(['show', ...listRecoveryArguments({ ...advice.recovery, ifNeeded: false })])
  return {
    ...advice,
    ...NO_RECOVERY,
    instead: advice.instead ?? advise`kdr reaches only Kafka here, not its nodes. The steps to do by hand: ${show}`,
  }
}

/** Without a platform, kdr cannot start or stop nodes, so the advice becomes a recovery by hand. */
export const withManualRecovery = (diagnosis: Diagnosis): Diagnosis => ({
  ...toManualAdvice(diagnosis),
  incidents: diagnosis.incidents.map(toManualAdvice),
})

/** A broker that the operator has given up is not started again. */
const withGivenUpNodes = (diagnosis: Diagnosis, store: RunStore, survey: Survey): Diagnosis => {
  const instead = adviseOnGivenUpNodes(survey, diagnosis, (brokers) => wereGivenUp(store, survey.target, brokers))
  if (instead === null) return diagnosis
  const advice = { ...NO_RECOVERY, instead }
  const incidents = diagnosis.incidents.map((each) => (each.layer === 'brokers' ? { ...each, ...advice } : each))
  return { ...diagnosis, ...advice, incidents, doNot: [] }
}

/** No run can go on in a namespace that is being deleted, and none is worth waiting for while volumes are about to go. */
const withDeletionFirst = (advice: RunAdvice | null, diagnosis: Diagnosis): RunAdvice | null => {
  const { volumeDeletion: deletion, next, instead, doNot } = diagnosis
  if (advice !== null && deletion?.namespace != null) return { ...advice, action: null, next, instead, doNot }
  return advice !== null && needsRetain(deletion) ? { ...advice, next, instead, doNot } : advice
}

export const diagnoseAndAdvise = async (
  { selection, ...request }: DiagnosisRequest & Pick<DiagnosisView, 'selection'>,
  ports: DiagnosisPorts,
): Promise<DiagnosisView> => {
  const { world, signal } = request
  const startMirror = async (pair: PairSettings | null) =>
    pair && (await import('./mirror.ts')).startMirrorDiagnosis(ports, world, pair, signal)
  const [found, history, judgeMirror] = await Promise.all([
    diagnose(request, ports),
    ports.readRuns(),
    ports.findPair(world.name).then(startMirror),
  ])

  const { survey, diagnosis: ofServers, clients, clientView } = found
  const { clock } = world.ports
  const lock = await raceAbort(
    history.inspectLock(world.lock, survey.target),
    clock.deadline(DIAGNOSE_LOCK_TIMEOUT_MS, signal),
  ).catch(() => 'unreadable' as const)
  signal.throwIfAborted()

  const unreadRuns = history.views.flatMap(({ problem }) =>
    problem === null ? [] : `whether a colleague works on it: kdr could not read the shared runs (${problem.message})`,
  )
  const withUnreadRuns = {
    ...withAbandonedRestore(withGivenUpNodes(ofServers, history.store, survey), history.store, survey),
    notSeen: [...ofServers.notSeen, ...unreadRuns],
  }
  const hasPlatform = world.settings.platform.kind !== 'none'
  const diagnosis = hasPlatform ? withUnreadRuns : withManualRecovery(withUnreadRuns)

  const run = findOpenRun(history.store, lock, survey, clock.now(), diagnosis.unfinishedRestore !== undefined)
  const naming = { cluster: world.name, hasPlatform, selection }
  const [mirror = null, left] = await Promise.all([
    judgeMirror?.(survey, diagnosis),
    findLeftChanges(ports, world, {
      store: history.store,
      survey,
      fresh: DIAGNOSIS_ASPECTS,
      timeout: world.timeout ?? LEFT_CHANGES_TIMEOUT_MS,
      signal,
      workingRun: run?.state === 'running' ? run.id : undefined,
    }),
  ])
  const runAdvice = run && withDeletionFirst(adviseWithRun(diagnosis, run, clock.now()), diagnosis)
  const view = buildDiagnosisView(naming, survey, diagnosis, runAdvice, mirror, clients)
  return { ...view, left: spellCommands(left, selection), clientView, runs: history.store, unreadRuns }
}
