// The tasks of a rebuild for the workloads that use the cluster, but that kdr does not stop by itself: those of other
// namespaces, those that the configuration leaves out, and those that kdr cannot scale. They may be another team's, so
// kdr stops one only if the operator types its name. It lists all with their commands, and none of them blocks the run.
import { joinTruncated, unique } from '../../collections.ts'
import {
  act,
  type Decision,
  decide,
  doneWith,
  forEach,
  inspect,
  type RunbookPart,
  SAMPLE_NAME,
  type Task,
} from '../../engine/task.ts'
import { errorMessage } from '../../errors.ts'
import { describeOtherApplication, describeUnsearched } from '../../judgement/other-applications.ts'
import { known, mapKnown } from '../../model/known.ts'
import type { ApplicationSearch, KafkaApplication, OtherApplication } from '../../model/rebuild.ts'
import type { FollowUp } from '../../model/verdict.ts'
import type { OtherApplicationAccess } from '../../ports/platform.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { minutes, plural, seconds } from '../../units.ts'
import {
  checkApplicationsStopped,
  type FoundApplications,
  formatInstances,
  type StillLostCheck,
} from './applications.ts'

const STOP_ID = 'hold-other-application'
const REPORT_ID = 'report-other-applications'

/** With more workloads, kdr asks about none: so many questions would hold up the rebuild. */
const MAX_QUESTIONS = 10
const OTHERS_TIMEOUT_MS = minutes(2)

interface OtherApplications extends ApplicationSearch {
  /** False on a platform that has no such search. */
  readonly canSearch: boolean
  /** The names that kdr asks about. */
  readonly offered: readonly string[]
  /** Those of `applications` that should stop now. An earlier process of the run has found the others. */
  readonly running: readonly string[]
  /** Set once clients may use the cluster again. Nothing needs to stop then. */
  readonly isOver: boolean
}

const NO_OTHERS: OtherApplications = {
  canSearch: false,
  applications: [],
  stopped: [],
  unsearched: [],
  offered: [],
  running: [],
  isOver: false,
}

/** Whether nothing would undo a scale-down, and it would delete nothing. */
const isSafeToScale = ({ owner, retainCommand, isUnscalable }: KafkaApplication): boolean =>
  owner.known && (owner.value?.pause ?? null) === null && retainCommand === undefined && isUnscalable !== true

const searchAgain = async (
  access: OtherApplicationAccess,
  earlier: OtherApplications,
  { names, isOver }: { readonly names: readonly string[]; readonly isOver: boolean },
  signal: AbortSignal,
): Promise<OtherApplications> => {
  const search = await access.search(names, signal)
  // Reading a workload that kdr has stopped brings it into the surveys, so that the run starts it again.
  const stopped = unique([...earlier.stopped, ...search.stopped])
  for (const name of unique([...stopped, ...earlier.offered])) await access.read(name, signal)
  if (isOver) return { ...earlier, canSearch: true, stopped, running: [], isOver }

  const plain = search.applications.filter(({ isScalable, cautions }) => isScalable && cautions.length === 0)
  const offered = [...earlier.offered]
  for (const { name } of plain.length > MAX_QUESTIONS ? [] : plain) {
    // A workload that kdr cannot read now is only listed.
    const application = await access.read(name, signal).catch(errorMessage)
    if (typeof application !== 'string' && isSafeToScale(application)) offered.push(name)
  }
  const running = search.applications.map(({ name }) => name)
  return {
    canSearch: true,
    applications: [...earlier.applications.filter(({ name }) => !running.includes(name)), ...search.applications],
    stopped,
    unsearched: search.unsearched,
    offered: unique(offered),
    running,
    isOver,
  }
}

const listRunning = ({ applications, running }: OtherApplications): readonly OtherApplication[] =>
  applications.filter(({ name }) => running.includes(name))

const listStopNeeds = (others: OtherApplications): readonly FollowUp[] => {
  const needs = listRunning(others).map((each) => {
    const choice = others.offered.includes(each.name) ? ', by its name when kdr asks at a terminal, or by hand' : ''
    return {
      text: `stop ${describeOtherApplication(each, ` until the records are back${choice}`)}`,
      command: each.stop,
    }
  })
  const unsearched = others.isOver ? null : describeUnsearched(others)
  return [...needs, ...(unsearched === null ? [] : [{ text: `${unsearched}: stop those by hand`, command: null }])].map(
    (need) => ({ ...need, when: 'before-opening', until: REPORT_ID }),
  )
}

const summarizeSearch = (others: OtherApplications): string => {
  const { running, stopped, unsearched } = others
  const nothing = `no further workload was found${unsearched.length > 0 ? ' where kdr could look' : ''}`
  const found = running.length === 0 ? nothing : `further workloads use this cluster: ${joinTruncated(running, 10)}`
  return stopped.length === 0 ? found : `${found}; kdr has stopped ${joinTruncated(stopped, 10)} before`
}

interface RebuildProgress {
  /** Whether every record is back, so that no application needs to stop. */
  readonly isRestored: () => boolean
  readonly checkStillLost: StillLostCheck
}

const findOtherApplications = (
  found: Decision<FoundApplications>,
  { isRestored }: RebuildProgress,
): Decision<OtherApplications> => {
  const decision: Decision<OtherApplications> = decide<OtherApplications>({
    id: 'find-other-applications',
    title: 'Search for further workloads that use Kafka',
    why: 'A client in another namespace would create topics in the empty cluster, and read restored records twice.',
    budget: { expected: seconds(5) },
    // Workloads come and go, so a resume searches again.
    isProvisional: ({ canSearch }) => canSearch,
    resolve: async (world) => {
      const access = world.platform.rebuild?.others
      if (access === undefined) return { target: NO_OTHERS }
      const names = found.value().applications.map(({ name }) => name)
      const isOver = isRestored() || world.listOpened().length > 0 || world.hasSettled(REPORT_ID)
      const signal = world.clock.deadline(OTHERS_TIMEOUT_MS, world.interruptSignal)
      return { target: await searchAgain(access, decision.valueOrNull() ?? NO_OTHERS, { names, isOver }, signal) }
    },
    isRoutine: ({ running, stopped, unsearched }) => running.length + stopped.length + unsearched.length === 0,
    brief: true,
    followUps: listStopNeeds,
    summary: summarizeSearch,
  })
  return decision
}

interface StopOtherTarget {
  /** Has one entry. The record of left changes reads it like the target of the usual stop. */
  readonly applications: readonly Pick<KafkaApplication, 'name' | 'role' | 'version' | 'replicas'>[]
}

const stopOtherApplication = (other: OtherApplication, { checkStillLost }: RebuildProgress): Task => {
  const { name } = other
  const read = (world: ReadWorld) =>
    world.platform.rebuild?.others?.read(name, world.clock.deadline(OTHERS_TIMEOUT_MS, world.interruptSignal))
  return act<StopOtherTarget>({
    id: STOP_ID,
    title: `Stop ${name}`,
    brief: true,
    why: "It uses this cluster, but may be another team's. So only an answer with its name stops it.",
    effect: 'stop',
    needsOperator: true,
    challenge: () => name.replace(/^.*\//, ''),
    recheckOnResume: true,
    aspects: ['applications'],
    // `resolve` leaves the workload running where the guards of the usual stop would end the run.
    guards: [],
    budget: { expected: seconds(30), deadline: minutes(10) },
    resolve: async (world) => {
      const application = (await read(world)) ?? 'missing'
      if (application === 'missing') return { nothing: 'it no longer exists' }
      if (application !== 'forbidden' && application.replicas === 0) return { nothing: 'it is stopped already' }
      if (application === 'forbidden' || !isSafeToScale(application))
        return { nothing: 'kdr can no longer stop it, so it keeps running', warning: 'followed-up' }
      const { role, version, replicas } = application
      const refusal = await checkStillLost(world, STOP_ID)
      return refusal ?? { target: { applications: [{ name, role, version, replicas }] } }
    },
    preview: ({ applications }) => ({
      sentence: `stop ${formatInstances(name, applications[0]?.replicas ?? 1)}`,
      changes: [
        `its settings name ${other.address}, but the configuration does not list it under applications`,
        'kdr starts it again once the records are back. If you answer no, the rebuild goes on while it runs',
      ],
      commands: other.stop === null ? [] : [other.stop],
    }),
    act: async (world, { applications }, signal) => {
      for (const application of applications) await world.change.platform.builder?.hold(application, signal)
    },
    expect: (now, { applications }) => ({
      ...now,
      applications: mapKnown(now.applications, (all) => [
        ...all.filter((each) => each.name !== name),
        ...applications.map((each) => ({
          ...each,
          replicas: 0,
          savedReplicas: each.replicas,
          ready: known(0, 'projected'),
          because: 'kdr has scaled it to 0',
          owner: known(null, 'projected'),
        })),
      ]),
    }),
    // A survey has the workload only once kdr has begun to stop it.
    done: doneWith(['applications'], (now, target) => {
      if (now.applications.value.every((each) => each.name !== name))
        return { state: 'not-started', detail: `${name} is not scaled to 0 yet` }
      const progress = checkApplicationsStopped(now, target)
      return progress.state === 'done' ? { state: 'done', detail: `${name} stopped` } : progress
    }),
  })
}

/** Builds the task whose follow-ups replace those of the search, once the records are back. */
const reportOtherApplications = (others: Decision<OtherApplications>): Task =>
  inspect<readonly FollowUp[]>({
    id: REPORT_ID,
    title: 'List the workloads that kdr has not stopped',
    why: 'kdr starts only the workloads that it has stopped itself.',
    budget: { expected: seconds(1) },
    resolve: async (world) => {
      const { applications, stopped } = others.value()
      const left = applications.filter(
        ({ name }) => !stopped.includes(name) && !world.hasSettled(`${STOP_ID}[${name}]`),
      )
      const unsearched = describeUnsearched(others.value())
      const advice = 'If it ran during the rebuild, it may have read records twice. If you have stopped it, start it'
      return {
        target: [
          ...left.map(({ name, start }) => ({
            text: `check ${name}, which kdr did not stop. ${advice}`,
            command: start,
          })),
          ...(unsearched === null ? [] : [{ text: `${unsearched}: check those by hand`, command: null }]),
        ],
      }
    },
    isRoutine: () => true,
    followUps: (needs) => needs,
    summary: (needs) => `${plural(needs.length, 'thing')} to do`,
  })

const SAMPLE: OtherApplication = {
  name: SAMPLE_NAME,
  address: '',
  stop: null,
  start: null,
  cautions: [],
  isScalable: true,
}

export const planOtherApplications = (
  found: Decision<FoundApplications>,
  progress: RebuildProgress,
): { readonly find: Task; readonly stop: RunbookPart; readonly report: Task } => {
  const others = findOtherApplications(found, progress)
  const stop = forEach({
    id: 'other-applications',
    title: 'for each workload that needs an approval by name',
    isRare: true,
    items: () => {
      const { applications, offered, isOver } = others.valueOrNull() ?? NO_OTHERS
      return applications
        .filter(({ name }) => !isOver && offered.includes(name))
        .map((each) => ({ key: each.name, title: each.name, parts: [stopOtherApplication(each, progress)] }))
    },
    sample: () => [stopOtherApplication(SAMPLE, progress)],
  })
  return { find: others.step, stop, report: reportOtherApplications(others) }
}
