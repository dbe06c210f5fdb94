// Fails a simulated run in which a task, a guard, a loop or a choice looks at a fact that no survey was asked to read.
// Such a fact is unknown or omitted on every cluster, so the code that depends on it would never work.
import { isWriteTask, type Runbook, type Task } from '../../src/engine/task.ts'
import { isUnknownBecause, type Known } from '../../src/model/known.ts'
import { DIAGNOSIS_ASPECTS, type Survey, type SurveyAspect } from '../../src/model/survey.ts'
import type { SurveyTaker } from '../../src/survey/observe.ts'
import { mapParts } from './map-parts.ts'

type OptionalField = { [Field in keyof Survey]-?: undefined extends Survey[Field] ? Field : never }[keyof Survey]

/**
 * The aspects that read each optional field, and whether later surveys keep it. Null: its absence does not depend on
 * an aspect. A new optional field does not compile until it is listed here.
 */
const OPTIONAL_FIELDS: Record<OptionalField, { aspects: SurveyAspect[]; isKept: boolean } | null> = {
  tiered: { aspects: ['tiered', 'first-records'], isKept: true },
  restoreSigns: { aspects: ['restore-signs'], isKept: false },
  refusal: { aspects: ['refusal'], isKept: false },
  fullDiskUsage: { aspects: ['full-disk-usage'], isKept: false },
  declarations: { aspects: ['declarations'], isKept: true },
  deniedPartitions: { aspects: ['transactions'], isKept: false },
  disagreements: { aspects: ['agreement'], isKept: false },
  stuckDeletions: { aspects: ['agreement'], isKept: false },
  uncomparedPartitions: { aspects: ['agreement'], isKept: false },
  coordinators: { aspects: ['coordinators'], isKept: false },
  // The diagnosis of every survey looks at it, and it is as old as the survey's nodes.
  volumeDeletion: null,
  nodePools: null,
  writeTest: null,
  capabilities: null,
  isAnonymous: null,
  pair: null,
  projectedCopies: null,
  projectedLosses: null,
  metadataVersion: null,
  unfinishedChecks: null,
}

/** A symbol survives the copies that the engine makes of a survey, and stays out of JSON. */
const OMITTED = Symbol('the optional fields that were not asked for')
type MarkedSurvey = Survey & { readonly [OMITTED]?: readonly string[] }

const markOmittedFields =
  (observe: SurveyTaker): SurveyTaker =>
  async (aspects, base: MarkedSurvey | null, ...rest) => {
    const omitted = Object.entries(OPTIONAL_FIELDS).flatMap(([field, source]) => {
      const isKept = source?.isKept && base !== null && !base[OMITTED]?.includes(field)
      return source === null || isKept || source.aspects.some((aspect) => aspects.includes(aspect)) ? [] : [field]
    })
    return Object.assign(await observe(aspects, base, ...rest), { [OMITTED]: omitted })
  }

export const UNASKED_FACT = 'has not asked a survey for it'

/** Leads from a survey with traps back to the one without. */
const originals = new WeakMap<Survey, Survey>()

/**
 * `asked` has the aspects that the reader has named. A dry run and the quick surveys of a wait may lack those too, which
 * is no fault of the reader.
 */
const createTrapSetter = (reader: string, asked: readonly SurveyAspect[] = []) => {
  const isAsked = (field: string): boolean =>
    asked.some((aspect) => aspect === field || OPTIONAL_FIELDS[field as OptionalField]?.aspects.includes(aspect))
  const trapped = new WeakMap<Survey, Survey>()
  const buildTrap = (field: string): PropertyDescriptor => ({
    enumerable: false,
    get: () => {
      throw new Error(`${reader} looks at the fact ${field}, but ${UNASKED_FACT}: add its aspect`)
    },
  })
  const setTraps = (now: MarkedSurvey): Survey => {
    const copy: Record<string, unknown> = { ...now }
    for (const [field, fact] of Object.entries(now))
      if (fact && isUnknownBecause(fact as Known<unknown>, 'not-asked') && !isAsked(field))
        copy[field] = Object.defineProperty({ ...fact, toJSON: () => fact }, 'known', buildTrap(field))
    for (const field of now[OMITTED] ?? [])
      if (!(field in now) && !isAsked(field)) Object.defineProperty(copy, field, buildTrap(field))
    return copy as unknown as Survey
  }
  // Polls compare surveys, so the same survey gets the same copy.
  return (now: Survey): Survey => {
    // A test may compose a run from the runbook of another, which has its traps already.
    if (originals.has(now)) return now
    const copy = trapped.get(now) ?? setTraps(now)
    trapped.set(now, copy)
    originals.set(copy, now)
    return copy
  }
}

const JUDGING_FUNCTIONS = ['done', 'track', 'shortfalls', 'coverage', 'loss', 'lossWindow', 'examined'] as const

const trapTask = (step: Task): Task => {
  const reader = `the task ${step.id}`
  const traps = new Map<string, (now: Survey) => Survey>()
  const trap = (now: Survey, asked: readonly SurveyAspect[] = []): Survey => {
    // Such a survey goes to the operation `diagnose`, which is exempt like `world.diagnose` below.
    if (DIAGNOSIS_ASPECTS.every((aspect) => asked.includes(aspect))) return now
    const setTraps = traps.get(`${asked}`) ?? createTrapSetter(reader, asked)
    traps.set(`${asked}`, setTraps)
    return setTraps(now)
  }
  const withTraps =
    <T>(judge: (now: Survey, target: unknown) => T, asked?: readonly SurveyAspect[]) =>
    (now: Survey, target: unknown) =>
      judge(trap(now, asked), target)
  return {
    ...step,
    ...Object.fromEntries(
      JUDGING_FUNCTIONS.flatMap((name) => (step[name] ? [[name, withTraps<unknown>(step[name], step.aspects)]] : [])),
    ),
    ...(isWriteTask(step) && { guards: step.guards.map((guard) => ({ ...guard, check: withTraps(guard.check) })) }),
    resolve: (world) =>
      step.resolve({
        ...world,
        survey: (aspects, selectWanted) => world.survey(aspects, selectWanted).then((now) => trap(now, aspects)),
        // A task wants to know which servers have failed. The diagnosis skips its other checks without their aspects.
        diagnose: (now) => world.diagnose(originals.get(now) ?? now),
      }),
  }
}

export const forbidUnaskedFacts = <Options>(scenario: Runbook<Options>, observe: SurveyTaker) => ({
  observe: markOmittedFields(observe),
  scenario: {
    ...scenario,
    steps: (options: Options) =>
      mapParts(scenario.steps(options), {
        step: trapTask,
        loop: (loop) => ({ ...loop, items: (now) => loop.items(createTrapSetter(`the loop ${loop.id}`)(now)) }),
        choice: (choice) => ({
          ...choice,
          pick: (now) => choice.pick(createTrapSetter(`the choice ${choice.id}`)(now)),
        }),
      }),
  },
})
