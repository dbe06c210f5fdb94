// The part of `kdr diagnose` for a cluster that belongs to a pair. It reports whether the mirror keeps up. If the
// active cluster is down, it lists a failover beside the possible recoveries, each with its time and its loss, so that
// the operator can choose.
//
// A glance is a quick reading of the mirror's state on both clusters.

import { findNewestWholeBackup } from '../../backup/choose/whole-cluster.ts'
import { scanBackupStore } from '../../backup/read/catalog.ts'
import { listRestorableBackups } from '../../backup/read/latest-backup.ts'
import { compact, unique } from '../../collections.ts'
import { errorMessage, unlessAborted } from '../../errors.ts'
import { advise, asNext, kdr, kdrNext, type Message } from '../../model/advice.ts'
import { valueForDisplay } from '../../model/known.ts'
import type { ConfiguredObjectives } from '../../model/objectives.ts'
import { formatMoveCommand } from '../../model/pair/move-command.ts'
import type { PairSettings } from '../../model/pair/pair.ts'
import { type Diagnosis, nameScenario, type Survey } from '../../model/survey.ts'
import { raceAbort } from '../../ports/async.ts'
import type { Clock } from '../../ports/clock.ts'
import { SCENARIOS } from '../../scenarios/index.ts'
import { awaitsFailback, getMirrorLagLimit, glanceAtPair, type MirrorGlance } from '../../survey/mirror/pair-state.ts'
import { formatDuration, formatUtcTime, type Instant, type Millis, parseInstant, seconds } from '../../units.ts'
import type { DiagnosisPorts } from '../ports.ts'
import type { World } from '../world.ts'
import { markAbandonedMove } from './abandoned-move.ts'
import type { MirrorDiagnosis, RecoveryChoice } from './view.ts'

/** The timeout for each request to one cluster of the pair. */
const DIAGNOSE_SIDE_TIMEOUT_MS = seconds(3)
const PAIR_TIMEOUT_MS = seconds(7)
const MIRROR_STORE_TIMEOUT_MS = seconds(1)

/**
 * Returns the time of the newest complete backup. Returns null if there is none, if kdr cannot tell in time, or if it
 * cannot tell this cluster's backups from those of others.
 */
const findLastBackupTime = ({ stores }: DiagnosisPorts, survey: Survey, clock: Clock, signal: AbortSignal) => {
  const deadline = clock.deadline(MIRROR_STORE_TIMEOUT_MS, signal)
  const read = async (): Promise<Instant | null> => {
    const access = stores.choose().withoutOutageWait()
    return access.use(async (store) => {
      const listing = await scanBackupStore(store, deadline)
      const ids = unique(compact(listing.backups.map((backup) => backup.cluster_id)))
      const id = ids.length === 1 ? ids[0] : valueForDisplay(survey.clusterId, undefined)
      const { whole } = await findNewestWholeBackup(store, listRestorableBackups(listing, id ?? ''), deadline)
      return whole === null ? null : parseInstant(whole.date)
    })
  }
  return raceAbort(read(), deadline).catch(unlessAborted(signal, () => null))
}

/** Whether the cluster is so badly broken that kdr should offer a failover. */
const isClusterDown = ({ verdict }: Diagnosis, { partitions }: Survey): boolean =>
  ['complete-loss', 'multi-broker', 'zookeeper'].includes(verdict) || (verdict !== 'healthy' && !partitions.known)

/** Judges the mirror by its lag. `record` is the stored state of the pair, which shows a failover or failback. */
const judgeMirror = ({ pair, source, target, record, lag }: MirrorGlance): Pick<MirrorDiagnosis, 'state' | 'text'> => {
  if (record?.movingTo != null)
    return { state: 'moving', text: `run ${record.run} has not finished moving the clients` }
  if (awaitsFailback(record))
    return { state: 'failed-over', text: `none since the failover from ${target} to ${source}` }
  if (!lag.known) return { state: 'unknown', text: `lag not known: ${lag.why}` }
  const age = formatDuration(lag.value)
  return lag.value > getMirrorLagLimit(pair)
    ? { state: 'behind', text: `${age} without a new heartbeat from ${source} on ${target}` }
    : { state: 'copying', text: `${age} since the last heartbeat from ${source} on ${target}` }
}

const describeFailoverLoss = ({ at, lag, bookmarks, source }: MirrorGlance): string => {
  if (!lag.known) return 'loss not known'
  const copiedUntil = at - lag.value
  // `kdr protect` saves bookmarks only while the source answers. So the last one shows how long the source kept working
  // after the mirror's last copy.
  const workedLongerBy: Millis = bookmarks.known ? bookmarks.value.at - copiedUntil : 0
  const extraNote =
    workedLongerBy > seconds(5) ? `; ${source} worked for at least ${formatDuration(workedLongerBy)} longer` : ''
  return `loses the records after ${formatUtcTime(copiedUntil)}${extraNote}`
}

/** Lists the ways to restore service: the recovery that the diagnosis advises, a rebuild, and last a failover. */
const listChoices = (
  glance: MirrorGlance,
  { recovery }: Diagnosis,
  survey: Survey,
  backedUpAt: Instant | null,
  configured?: ConfiguredObjectives,
): RecoveryChoice[] => {
  const backup = backedUpAt === null ? 'the last backup' : `the backup of ${formatUtcTime(backedUpAt)}`
  const recoveries = SCENARIOS.filter(({ id }) => id === 'complete-loss' || id === recovery?.scenario)
  return [
    ...recoveries.toReversed().map(({ id, objectives }) => ({
      scenario: nameScenario(id, survey),
      command: ['recover', nameScenario(id, survey), '--cluster', glance.source],
      rto: configured?.[id]?.rto ?? objectives.rto,
      loss: id === 'complete-loss' ? `loses the records after ${backup}` : 'keeps the records on the disks',
    })),
    {
      scenario: null,
      command: ['failover', glance.pair.name],
      rto: glance.pair.objectives.rto,
      loss: describeFailoverLoss(glance),
    },
  ]
}

const adviseOnMirror = (
  state: MirrorDiagnosis['state'],
  { pair, source, target, record, abandonedMove }: MirrorGlance,
  cluster: string,
): Message | null =>
  ({
    copying: null,
    unknown: null,
    moving: advise`finish the move: ${
      abandonedMove
        ? asNext(formatMoveCommand(abandonedMove, pair.name))
        : kdrNext('runs', 'resume', record?.run ?? 'RUN')
    }`,
    'failed-over': advise`keep clients away from ${target}; ${
      record?.policy === 'default'
        ? `fill it from ${source} as a new standby`
        : advise`when it works again: ${kdr('failback', pair.name)}`
    }`,
    behind: cluster === source ? "read the mirror's log" : `diagnose ${source}; if it works, read the mirror's log`,
  })[state]

/**
 * Judges the mirror, and lists the ways to restore service. `glance` is an error message if the mirror could not be
 * read. `backedUpAt` is the time of the last backup, which is used only if the cluster is down.
 */
export const diagnoseMirror = (
  pair: PairSettings,
  glance: MirrorGlance | string,
  { cluster, diagnosis, survey }: { readonly cluster: string; readonly diagnosis: Diagnosis; readonly survey: Survey },
  backedUpAt: Instant | null,
  objectives?: ConfiguredObjectives,
): MirrorDiagnosis => {
  // If the mirror could not be read, assume the usual direction, with an unknown lag.
  const unknownValue = { known: false, why: String(glance), by: 'kdr' } as const
  const sides = { source: pair.primary.cluster, target: pair.standby.cluster }
  const reading: MirrorGlance =
    typeof glance === 'string'
      ? { pair, ...sides, record: null, at: survey.takenAt, lag: unknownValue, bookmarks: unknownValue }
      : glance
  const { state, text } = judgeMirror(reading)
  const canFailOver = reading.source === cluster && state !== 'failed-over' && state !== 'moving'

  return {
    pair: pair.name,
    source: reading.source,
    target: reading.target,
    state,
    text,
    lag: valueForDisplay(reading.lag, null),
    advice: adviseOnMirror(state, reading, cluster),
    choices:
      canFailOver && isClusterDown(diagnosis, survey)
        ? listChoices(reading, diagnosis, survey, backedUpAt, objectives)
        : [],
  }
}

/** Reads the state of the pair. Returns a function that judges the mirror once the survey is done. */
export const startMirrorDiagnosis = async (
  ports: DiagnosisPorts,
  world: World,
  pair: PairSettings,
  signal: AbortSignal,
) => {
  const { clock } = world.ports
  const read = async () => {
    const opened = await ports.openPair(pair.name, 'read')
    return markAbandonedMove(
      ports,
      await glanceAtPair(opened.ports, DIAGNOSE_SIDE_TIMEOUT_MS, signal).finally(opened.close),
    )
  }
  const deadline = clock.deadline(PAIR_TIMEOUT_MS, signal)
  const glance = await raceAbort(read(), deadline).catch(unlessAborted(signal, errorMessage))
  return async (survey: Survey, diagnosis: Diagnosis) => {
    const backedUpAt = isClusterDown(diagnosis, survey) ? await findLastBackupTime(ports, survey, clock, signal) : null
    const { name: cluster, settings } = world
    return diagnoseMirror(pair, glance, { cluster, diagnosis, survey }, backedUpAt, settings.objectives)
  }
}
