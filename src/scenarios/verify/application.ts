// The checks of the applications: they answer, an event passes through them, and consumers keep up.

import { patternOf } from '../../backup/create/select-topics.ts'
import type { Decision } from '../../engine/step.ts'
import { wordsOf } from '../../errors.ts'
import { few } from '../../judgement/diagnosis/evidence.ts'
import { factsOf, outcomeOf } from '../../judgement/diagnosis/rows.ts'
import { applicationsFail } from '../../judgement/diagnosis/service-rows.ts'
import { failed, passed, unseen } from '../../judgement/health/check.ts'
import type { Graded } from '../../judgement/health/graded.ts'
import { checkLag, type LagSample, lagsIn } from '../../judgement/health/lag.ts'
import { examined } from '../../model/evidence.ts'
import { unknown } from '../../model/known.ts'
import type { ApplicationRole } from '../../model/rebuild.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import type { Unable } from '../../steps/checks/reported.ts'
import { EVENT, type Troubles } from '../../steps/services/check-applications.ts'
import { minutes, plural, seconds } from '../../units.ts'
import { judging } from './judging.ts'
import type { PartReport, VerifyOptions } from './options.ts'
import type { Brokers } from './proven-quorum.ts'

const SAMPLES = 3
/** A busy coordinator may answer late once. */
const TRIES = 3
const PAUSE = seconds(2)
const METADATA_TIMEOUT = minutes(1)

interface Named {
  readonly name: string
  readonly role: ApplicationRole
}

/** The configured applications, otherwise those that the platform shows. Registry and Connect belong to the system. */
export const applicationsIn =
  ({ applications }: Pick<VerifyOptions, 'applications'>) =>
  (now: Survey): readonly Named[] => {
    const seen = now.applications.known ? now.applications.value : []
    if (applications.length === 0) return seen.filter(({ role }) => role === 'application')
    return applications.map(({ name }) => ({ name, role: seen.find((each) => each.name === name)?.role ?? 'application' }))
  }

const sampleLag = async (world: ReadWorld, { thresholds }: VerifyOptions): Promise<readonly LagSample[] | { readonly why: string }> => {
  const ignored = thresholds.ignoreGroups.map(patternOf)
  const samples: LagSample[] = []
  for (let tries = 1; ; ) {
    const { progress, takenAt: at } = await world.survey(['progress'])
    if (!progress.known) {
      if (tries === TRIES) return progress
      tries += 1
      await world.clock.sleep(PAUSE)
      continue
    }
    samples.push({ at, groups: progress.value.filter(({ group }) => !ignored.some((pattern) => pattern.test(group))) })
    if (samples.length === SAMPLES) return samples
    world.tell({ detail: `sample ${samples.length} of ${SAMPLES} of consumer lag`, measure: { done: samples.length, total: SAMPLES, unit: 'samples' } })
    await world.clock.sleep(thresholds.lagInterval)
  }
}

interface Found {
  readonly checks: readonly Graded[]
  readonly notChecked: PartReport['notChecked']
}

/** Without a health URL, kdr knows only what the platform says. */
const unasked = (names: readonly string[], { applications }: VerifyOptions): string => {
  const without = names.filter((name) => !applications.some((each) => each.name === name && each.health.length > 0))
  return without.length === 0 ? '' : `; only the platform was asked about ${few(without)}: no health URL is configured`
}

const health = (now: Survey, options: VerifyOptions, troubles: Troubles, why: string | undefined): Found => {
  const names = applicationsIn(options)(now).map(({ name }) => name)
  const row = { id: 'applications', title: 'Every application is ready and healthy', source: 'health URLs, platform' }
  if (names.length === 0) {
    const found = now.applications.known ? 'kdr found none' : `kdr cannot find them: ${now.applications.why}`
    return { checks: [], notChecked: [{ what: 'Applications', why: `none is configured, and ${found}` }] }
  }
  const wrong = names.flatMap((name) => (troubles.has(name) ? [`${name}: ${troubles.get(name)}`] : []))
  if (wrong.length > 0) return { checks: [{ ...row, ...failed(wrong.join('; ')) }], notChecked: [] }
  if (why !== undefined) return { checks: [{ ...row, ...unseen(why) }], notChecked: [] }
  return {
    checks: [{ ...row, ...passed(examined(names.length, 'application'), `${plural(names.length, 'application')}${unasked(names, options)}`) }],
    notChecked: [],
  }
}

/** Containers and pods beside Kafka, as far as the platform shows them. */
const services = (now: Survey): readonly Graded[] => {
  if (!now.members.known || !now.members.value.some(({ roles }) => roles.includes('service'))) return []
  return [{ id: 'services', title: 'No service beside Kafka has failed', ...outcomeOf(applicationsFail.ask(factsOf(now, {}))), source: now.members.by }]
}

const event = ({ event: wanted }: VerifyOptions, troubles: Troubles, why: string | undefined): Found => {
  if (wanted === null) return { checks: [], notChecked: [{ what: 'Test event', why: 'not configured: set event' }] }
  const trouble = troubles.get(EVENT)
  const row = { id: 'event', title: 'A test event arrives in its topic', source: wanted.topic }
  if (trouble !== undefined) return { checks: [{ ...row, ...failed(trouble) }], notChecked: [] }
  const outcome = why === undefined ? passed(examined(1, 'test event'), `${wanted.topic} has it`) : unseen(why)
  return { checks: [{ ...row, ...outcome }], notChecked: [] }
}

/** Brokers silently leave out the offsets of topics that the principal may not describe. A failure that kdr has seen stays one. */
const unlessHidden = async (kafka: Brokers, { clock }: ReadWorld, checks: readonly Graded[]): Promise<readonly Graded[]> => {
  const complete = await kafka.metadata(clock.deadline(METADATA_TIMEOUT)).then(
    (view) => view.complete,
    (error: unknown) => unknown(wordsOf(error), 'Metadata'),
  )
  if (complete.known) return checks
  const hidden = unseen(`the offsets of topics that may be hidden: ${complete.why}`)
  return checks.map((check) => (check.id === 'group-state' || check.result === 'FAIL' || check.result === 'UNKNOWN' ? check : { ...check, ...hidden }))
}

export const judgeApplication = (options: VerifyOptions, kafka: Brokers, troubles: Troubles, unable: Unable): Decision<PartReport> =>
  judging('application', options, {
    title: 'Check applications and consumer lag',
    why: 'A healthy cluster is of no use while consumers stand still.',
    budget: { expected: options.thresholds.lagInterval * (SAMPLES - 1), deadline: options.thresholds.lagInterval * SAMPLES + minutes(5) },
    judge: async (world) => {
      const now = await world.survey(['members', 'applications'])
      const samples = await sampleLag(world, options)
      const parts = [health(now, options, troubles, unable.get('ask-applications')), event(options, troubles, unable.get('send-event'))]
      return {
        now,
        checks: [...services(now), ...parts.flatMap(({ checks }) => checks), ...(await unlessHidden(kafka, world, checkLag(samples)))],
        notChecked: parts.flatMap(({ notChecked }) => notChecked),
        groups: 'why' in samples ? [] : lagsIn(samples),
      }
    },
  })
