// The last task for the Schema Registry in a rebuild or a restore. It reports what the run leaves to the operator:
// schemas that the registry's topic lacks, instances that must restart, and instances that do not run. It never stops
// the run, and advises a restart only after it has seen that the restart erases no schema.

import { compact, joinTruncated, unique } from '../../collections.ts'
import { type Decision, inspect, type Receipt, type Task } from '../../engine/task.ts'
import {
  adviseExportAndRestore,
  getRegistryView,
  listAnsweringUrls,
  listLostSchemas,
  listMemoryOnlySchemas,
  mayInstanceRun,
  nameInstances,
} from '../../judgement/schema-registry.ts'
import { advise, kdr, type Message, spellCommands } from '../../model/advice.ts'
import { isKnownFalse, isKnownTrue } from '../../model/known.ts'
import { describeSchemaVersion, type RegistryView } from '../../model/schema-registry.ts'
import type { Survey } from '../../model/survey.ts'
import { type FollowUp, type Shortfall, shortfall } from '../../model/verdict.ts'
import type { WriteTest } from '../../model/write-test.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected } from '../../survey/projection.ts'
import { minutes, seconds } from '../../units.ts'
import { describeNewerSchemas, type RegistryMemory } from './save-memory.ts'

interface RegistryReport {
  /** Each has the arguments of the kdr command that comes next. */
  readonly shortfalls: readonly (Shortfall & { readonly repair: readonly string[] })[]
  readonly followUps: readonly FollowUp<Message>[]
}

interface RegistryReportInputs {
  readonly memory: Decision<RegistryMemory>
  /** Whether the run has anything to do with the registry. Omitted if it always has. */
  readonly applies?: (world: ReadWorld) => Promise<boolean>
  /** Whether the run has restarted the registry itself, and verifies it. */
  readonly isRestarted?: () => boolean
  /** The registry's applications that a person had stopped before the run. */
  readonly listSwitchedOff?: () => readonly string[]
  /** The test of a registry that the run has not restarted. */
  readonly writeTest?: Receipt<WriteTest>
}

const isTopicRead = ({ stored }: RegistryView): boolean => stored.known && !stored.value.isDenied

const listLackingSchemas = (
  view: RegistryView,
  { newer, exportPath }: RegistryMemory,
): RegistryReport['shortfalls'] => {
  const saved = (isTopicRead(view) ? listLostSchemas(view, newer) : newer).map(describeSchemaVersion)
  const unsaved = listMemoryOnlySchemas(view).filter((name) => !saved.includes(name))
  const lacks = (names: readonly string[], where: string) =>
    shortfall(
      'not-restored',
      `${view.topic} ${isTopicRead(view) ? 'lacks' : 'may lack'} ${describeNewerSchemas(names)} ${where}`,
    )
  return compact([
    unsaved.length > 0 && {
      ...lacks(unsaved, 'that the registry has only in its memory'),
      repair: ['schemas', 'export', 'FILE'],
    },
    saved.length > 0 &&
      exportPath !== null && {
        ...lacks(saved, 'that kdr has saved from the memory of the registry'),
        repair: ['recover', 'schema-registry', '--schemas', exportPath],
      },
  ])
}

/** Advises on the instances that run, but do not follow the restored topic. `stale` has their names. */
const adviseOnRestart = (view: RegistryView, stale: readonly string[], { selection }: ReadWorld): FollowUp | null => {
  const running = view.instances.filter(mayInstanceRun)
  const old = running.filter(({ member, url }) => stale.includes(member ?? url))
  const hasLastCopy = listMemoryOnlySchemas(view).length > 0
  if (old.length === 0 && !hasLastCopy) return null

  const names = joinTruncated(nameInstances(old.length > 0 ? old : running))
  if (hasLastCopy || !isTopicRead(view) || old.some(({ held }) => !held.known)) {
    const advice = advise`do not restart the Schema Registry (${names}) yet: it ${hasLastCopy ? 'has' : 'may have'}
      schemas only in its memory. First ${adviseExportAndRestore()}`
    return { text: spellCommands(advice, selection), command: null }
  }
  return {
    text:
      `restart the Schema Registry (${names}), so that it reads the restored ${view.topic}, ` +
      'which has every schema of its memory. Until then, it may fail to register schemas',
    command: null,
  }
}

/** Advises on the instances that do not answer. */
const adviseOnSilentInstances = (
  now: Survey,
  isRestarted: boolean,
  switchedOff: readonly string[],
): FollowUp<Message> | null => {
  const instances = getRegistryView(now)?.instances ?? []
  const silent = instances.filter(({ reads }) => (isRestarted ? isKnownFalse(reads) : !isKnownTrue(reads)))
  // An application that is scaled to 0 has no nodes.
  const isOff = switchedOff.length > 0 && listAnsweringUrls(now).length === 0
  const stopped = isOff ? switchedOff : unique(compact(silent.map(({ member }) => member)))
  if (stopped.length > 0)
    return {
      text: `start the Schema Registry (${joinTruncated(stopped)}). It does not run, so kdr has not checked it`,
      command: kdr('recover', 'schema-registry'),
    }
  if (silent.length === 0) return null
  return {
    text: `start the Schema Registry (${joinTruncated(nameInstances(silent))}) if it is stopped. It does not answer, so kdr has not checked it`,
    command: null,
  }
}

const buildRegistryReport = (world: ReadWorld, now: Survey, inputs: RegistryReportInputs): RegistryReport => {
  const [view, memory, isRestarted] = [getRegistryView(now), inputs.memory.value(), inputs.isRestarted?.() === true]
  const silent = adviseOnSilentInstances(now, isRestarted, inputs.listSwitchedOff?.() ?? [])
  if (view === null) return { shortfalls: [], followUps: compact([silent]) }
  const write = inputs.writeTest?.value?.registry
  const hasFailed = write?.result === 'failed'
  const stale = hasFailed ? nameInstances(view.instances) : [...memory.survivors, ...memory.unread]
  return {
    shortfalls: compact([
      ...listLackingSchemas(view, memory),
      hasFailed && { ...shortfall('doubt', write.detail), repair: ['recover', 'schema-registry'] },
    ]),
    followUps: compact([!isRestarted && adviseOnRestart(view, stale, world), silent]),
  }
}

const listRegistryFindingTexts = ({ shortfalls, followUps }: RegistryReport): readonly string[] => [
  ...shortfalls.map(({ what }) => what),
  ...followUps.map(({ text }) => text),
]

export const reportRegistryState = (inputs: RegistryReportInputs): Task =>
  inspect<RegistryReport>({
    id: 'report-registry',
    title: 'Check what the Schema Registry still needs',
    brief: true,
    why: 'A registry that kdr has not restarted may be down, or may have schemas that its topic lacks.',
    budget: { expected: seconds(2), deadline: minutes(10) },
    resolve: async (world) => {
      if ((await inputs.applies?.(world)) === false) return { nothing: 'this run restores no schemas' }
      const now = await world.survey(['members', 'registry', 'schemas'], (each) =>
        compact([each.registry, getRegistryView(each)?.stored]),
      )
      if (!now.registry.known)
        return { unknown: now.registry.why, mayContinue: true, toDo: 'check the Schema Registry before you restart it' }
      // A dry run has not loaded the topic, so it has nothing to compare.
      return { target: isProjected(now) ? { shortfalls: [], followUps: [] } : buildRegistryReport(world, now, inputs) }
    },
    preview: () => 'check that the Schema Registry runs, and that its topic has every schema of its memory',
    isRoutine: (report) => listRegistryFindingTexts(report).length === 0,
    warning: (report) => listRegistryFindingTexts(report).length > 0 && 'followed-up',
    shortfalls: (_, { shortfalls }) => shortfalls,
    followUps: ({ followUps }) => followUps,
    summary: (report) => listRegistryFindingTexts(report).join('; ') || 'the Schema Registry needs nothing more',
  })
