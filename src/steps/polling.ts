// Helpers with which tasks wait for the cluster to reach a state. Missed answers are the job of engine/ask-again.ts.

import type { NoOptionalFields } from '../engine/journal-values.ts'
import { type DecideSpec, type Decision, decide, type TaskResolution } from '../engine/task.ts'
import { listCutOffBrokers } from '../judgement/brokers/cut-off.ts'
import { describeCrashingNode, listCrashingNodes, mayCrashAgain } from '../judgement/diagnosis/crashing-nodes.ts'
import { joinTruncated, listNames } from '../judgement/findings.ts'
import { nameBrokers } from '../model/broker-names.ts'
import type { SlowBroker } from '../model/client-view.ts'
import { hasFacts, type SurveyWith } from '../model/facts.ts'
import { buildLossFinding } from '../model/loss.ts'
import type { Survey, SurveyAspect } from '../model/survey.ts'
import { type PollOptions, poll } from '../ports/retry.ts'
import type { ReadWorld } from '../ports/world.ts'
import { confirmSlowBrokers } from '../survey/broker-latency.ts'
import { isProjected } from '../survey/projection.ts'
import { type Instant, type Millis, minutes, seconds } from '../units.ts'

interface SurveyUntilOptions extends Partial<Omit<PollOptions<Survey>, 'until' | 'every'>> {
  /** The parts of the cluster's state to read. By default, kdr reads the standard ones. */
  readonly aspects?: readonly SurveyAspect[]
  /** A function to call instead of surveying `aspects`. */
  readonly survey?: () => Promise<Survey>
  /** The time between two surveys; 1 s by default. */
  readonly every?: Millis
}

/**
 * Takes surveys until `isEnough` accepts one or a limit is reached, and returns the last. In a dry run it does not
 * wait, because there the survey is a prediction or always the same reading, which waiting cannot change.
 */
export const surveyUntil = async (
  world: Pick<ReadWorld, 'clock' | 'survey'>,
  isEnough: (now: Survey) => boolean | Promise<boolean>,
  { aspects, survey = () => world.survey(aspects), every = seconds(1), onWait, ...limits }: SurveyUntilOptions,
): Promise<Survey> => {
  const read = () => survey().then(async (now) => ({ now, enough: await isEnough(now) }))
  const last = await poll(world.clock, read, {
    ...limits,
    every,
    until: ({ now, enough }, previous) => enough || now === previous?.now || isProjected(now),
    onWait: ({ now }, elapsed) => onWait?.(now, elapsed),
  })
  return last.now
}

/** How long kdr watches a node that has been crashing. The watch usually ends with the stability interval. */
export const CRASH_WATCH_TIMEOUT_MS = minutes(4)

export const reportCrashWatch = (world: ReadWorld, names: readonly string[]): void =>
  world.reportProgress({ detail: `waiting to see whether ${joinTruncated(names)} exits again` })

const isAnyNodeInDoubt = (world: ReadWorld, now: Survey): boolean =>
  listCrashingNodes(now).length > 0 && mayCrashAgain(now, world.diagnose(now))

/** How long a node that was frozen or cut off may need to rejoin the cluster after it answers again. */
const REJOIN_GRACE_MS = seconds(20)

/**
 * Returns a survey function for a task that would stop a node. If the node may be rejoining the cluster by itself, the
 * function waits up to 20 s for that. It waits only once, however often it is called.
 */
export const createRejoinWait = (aspects?: readonly SurveyAspect[]) => {
  let hasWaited = false
  return (world: ReadWorld, name: string, mayBeRejoining: (now: Survey) => boolean): Promise<Survey> =>
    surveyUntil(world, (now) => !mayBeRejoining(now), {
      ...(aspects && { aspects }),
      ...(hasWaited ? { attempts: 1 } : { timeout: REJOIN_GRACE_MS }),
      onWait: () => {
        hasWaited = true
        world.reportProgress({ detail: `waiting to see whether ${name} recovers by itself` })
      },
    })
}

/** Watches whether these brokers, which are suspected since `since`, stay slow. Returns all slow brokers. */
export const timeBrokers = async (
  world: ReadWorld,
  now: SurveyWith<'brokers'>,
  brokers: readonly number[],
  since: Instant,
): Promise<readonly SlowBroker[]> => {
  if (isProjected(now)) return []
  world.reportProgress({ detail: `watching whether ${nameBrokers(brokers, 'answers', 'answer')} slowly` })
  const suspects = brokers.map((broker) => ({ broker, since }))
  return confirmSlowBrokers({ ...world, surveySignal: world.interruptSignal }, now, suspects)
}

/** Limits the incident's loss to acks=all if a broker is cut off from a working quorum. */
export const recordCutOffBrokers = (world: ReadWorld, now: Survey): void => {
  if (hasFacts(now, 'brokers') && listCutOffBrokers(now).length > 0)
    world.incident.recordLoss(buildLossFinding('metadata', 'registrations of the brokers', { onlyAcksAll: true }))
}

type SurveyResolver<T> = (now: Survey, world: ReadWorld) => TaskResolution<T> | Promise<TaskResolution<T>>

/** The result of the task that finds what a run has to repair, with the survey on which it is based. */
export interface IncidentDecision<T> extends Decision<T> {
  /** Returns the survey from before the recovery, for the verification to compare with. A resumed run has none. */
  readonly before: () => Survey | null
}

type IncidentSpec<T> = Omit<Extract<DecideSpec<T>, { readonly summary: unknown }>, 'resolve'> & {
  readonly judge: SurveyResolver<T>
  readonly survey?: (world: ReadWorld) => Promise<Survey>
}

/** Builds the task that finds what a run has to repair. */
export const decideIncident = <T>(spec: IncidentSpec<T> & NoOptionalFields<T>): IncidentDecision<T> => {
  let before: Survey | null = null
  const resolve = async (world: ReadWorld) => {
    const survey = () => spec.survey?.(world) ?? world.survey()
    // A node that is up for a moment would hide the very failure that the run is about.
    before = await surveyUntil(world, (now) => !isAnyNodeInDoubt(world, now), {
      survey,
      timeout: CRASH_WATCH_TIMEOUT_MS,
      onWait: (now) => reportCrashWatch(world, listNames(listCrashingNodes(now))),
    })
    recordCutOffBrokers(world, before)
    const resolution = await spec.judge(before, world)
    const [crashing] = listCrashingNodes(before)
    return 'nothingToRecover' in resolution && crashing ? { unknown: describeCrashingNode(crashing) } : resolution
  }
  return { ...decide<T>({ ...spec, resolve }), before: () => before }
}
