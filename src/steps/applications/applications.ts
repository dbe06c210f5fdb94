// The tasks that stop and start the applications in a rebuild after a complete loss. kdr stops them while the cluster
// is empty, because they would create topics with wrong settings, and write to topics that are being restored.
// Afterwards it starts them in order, each after the previous one is healthy. If an application does not come back, the
// report names it, and the others start without it.
//
// An application's `savedReplicas` field is the number of instances that it had when kdr stopped it. A "pattern"
// is an entry of the configuration that selects several applications.

import { pick, unique } from '../../collections.ts'
import { act, type Decision, decide, doneWith, type Guard, type Task, type TaskProgress } from '../../engine/task.ts'
import { errorMessage } from '../../errors.ts'
import { buildDiagnosisFacts } from '../../judgement/diagnosis/rules.ts'
import { connectFailureRule } from '../../judgement/diagnosis/services.ts'
import { joinTruncated, joinTruncatedBy } from '../../judgement/findings.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { buildForcibleRefusal, buildForcibleUnknown, checkApplicationClaims } from '../../judgement/guards/platform.ts'
import { mayHoldLastSchemas } from '../../judgement/schema-registry.ts'
import { advise, adviseDoctor, type Message, spellCommands } from '../../model/advice.ts'
import { explainUnread, hasFacts, type SurveyWith } from '../../model/facts.ts'
import { nameCommand } from '../../model/kdr-command.ts'
import { known, valueForDisplay } from '../../model/known.ts'
import { isUnansweredChange } from '../../model/missed-answers.ts'
import { adviseToolPause } from '../../model/node.ts'
import {
  type ApplicationRole,
  describeLeftOut,
  isNamedBy,
  isSwitchedOffInPattern,
  type KafkaApplication,
} from '../../model/rebuild.ts'
import type { Survey, SurveyAspect } from '../../model/survey.ts'
import { poll } from '../../ports/retry.ts'
import type { ReadWorld, WriteWorld } from '../../ports/world.ts'
import { projectApplication } from '../../survey/projection.ts'
import { formatDuration, type Millis, minutes, plural, seconds } from '../../units.ts'
import { checkRegistryServing, withAllInstancesServing } from '../registry/restart.ts'
import { listMemoryRisks, type RegistryMemory } from '../registry/save-memory.ts'
import { isRegistrySwitchedOff, omitSwitchedOffInstances, STOPPED_REGISTRY_ADVICE } from './switched-off.ts'

interface CountedApplication extends Pick<KafkaApplication, 'name' | 'role'> {
  /** The number of instances to start again, or null if it is not known. */
  readonly count: number | null
}

export interface FoundApplications {
  readonly applications: readonly CountedApplication[]
  /** Applications that the configuration names but the platform does not have. */
  readonly missing: readonly string[]
}

export interface ApplicationsDecision extends Decision<FoundApplications> {
  /** The platform's error for each application that this process could not start. A resumed run tries again. */
  readonly startErrors: Map<string, string>
}

type ApplicationSurvey = SurveyWith<'applications'>

const selectApplicationFacts =
  ({ platform }: ReadWorld) =>
  ({ applications }: Survey) =>
    platform.rebuild === null ? [] : [applications]

/** Surveys the applications, and asks again if a platform that lists them does not answer. */
export const surveyApplications = (world: ReadWorld): Promise<Survey> =>
  world.survey(['applications'], selectApplicationFacts(world))

const findSurveyedApplication = ({ applications }: ApplicationSurvey, name: string): KafkaApplication | undefined =>
  applications.value.find((each) => each.name === name)

/**
 * Whether kdr can scale the application. If it cannot, and the operator forces the run to go on, the application keeps
 * running.
 */
const isScalable = (now: ApplicationSurvey, name: string): boolean =>
  findSurveyedApplication(now, name)?.isUnscalable !== true

const isApplicationScaledUp = (now: ApplicationSurvey, name: string): boolean =>
  isScalable(now, name) && (findSurveyedApplication(now, name)?.replicas ?? 0) > 0

/** Returns the number of instances to start again: the one stored when kdr stopped it, or else the current one. */
const getOriginalReplicas = ({ savedReplicas, replicas }: KafkaApplication): number | null =>
  savedReplicas ?? (replicas > 0 ? replicas : null)

export const formatInstances = (name: string, count: number): string =>
  count === 1 ? name : `${name} (${count} instances)`

const describeApplications = ({ applications, missing }: FoundApplications): string => {
  const descriptions = applications.map(({ name, count }) =>
    count === null ? `${name} (already stopped, and stays so)` : formatInstances(name, count),
  )
  const found = descriptions.length === 0 ? 'none that kdr stops by itself' : joinTruncated(descriptions, 10)
  return missing.length === 0 ? found : `${found}; missing: ${joinTruncated(missing)}`
}

/** Builds the task that finds the applications. `order` has their names in start order, and may be empty. */
export const discoverApplications = (order: readonly string[]): ApplicationsDecision => ({
  startErrors: new Map(),
  ...decide<FoundApplications>({
    id: 'find-applications',
    title: 'Find the applications that use Kafka',
    // Hide the usual result, because the question before the next task lists the applications anyway.
    isRoutine: ({ applications, missing }) =>
      applications.length > 0 && missing.length === 0 && applications.every(({ count }) => count !== null),
    why: 'kdr counts their instances before it stops them, and later starts the same number again.',
    aspects: ['applications'],
    budget: { expected: seconds(5) },
    resolve: async (world) => {
      const { applications } = await world.survey()
      if (!applications.known)
        return {
          unknown: `the applications could not be read: ${applications.why}`,
          hint: applications.hint ?? adviseDoctor(),
        }

      const rank = (application: KafkaApplication) => {
        const position = order.findIndex((entry) => isNamedBy(entry, application))
        return position < 0 ? order.length : position
      }

      // Leave out an application that has finished its work, unless the configuration names it. Also leave out one that
      // a pattern selects, but that a person has scaled to 0.
      const found = applications.value
        .filter((each) => (!each.finished || order.includes(each.name)) && !isSwitchedOffInPattern(each))
        .sort((a, b) => rank(a) - rank(b))
        .map((each): CountedApplication => ({ name: each.name, role: each.role, count: getOriginalReplicas(each) }))
      const missing = order.filter((entry) => !applications.value.some((each) => isNamedBy(entry, each)))
      return { target: { applications: found, missing } }
    },
    summary: describeApplications,
  }),
})

/**
 * Replaces each pattern in the list by the applications that it selects. The list has patterns in a failover, which
 * takes it directly from the configuration.
 */
const expandPatterns = ({ applications }: FoundApplications, now: ApplicationSurvey): readonly CountedApplication[] =>
  applications.flatMap((entry) => {
    const selected = now.applications.value.filter(({ selectedBy }) => selectedBy?.pattern === entry.name)
    return selected.length === 0 ? [entry] : selected.map(({ name }) => ({ ...entry, name }))
  })

/** Returns the found applications, plus those that the deployment has created since and keeps scaled to 0. */
const includeNewApplications = (
  found: FoundApplications,
  now: ApplicationSurvey,
): readonly Pick<CountedApplication, 'name' | 'role'>[] => {
  const applications = expandPatterns(found, now)
  const created = now.applications.value.filter(
    ({ name, savedReplicas }) => savedReplicas !== null && applications.every((each) => each.name !== name),
  )
  return [...applications, ...created]
}

/** Whether the rebuild still has to start a user's application. It may have to if kdr cannot see them. */
export const mayStartApplications = (now: Survey, found: Decision<FoundApplications>): boolean =>
  !hasFacts(now, 'applications') ||
  now.applications.value.some(
    ({ name, role, replicas, savedReplicas, finished }) =>
      role === 'application' &&
      replicas === 0 &&
      !finished &&
      Boolean(savedReplicas ?? found.value().applications.find((each) => each.name === name)?.count),
  )

/** Whether the rebuild stops and starts a Schema Registry. It starts none that a person has stopped. */
export const restartsRegistry = (found: Decision<FoundApplications>): boolean =>
  found.valueOrNull()?.applications.some(({ role, count }) => role === 'schema-registry' && count !== null) === true

/**
 * Returns why the restored records can no longer be compared with the backup: an application has started and may have
 * written new ones. Returns null unless kdr sees that one has started, so that the comparison is made.
 */
export const findApplicationSkipReason = (now: Survey, found: Decision<FoundApplications>): string | null => {
  if (!hasFacts(now, 'applications')) return null
  const startedApplication = found
    .value()
    .applications.find(
      ({ name, count }) =>
        isApplicationScaledUp(now, name) || (count !== null && findSurveyedApplication(now, name)?.finished),
    )
  return startedApplication === undefined
    ? null
    : `${startedApplication.name} runs again and may have written new records; an earlier step has verified the restore`
}

interface StopApplicationsTarget {
  readonly applications: readonly Pick<KafkaApplication, 'name' | 'version' | 'replicas'>[]
  /** Whether none of them has an instance, so that kdr only keeps them from starting. */
  readonly areAbsent: boolean
  readonly unscalable: readonly string[]
  /** What the patterns of the configuration leave out, one line for each pattern. */
  readonly leftOut: readonly string[]
}

type ScaledApplications = readonly Pick<KafkaApplication, 'name' | 'replicas'>[]

const MAX_NAMES_IN_SENTENCE = 10

const describeReplicas = (applications: ScaledApplications): string =>
  joinTruncatedBy(applications, ({ name, replicas }) => formatInstances(name, replicas), MAX_NAMES_IN_SENTENCE)

/**
 * Returns a line with the applications that do not fit into the question's first sentence. All are shown, because a
 * pattern may select more than the operator expects.
 */
const describeRemaining = (applications: ScaledApplications): readonly string[] => {
  const rest = applications.slice(MAX_NAMES_IN_SENTENCE).map(({ name, replicas }) => formatInstances(name, replicas))
  return rest.length === 0 ? [] : [`also ${rest.join(', ')}`]
}

/**
 * Refuses if a tool manages an application and would scale it up again during the restore. Helm passes, because it does
 * that only at the next upgrade.
 */
const applicationUnmanagedGuard: Guard<StopApplicationsTarget> = defineGuard({
  name: 'OWNER',
  needs: ['applications'],
  check: (now, { applications }) =>
    applications.map(({ name }) => {
      const owner = findSurveyedApplication(now, name)?.owner
      if (owner?.known === false)
        return buildForcibleUnknown('OWNER', `kdr cannot see which tool manages ${name}: ${owner.why}`, [name])
      if (owner === undefined || owner.value === null || owner.value.pause === null) return null

      const instead = adviseToolPause(owner.value)
      return buildForcibleRefusal(
        'OWNER',
        `${name} is managed by ${owner.value.name}, which would scale it up again`,
        [name],
        instead,
      )
    }),
})

/** Refuses if scaling an application to 0 would delete its volume claims. */
const applicationClaimsGuard: Guard<StopApplicationsTarget> = defineGuard({
  name: 'CLAIMS',
  needs: ['applications'],
  check: (now, { applications }) =>
    applications.flatMap(({ name }) => findSurveyedApplication(now, name) ?? []).map(checkApplicationClaims),
})

/** A rebuild has saved the registry's memory, and warns only where it could not. A failover saves none. */
const warnOfSchemasInMemory = (
  now: Survey,
  { applications }: StopApplicationsTarget,
  rebuild: RebuildState | null,
): readonly string[] => {
  if (!hasFacts(now, 'applications')) return []
  if (applications.every(({ name }) => findSurveyedApplication(now, name)?.role !== 'schema-registry')) return []
  if (rebuild !== null) return listMemoryRisks(rebuild.memory.value())
  return mayHoldLastSchemas(now)
    ? [
        `first run ${nameCommand('schemas export')}: the stop of the Schema Registry erases the schemas that are newer than the backup`,
      ]
    : []
}

export const checkApplicationsStopped = (
  now: ApplicationSurvey,
  { applications }: Pick<StopApplicationsTarget, 'applications'>,
): TaskProgress => {
  const notScaled = applications.filter(({ name }) => isApplicationScaledUp(now, name)).map(({ name }) => name)
  if (notScaled.length > 0)
    return { state: 'not-started', detail: `${joinTruncated(notScaled)} is not scaled to 0 yet` }

  const running = applications.filter(({ name }) => {
    const ready = findSurveyedApplication(now, name)?.ready
    return isScalable(now, name) && ready?.known === true && ready.value > 0
  })
  const stopped = applications.filter(({ name }) => isScalable(now, name))
  const areAbsent = applications.every(({ name }) => findSurveyedApplication(now, name)?.isAbsent)
  return running.length === 0
    ? {
        state: 'done',
        detail: `${plural(stopped.length, 'application')} ${areAbsent ? 'kept from starting' : 'stopped'}`,
      }
    : { state: 'under-way', detail: `${joinTruncated(running.map(({ name }) => name))} is still stopping` }
}

/** Says why a task must not run because the cluster is no longer lost, or returns null. */
export type StillLostCheck = (
  world: ReadWorld,
  stepId: string,
) => Promise<{ readonly blocked: string; readonly hint: Message } | null>

const STOP_APPLICATIONS_ID = 'hold-applications'

/** What the task that stops the applications needs to know if it is part of a rebuild. */
interface RebuildState {
  /** Whether every record is back, so that no application needs to stop. */
  readonly isRestored: () => boolean
  readonly checkStillLost: StillLostCheck
  readonly memory: Decision<RegistryMemory>
}

/** Builds the task that stops the applications. `rebuild` is null in a failover, which does not start them again. */
export const stopApplications = (
  found: Pick<Decision<FoundApplications>, 'value'>,
  rebuild: RebuildState | null,
): Task =>
  act<StopApplicationsTarget>({
    id: STOP_APPLICATIONS_ID,
    title: 'Stop the applications until Kafka has its data again',
    brief: true,
    why:
      'Applications that find an empty cluster create its topics with the wrong settings, ' +
      'and write into topics that kdr is restoring.',
    effect: 'stop',
    recheckOnResume: true,
    aspects: ['applications'],
    guards: [applicationUnmanagedGuard, applicationClaimsGuard],
    warnings: (now, target) => warnOfSchemasInMemory(now, target, rebuild),
    budget: { expected: seconds(30), deadline: minutes(10) },
    resolve: async (world) => {
      if (rebuild?.isRestored()) return { nothing: 'every record is already restored' }
      const now = await world.survey()
      if (!hasFacts(now, 'applications')) return explainUnread(now, 'applications')
      const { applications } = now

      const names = new Set(expandPatterns(found.value(), now).map(({ name }) => name))
      // The applications stop in the reverse of the order in which the platform lists them.
      const running = applications.value.filter(({ name, replicas }) => names.has(name) && replicas > 0).reverse()
      if (running.length === 0) return { nothing: 'no application runs' }

      const refusal = await rebuild?.checkStillLost(world, STOP_APPLICATIONS_ID)
      if (refusal) return refusal
      return {
        target: {
          applications: running.map(({ name, version, replicas }) => ({ name, version, replicas })),
          areAbsent: running.every(({ isAbsent }) => isAbsent),
          unscalable: running.flatMap(({ name, isUnscalable }) => (isUnscalable ? [name] : [])),
          leftOut: describeLeftOut(running),
        },
      }
    },
    stopsNothing: ({ areAbsent }) => areAbsent,
    preview: ({ applications, areAbsent, unscalable, leftOut = [] }) => ({
      sentence: areAbsent
        ? `keep ${describeReplicas(applications)} from starting`
        : `stop ${describeReplicas(applications)}`,
      changes: [
        ...describeRemaining(applications),
        ...leftOut,
        ...(rebuild === null ? [] : ['kdr starts these instances once the records are back']),
        ...unscalable.map((name) => `${name} keeps running: kdr cannot scale it`),
      ],
    }),
    act: async (world, { applications, unscalable }, signal) => {
      const { builder } = world.change.platform
      for (const application of applications)
        if (!unscalable.includes(application.name)) await builder?.hold(application, signal)
    },
    expect: (now, { applications }) =>
      applications.reduce(
        (survey, { name, replicas }) =>
          projectApplication(survey, name, { replicas: 0, savedReplicas: replicas, ready: known(0, 'projected') }),
        now,
      ),
    done: doneWith(['applications'], checkApplicationsStopped),
  })

const isApplicationReady = ({ replicas, ready }: KafkaApplication): boolean =>
  replicas > 0 && ready.known && ready.value >= replicas

/** The health URLs of each application, by its name. */
export type ApplicationHealthUrls = ReadonlyMap<string, readonly string[]>

/** How long an application may take to become ready. A rollout that pulls images takes minutes. */
const APPLICATION_READY_TIMEOUT_MS: Millis = minutes(10)
const APPLICATION_READY_INTERVAL_MS = seconds(2)

interface ApplicationRoleSpec extends Pick<Task, 'id' | 'title' | 'why'> {
  /** The aspects of a survey that `findProblem` needs. */
  readonly aspects: readonly SurveyAspect[]
  /** Returns why the service does not work although its instances are ready, or null if it works. */
  readonly findProblem?: (now: Survey) => Message | null
  /** The survey as it will be when the service works, apart from its own instances. */
  readonly expect?: (now: Survey) => Survey
}

const ROLE_SPECS: Readonly<Record<ApplicationRole, ApplicationRoleSpec>> = {
  'schema-registry': {
    id: 'start-registry',
    title: 'Start the Schema Registry',
    why: 'Applications and connectors need the schemas to decode records.',
    aspects: ['members', 'registry'],
    findProblem: (now) => {
      const { state, detail } = checkRegistryServing(now)
      return state === 'done' || (now.registry.known && now.registry.value === null) ? null : detail
    },
    expect: withAllInstancesServing,
  },
  connect: {
    id: 'start-connect',
    title: 'Start Kafka Connect, with every task',
    why: 'A connector may be RUNNING while each of its tasks has failed.',
    aspects: ['members', 'connect'],
    findProblem: (now) => {
      const { holds, because } = connectFailureRule.evaluate(buildDiagnosisFacts(now, {}))
      return holds === false ? null : because
    },
  },
  application: {
    id: 'start-applications',
    title: 'Start the applications in their order',
    why: 'Consumers start first and producers last. Each one starts when the one before it is ready.',
    aspects: [],
  },
}

const checkHealthUrls = async (
  world: WriteWorld,
  urls: readonly string[],
  signal: AbortSignal,
): Promise<string | null> => {
  for (const url of urls) {
    const status = await world.change.services.health(url, signal).catch(errorMessage)
    if (typeof status === 'string') return status
    if (status < 200 || status > 299) return `${url} answers HTTP ${status}`
  }
  return null
}

/**
 * An application that should be running. It has a `count` only if this run has started it; in that case it also counts
 * as back if it has finished its work and exited.
 */
export type ExpectedApplication = Pick<CountedApplication, 'name' | 'role'> & Partial<CountedApplication>

/** Explains why the application is not back, or returns null if it is. */
export const findApplicationProblem = async (
  world: WriteWorld,
  { name, role, count }: ExpectedApplication,
  healthUrls: ApplicationHealthUrls,
  signal: AbortSignal,
): Promise<Message | null> => {
  const now = await world.survey(['applications', ...ROLE_SPECS[role].aspects], selectApplicationFacts(world))
  if (!hasFacts(now, 'applications')) {
    // Some platforms do not list applications. Go by the health URLs, if there are any.
    const ownUrls = healthUrls.get(name) ?? []
    return ownUrls.length === 0 ? explainUnread(now, 'applications').unknown : checkHealthUrls(world, ownUrls, signal)
  }
  const application = findSurveyedApplication(now, name)
  if (application === undefined) return 'the platform does not have it'

  const urls = healthUrls.get(name) ?? healthUrls.get(application.selectedBy?.pattern ?? name) ?? []
  if (application.finished) return count ? checkHealthUrls(world, urls, signal) : 'it has ended'
  if (application.replicas === 0)
    return application.savedReplicas === null ? 'the number of instances it had is not known' : 'it is still stopped'
  if (!isApplicationReady(application))
    return `${valueForDisplay(application.ready, 'an unknown number')} of ${application.replicas} ready`

  // If each instance is listed separately (as processes are), check the service only after the last one has started.
  const hasStoppedPeers = now.applications.value.some(
    (each) => each.role === role && each.replicas === 0 && each.savedReplicas !== null,
  )
  // Only a rebuild passes a `count`. It leaves the instances stopped that a person has stopped.
  const judged = count ? omitSwitchedOffInstances(now) : now
  return (
    (hasStoppedPeers ? null : ROLE_SPECS[role].findProblem?.(judged)) ?? (await checkHealthUrls(world, urls, signal))
  )
}

const withApplicationStarted = (now: Survey, { name, replicas }: ScaledApplications[number]): Survey =>
  projectApplication(now, name, { replicas, savedReplicas: null, ready: known(replicas, 'projected') })

/**
 * Returns a copy of `world` whose surveys always include this application. A workload that the rebuild has created may
 * not use Kafka, and once it runs, the platform lists it only when asked for it by name.
 */
const withNamedApplication = (world: WriteWorld, name: string, signal: AbortSignal): WriteWorld => ({
  ...world,
  survey: async (...aspects) => {
    const now = await world.survey(...aspects)
    if (!hasFacts(now, 'applications') || findSurveyedApplication(now, name) !== undefined) return now
    return {
      ...now,
      applications: known((await world.platform.rebuild?.applications([name], signal)) ?? [], now.applications.by),
    }
  },
})

interface StartApplicationsTarget {
  readonly applications: ScaledApplications
  /** What the platform must do before these applications start. The journals of older versions lack this field. */
  readonly prerequisites: readonly string[]
  /** For each pattern, the names of the applications that it selects. The journal of an older kdr lacks them. */
  readonly groups: readonly (readonly string[])[]
}

/** Returns the names of the applications that each pattern selects. Those of one pattern start together. */
const groupByPattern = (
  applications: ScaledApplications,
  now: ApplicationSurvey,
): StartApplicationsTarget['groups'] => {
  const getPattern = (name: string) => findSurveyedApplication(now, name)?.selectedBy?.pattern
  return [...Map.groupBy(applications.map(({ name }) => name).filter(getPattern), getPattern).values()]
}

interface EarlyStart {
  /** The task's id, which must differ from that of the usual start. */
  readonly id: string
  /** Returns why these applications cannot start yet, or null if they can. */
  readonly findObstacle: (world: ReadWorld) => Promise<string | null>
}

/**
 * Builds the task that starts the stopped applications of one role, in order. The options:
 * - `mustRun` is for a failover or failback. An application that has exited by itself is then started too, because it
 *   may have ended long ago. Its dependencies are not started, because one may be a MirrorMaker that must stay stopped.
 * - `early` is for a start while some topics are not restored yet. The task then does nothing if it would also have to
 *   start another Kafka client as a dependency.
 */
export const startApplications = (
  role: ApplicationRole,
  found: Pick<ApplicationsDecision, 'value'> & Partial<ApplicationsDecision>,
  healthUrls: ApplicationHealthUrls,
  { mustRun = false, early }: { readonly mustRun?: boolean; readonly early?: EarlyStart } = {},
): Task => {
  const spec = ROLE_SPECS[role]
  const isStopped = (now: ApplicationSurvey, name: string): boolean => {
    const application = findSurveyedApplication(now, name)
    return application?.replicas === 0 && (mustRun || !application.finished)
  }

  /** The applications that this process has given up on, each with the reason. The others do not wait for them. */
  const givenUp = new Map<string, string>()
  const getReplicas = (now: ApplicationSurvey, name: string): number | null =>
    findSurveyedApplication(now, name)?.savedReplicas ??
    expandPatterns(found.value(), now).find((each) => each.name === name)?.count ??
    null

  const listStopped = (now: ApplicationSurvey) =>
    includeNewApplications(found.value(), now).flatMap(({ name, role: ownRole }) => {
      const replicas = getReplicas(now, name)
      return ownRole === role && isStopped(now, name) && replicas !== null && replicas > 0 ? [{ name, replicas }] : []
    })

  /** Scales the application up, without waiting until it is ready. */
  const scaleUp = async (world: WriteWorld, { name, replicas }: ScaledApplications[number], signal: AbortSignal) => {
    const { builder } = world.change.platform
    const findStopped = async () => {
      const now = await world.survey(['applications'], ({ applications }) => [applications])
      if (!hasFacts(now, 'applications')) throw new Error(explainUnread(now, 'applications').unknown)
      return isStopped(now, name) ? findSurveyedApplication(now, name) : undefined
    }

    const application = await findStopped()
    if (application === undefined) return
    try {
      if (!mustRun) await builder?.prepare?.(name, signal)
      await builder?.release(application, replicas, signal)
    } catch (error) {
      if (isUnansweredChange(error) && (await findStopped()) === undefined) return
      found.startErrors?.set(name, errorMessage(error))
      throw error
    }
  }

  /** Whether the rebuild has created the application, and the configuration gives it no place in the order. */
  const isUnordered = ({ name }: ScaledApplications[number]): boolean =>
    !mustRun && !found.value().missing.includes(name) && found.value().applications.every((each) => each.name !== name)

  /** Scales the application up and waits until it is back. Throws if it is not back in time. */
  const startOne = async (world: WriteWorld, { name, replicas }: ScaledApplications[number], signal: AbortSignal) => {
    await scaleUp(world, { name, replicas }, signal)
    const listed = valueForDisplay((await world.survey([])).applications, [])
    const advice = isRegistrySwitchedOff(listed) ? `; ${STOPPED_REGISTRY_ADVICE}` : ''
    const problem = await poll(
      world.clock,
      () =>
        findApplicationProblem(
          withNamedApplication(world, name, signal),
          { name, role, count: mustRun ? null : replicas },
          healthUrls,
          signal,
        ),
      {
        until: (text) => text === null,
        every: APPLICATION_READY_INTERVAL_MS,
        timeout: APPLICATION_READY_TIMEOUT_MS,
        signal,
        onWait: (text) => world.reportProgress({ detail: advise`${name}: ${text}${advice}` }),
      },
    )
    if (problem !== null)
      throw new Error(
        `${spellCommands(problem, world.selection)}, after ${formatDuration(APPLICATION_READY_TIMEOUT_MS)}`,
      )
  }

  return act<StartApplicationsTarget>({
    id: early?.id ?? spec.id,
    ...pick(spec, ['title', 'why']),
    effect: 'change',
    recheckOnResume: true,
    aspects: ['applications'],
    guards: [],
    budget: { expected: minutes(2), deadline: minutes(30) },
    resolve: async (world) => {
      const obstacle = await early?.findObstacle(world)
      if (obstacle) return { nothing: obstacle }
      const now = await world.survey()
      if (!hasFacts(now, 'applications')) return explainUnread(now, 'applications')

      const applications = listStopped(now)
      if (applications.length === 0) return { nothing: 'no such application is stopped' }
      // These are the other Kafka clients that the platform would start first, as dependencies.
      const dependencies = applications
        .flatMap(({ name }) => findSurveyedApplication(now, name)?.startsClients ?? [])
        .filter((client) => applications.every(({ name }) => name !== client))
      if (early !== undefined && dependencies.length > 0)
        return { nothing: `it depends on ${joinTruncated(unique(dependencies))}, which must wait for all records` }

      const prerequisites = applications.flatMap(({ name }) => findSurveyedApplication(now, name)?.prerequisites ?? [])
      const groups = groupByPattern(applications, now)
      return { target: { applications, groups, prerequisites: mustRun ? [] : unique(prerequisites) } }
    },
    brief: true,
    preview: ({ applications, prerequisites = [] }) => ({
      sentence: `start ${describeReplicas(applications)}`,
      outcome: 'each with its old number of instances',
      changes: [...describeRemaining(applications), ...prerequisites.map((each) => `first ${each}`)],
    }),
    act: async (world, { applications, groups = [] }, signal) => {
      givenUp.clear()
      const giveUp = (name: string) => (error: unknown) => {
        signal.throwIfAborted()
        givenUp.set(name, errorMessage(error))
        world.reportProgress({ detail: `${name} is not back: ${errorMessage(error)}` })
      }

      // Applications that have no place in the configured order start together. One of them may be a database without
      // which another never becomes ready.
      const scaleUpTogether = async (group: ScaledApplications) => {
        for (const each of group) await scaleUp(world, each, signal).catch(giveUp(each.name))
      }
      await scaleUpTogether(applications.filter(isUnordered))

      for (const [done, each] of applications.entries()) {
        // The first application of a pattern starts all the others of that pattern with it.
        const group = groups.find(([first]) => first === each.name) ?? []
        await scaleUpTogether(applications.filter(({ name }) => group.includes(name)))
        world.reportProgress({ detail: each.name, measure: { done, total: applications.length, unit: 'applications' } })
        if (!givenUp.has(each.name)) await startOne(world, each, signal).catch(giveUp(each.name))
      }
    },
    expect: (now, { applications }) => {
      const scaled = applications.reduce(withApplicationStarted, now)
      return spec.expect?.(scaled) ?? scaled
    },
    done: doneWith(['applications'], (now, { applications }) => {
      const left = applications.filter(({ name }) => !givenUp.has(name) && isStopped(now, name)).map(({ name }) => name)
      if (left.length > 0) return { state: 'not-started', detail: `${joinTruncated(left)} is still stopped` }
      const started = applications.map(({ name }) => name).filter((name) => !givenUp.has(name))
      const notBack = Array.from(givenUp, ([name, why]) => `; NOT BACK: ${name}: ${why}`).join('')
      return {
        state: 'done',
        detail: `${joinTruncated(started) || 'no application'} started${notBack}`,
        warning: givenUp.size > 0 && 'followed-up',
      }
    }),
  })
}
