// Follows the brokers of an outage from their start until they are back, while the run goes on to start others.
//
// The groups of the plan are only a prediction. Right before each start, `waitForRivals` and `noRaceGuard` check on the
// cluster that the broker shares no partition with a starting one for which their order matters.
import { type Guard, type Task, type TaskProgress, waitFor } from '../../engine/task.ts'
import { staysUnreachable } from '../../judgement/brokers/silent-broker.ts'
import { hasQuorum } from '../../judgement/brokers/status.ts'
import { describeClientAccess } from '../../judgement/diagnosis/impact.ts'
import { buildUnknownRefusal, joinTruncated } from '../../judgement/findings.ts'
import { defineBrokerGuard, labelBroker } from '../../judgement/guards/partitions.ts'
import { listCoStartedBrokers } from '../../judgement/guards/replicas.ts'
import { listRacedPartitions } from '../../judgement/plans/start-groups.ts'
import { awaitNodes } from '../../judgement/starts/outlook.ts'
import { advise, type Message } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import { BLANK_DISK_GUARD } from '../../model/guards.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import { formatDuration, type Instant, minutes } from '../../units.ts'
import type { FailedBroker } from '../outage/failed-broker.ts'
import type { ReplicaDisks } from '../replicas/replica-disks.ts'
import { watchQuietStart } from './stalled-disk.ts'
import { type ArrivalWatch, checkBrokerRejoined, REJOIN_TIMEOUT_MS } from './start.ts'

export interface BrokerArrivals extends ArrivalWatch {
  /** Lists the failed brokers that only took too long, and so may still arrive at any moment. */
  readonly listOverdue: () => readonly number[]
  /** Whether the run has given up on the broker, which is registered but still does not answer. */
  readonly isUnreachable: (now: Survey, broker: number) => boolean
  /** Whether the broker has failed in a way that needs a repair. */
  readonly hasExited: (broker: number) => boolean
}

/** Creates the watch for one run. It is not journalled, because a resume waits for each broker again. */
export const watchArrivals = (): BrokerArrivals => {
  const lastProgress = new Map<number, { readonly at: Instant; readonly activities: Set<string | undefined> }>()
  const failures = new Map<number, 'exited' | 'overdue'>()

  const isOverdue = (now: Survey, broker: number, { state, activity }: TaskProgress): boolean => {
    const last = lastProgress.get(broker)
    if (last !== undefined && state !== 'done' && (activity === undefined || last.activities.has(activity)))
      return state === 'under-way' && now.brokers.known && now.takenAt - last.at >= REJOIN_TIMEOUT_MS
    lastProgress.set(broker, {
      at: now.takenAt,
      activities: (last?.activities ?? new Set<string | undefined>()).add(activity),
    })
    return false
  }

  const quietStarts = new Map<number, ReturnType<typeof watchQuietStart>>()

  /** Explains the start of a silent broker that stands still. Without a quorum, every start does. */
  const explainStall = (now: Survey, failed: FailedBroker, progress: TaskProgress): Message | null => {
    if (!failed.wasSilent || progress.state === 'done' || !hasQuorum(now)) {
      quietStarts.delete(failed.broker)
      return null
    }
    const explainIfQuiet = quietStarts.get(failed.broker) ?? watchQuietStart()
    quietStarts.set(failed.broker, explainIfQuiet)
    const stall = explainIfQuiet(now, failed, progress)
    return stall === null ? null : advise`${stall.fatalReason}; ${stall.repair}. ${describeClientAccess(now)}`
  }

  const continueWithout = (broker: number, kind: 'exited' | 'overdue', why: Message): TaskProgress => {
    failures.set(broker, kind)
    return {
      state: 'done',
      detail: advise`${why}; NOT BACK, the recovery continues without it`,
      warning: 'followed-up',
    }
  }

  return {
    onStart: (broker) => {
      quietStarts.delete(broker)
      lastProgress.delete(broker)
    },
    // A broker that kdr cannot reach runs, and so may still take part in an election.
    giveUp: (now, broker, { fatalReason, detail, repair }) =>
      staysUnreachable(now, broker)
        ? continueWithout(broker, 'overdue', advise`${fatalReason}; ${repair}. ${describeClientAccess(now)}`)
        : continueWithout(broker, 'exited', fatalReason ?? detail),
    check: (now, failed) => {
      const progress = checkBrokerRejoined(now, failed)
      if (progress.fatalReason !== undefined) return continueWithout(failed.broker, 'exited', progress.fatalReason)
      const stall = explainStall(now, failed, progress)
      if (stall === null && !isOverdue(now, failed.broker, progress)) return progress
      const why = stall ?? advise`no progress for ${formatDuration(REJOIN_TIMEOUT_MS)}: ${progress.detail}`
      return continueWithout(failed.broker, 'overdue', why)
    },
    isUnreachable: (now, broker) => failures.has(broker) && staysUnreachable(now, broker),
    hasExited: (broker) => failures.get(broker) === 'exited',
    listFailed: () => [...failures.keys()],
    listOverdue: () => [...failures].flatMap(([broker, kind]) => (kind === 'overdue' ? [broker] : [])),
  }
}

export interface StartRace {
  readonly broker: number
  /** The brokers that were started before it, and that the run has not seen arrive. */
  readonly rivals: readonly FailedBroker[]
  readonly disks: ReplicaDisks
  readonly arrivals: BrokerArrivals
}

/** Lists the rivals that are not back, and may still come. */
const listStartingRivals = (now: Survey, { rivals, arrivals }: StartRace): readonly FailedBroker[] =>
  rivals.filter((rival) => {
    const { state, fatalReason } = checkBrokerRejoined(now, rival)
    const staysStopped = state === 'not-started' && findNodeByName(now, rival.member)?.restartPolicy === 'never'
    return state !== 'done' && fatalReason === undefined && !staysStopped && !arrivals.hasExited(rival.broker)
  })

/** Returns why the broker has to wait for its rivals, or null if it may start now. */
const explainRace = (now: Survey, race: StartRace): string | null => {
  const { broker, disks } = race
  const starting = listStartingRivals(now, race).map((rival) => rival.broker)
  if (starting.length === 0) return null
  const subject = `${nameBrokers(starting, 'is', 'are')} still starting`
  if (!hasFacts(now, 'brokers', 'partitions'))
    return `${subject}, and ${explainUnread(now, 'brokers', 'partitions').unknown}`
  const raced = listRacedPartitions(now, disks.facts(), listCoStartedBrokers(now, broker), starting)
  return raced.length === 0 ? null : `${subject}, and the order of the starts matters for ${joinTruncated(raced)}`
}

/** Refuses a start whose safety would depend on which broker is back first. It cannot be forced. */
export const noRaceGuard = (race: StartRace): Guard<{ readonly broker: number }> =>
  defineBrokerGuard(BLANK_DISK_GUARD, (now, target) => {
    const because = explainRace(now, race)
    return because === null
      ? null
      : buildUnknownRefusal(BLANK_DISK_GUARD, because, labelBroker(target), 'resume the run, which waits for them')
  })

export const waitForRivals = (race: StartRace): Task =>
  waitFor<null>({
    id: 'await-earlier',
    waitsFor: 'rejoin',
    awaits: awaitNodes(
      (_, now) => listStartingRivals(now, race).map(({ member }) => member),
      (failed, node, now) => {
        for (const { broker, member } of race.rivals) if (member === node) race.arrivals.giveUp(now, broker, failed)
        return { state: 'under-way', detail: failed.fatalReason ?? failed.detail }
      },
    ),
    title: 'Wait for the brokers that must be back first',
    why: 'If a replica that may lack records is back first, Kafka could elect it.',
    aspects: ['members', 'signals', 'brokers', 'coordination', 'partitions'],
    budget: { expected: minutes(1), deadline: REJOIN_TIMEOUT_MS },
    resolve: async (world) => {
      const now = await world.survey()
      await race.disks.refresh(world, now, [])
      const overdue = race.rivals.filter(({ broker }) => race.arrivals.listOverdue().includes(broker))
      const blocked = hasFacts(now, 'brokers', 'partitions') ? explainRace(now, { ...race, rivals: overdue }) : null
      return blocked === null ? { target: null } : { blocked }
    },
    isRoutine: () => true,
    preview: () => `wait until broker ${race.broker} depends on no broker that is still starting`,
    done: (now) => {
      const detail = explainRace(now, race)
      if (detail === null) return { state: 'done', detail: `broker ${race.broker} depends on no starting broker` }
      const activity = race.rivals.map((rival) => checkBrokerRejoined(now, rival).activity ?? '').join('')
      return { state: 'under-way', detail, activity }
    },
  })
