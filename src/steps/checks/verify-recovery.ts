// Verification: the RTO clock stops here, and only here. Unknown never becomes PASS.

import { type Decision, look, type Progress, type Step } from '../../engine/step.ts'
import { few } from '../../judgement/diagnosis/evidence.ts'
import { type Check, isOpen, type Thresholds } from '../../judgement/health/check.ts'
import { type FoundBefore, foundBefore, NOTHING_BEFORE } from '../../judgement/health/found-before.ts'
import { checkHealth } from '../../judgement/health/health.ts'
import { examined } from '../../model/evidence.ts'
import { type Aspect, brokerOf, type Survey } from '../../model/survey.ts'
import { isProjected } from '../../survey/project.ts'
import { formatDuration, type Instant, type Millis, minutes, plural, seconds } from '../../units.ts'
import { canaryThrough } from './canary.ts'
import type { LossMeter } from './loss-meter.ts'

/** These checks are reported, but the recovery does not depend on them. */
const BESIDES: ReadonlySet<string> = new Set(['disk', 'leader-balance', 'canary-time'])
/** Reported only at the end of the run: kdr elects preferred leaders after the recovery is verified. */
const BALANCE = 'leader-balance'

const failing = (checks: readonly Check[]): readonly string[] => checks.filter(isOpen).map(({ result, title, detail }) => `${title}: ${result}, ${detail}`)

/** Problems that existed before the run. */
const earlier = (checks: readonly Check[]): string => {
  const words = [...new Set(checks.flatMap(({ before }) => before ?? []))]
  return words.length === 0 ? '' : `; problems from before the run: ${words.join('; ')}`
}

/** Checks that had nothing to examine. They do not count as passed. */
const skipped = (checks: readonly Check[]): string => {
  const words = [...new Set(checks.flatMap(({ result, detail }) => (result === 'NOT_CHECKED' ? [detail] : [])))]
  return words.length === 0 ? '' : `; not checked: ${words.join('; ')}`
}

/** What a recovery has to prove. */
export interface Proof {
  /** Brokers that must pass a canary record. */
  readonly through: () => readonly number[]
  /** The cluster as this process found it; null in a resumed run. */
  readonly before: () => Survey | null
  /** Other problems when the run began, from its journal. If omitted, kdr finds them in `before`. */
  readonly noted?: Decision<FoundBefore>
  readonly thresholds: Thresholds
  /** Checks of the scenario, in addition to those of every cluster. */
  readonly also?: (now: Survey) => readonly Check[]
  /** Aspects that those checks need. */
  readonly alsoLooks?: readonly Aspect[]
  /** The part of the survey that must be healthy; all of it if omitted. */
  readonly scope?: (now: Survey) => Survey
  readonly loss: LossMeter
}

interface Proven {
  readonly brokers: readonly number[]
}

const all = (survey: Survey): Survey => survey

/** Runs every check against what the run changed. */
const judging = ({ through, before, noted, thresholds, also, scope = all }: Omit<Proof, 'loss'>) => {
  let found: FoundBefore | null = null
  return (now: Survey): readonly Check[] => {
    const then = before()
    found ??= noted?.taken() ?? (then === null ? NOTHING_BEFORE : foundBefore(then, through()))
    return [...checkHealth(scope(now), thresholds, found), ...(also?.(now) ?? [])]
  }
}

export const verifyRecovery = (proof: Proof): Step => {
  const { through, alsoLooks = [], loss } = proof
  const checks = judging(proof)
  return look<Proven>({
    id: 'verify-recovery',
    title: 'Verify the recovery',
    why: 'Every broker must be up, and every partition must have a leader and its full ISR. Records must pass through each recovered broker.',
    effect: 'read',
    proves: 'recovery',
    aspects: ['members', 'brokers', 'coordination', 'partitions', 'log-dirs', 'reassigning', ...alsoLooks],
    budget: { expected: seconds(5), deadline: minutes(5), grows: true },
    resolve: async (world) => {
      await loss.read(world)
      return { target: { brokers: through() } }
    },
    preview: ({ brokers }, commands) => ({
      sentence: `check that ${brokers.length === 0 ? '' : `broker ${brokers.join(', ')} and `}the whole cluster ${brokers.length === 0 ? 'is' : 'are'} healthy`,
      changes: [],
      commands: [
        commands.kafka('kafka-topics', ['--describe', '--under-replicated-partitions']),
        commands.kafka('kafka-topics', ['--describe', '--unavailable-partitions']),
      ],
    }),
    expect: (now) => now,
    examined: (now) => examined(checks(now).filter(({ id, result }) => !BESIDES.has(id) && result === 'PASS').length, 'check'),
    done: (now, { brokers }) => {
      const progress = verified(now, brokers, checks(now))
      const lost = progress.state === 'done' ? loss.judge(now) : null
      return lost?.known === true ? { ...progress, detail: `${progress.detail}; ${plural(lost.value, 'record')} lost (${lost.by})` } : progress
    },
    loss: loss.judge,
  })
}

const verified = (now: Survey, brokers: readonly number[], all: readonly Check[]): Progress => {
  const needed = all.filter(({ id }) => !BESIDES.has(id))
  const checks = needed.filter(({ result }) => result !== 'NOT_CHECKED')
  const besides = failing(all.filter(({ id }) => BESIDES.has(id) && id !== BALANCE))
  const silent = brokers.filter((broker) => !canaryThrough(now, broker))
  const wrong = [...failing(checks), ...(silent.length === 0 ? [] : [`no canary record came back through broker ${few(silent)}`])]
  const measure = { done: checks.length + 1 - wrong.length, total: checks.length + 1, unit: 'checks' }
  return wrong.length === 0
    ? {
        state: 'done',
        detail: `${measure.total} checks passed${skipped(needed)}${besides.length > 0 ? `; also: ${besides.join('; ')}` : ''}${earlier(checks)}`,
        measure,
      }
    : { state: 'under-way', detail: wrong.join('; '), measure }
}

interface Sample {
  readonly since: Instant
  /** null: the incarnation could not be read. */
  readonly brokers: readonly { readonly id: number; readonly incarnation: string | null }[]
}

/** One slow answer must not decide whether a broker was restarted. */
const LOOKS = 10

/** Compares two samples an interval apart, and every survey between them. The result is reported separately, outside the RTO. */
export const checkStability = (proof: Omit<Proof, 'loss'> & { readonly interval: Millis }): Step => {
  const { through, alsoLooks = [], interval } = proof
  const judged = judging(proof)
  return look<Sample>({
    id: 'check-stability',
    title: `Check that the cluster stays healthy for ${formatDuration(interval)}`,
    why: 'A node that comes back and fails again has not recovered.',
    effect: 'read',
    proves: 'stability',
    aspects: ['members', 'brokers', 'coordination', 'partitions', 'reassigning', ...alsoLooks],
    budget: { expected: interval, deadline: interval + minutes(2), grows: true },
    resolve: async (world) => {
      for (let looks = 1; ; looks += 1) {
        const now = await world.survey()
        const brokers = through().map((id) => ({ id, incarnation: incarnationOf(now, id) }))
        const blind = brokers.filter(({ incarnation }) => incarnation === null).map(({ id }) => id)
        if (blind.length === 0 || isProjected(now)) return { target: { since: now.takenAt, brokers } }
        if (looks === LOOKS) return { unknown: `kdr cannot tell when broker ${few(blind)} started`, hint: 'kdr doctor' }
        await world.clock.sleep(seconds(1))
      }
    },
    preview: () => ({ sentence: `watch the cluster for ${formatDuration(interval)}`, changes: [], commands: [] }),
    expect: (now) => now,
    done: (now, { since, brokers }) => {
      const checks = judged(now)
      const wrong = failing(checks.filter(({ id }) => !BESIDES.has(id))).join('; ')
      const settled = wrong === '' && now.takenAt - since >= interval
      const skewed = failing(checks.filter(({ id }) => id === BALANCE)).map((words) => `; also: ${words}`)
      const detail = settled ? `healthy for ${formatDuration(now.takenAt - since)}${skewed.join('')}` : wrong === '' ? 'healthy so far' : wrong
      const restarted = brokers.filter(({ id, incarnation }) => ![null, incarnation].includes(incarnationOf(now, id))).map(({ id }) => id)
      if (restarted.length > 0) return { state: 'under-way', detail, hopeless: `broker ${few(restarted)} restarted during the check` }
      return settled ? { state: 'done', detail } : { state: 'under-way', detail }
    },
  })
}

const incarnationOf = (now: Survey, id: number): string | null => {
  const incarnation = brokerOf(now, id)?.incarnation
  return incarnation?.known === true ? incarnation.value.toString() : null
}
