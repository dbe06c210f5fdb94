// The tasks that restore quotas. Those that may apply to kdr itself are set after the load, which they would throttle.
// The others are set before it.

import { hasFilledCluster } from '../../backup/restore/restore-run.ts'
import { joinTruncated } from '../../collections.ts'
import { readJournal } from '../../engine/journal.ts'
import { act, type Decision, decide, type Task } from '../../engine/task.ts'
import { findLack } from '../../model/capabilities.ts'
import { type ClientQuota, toQuotaKeys } from '../../model/contents.ts'
import { mapKnown } from '../../model/known.ts'
import {
  buildQuotaArgs,
  describeQuota,
  describeQuotaChanges,
  isQuotaAmong,
  selectPostponedQuotas,
  splitQuotas,
} from '../../model/quotas.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { projectAccessAndGroups } from '../../survey/projection.ts'
import { minutes, plural, seconds } from '../../units.ts'
import {
  getAccessPart,
  type RestoreContext,
  readChosenMetadata,
  restoresData,
  restoresMetadata,
  VERIFY_TASK_ID,
} from './context.ts'
import { listPastRestores } from './earlier-restores.ts'
import { createMissingQuotas, type MissingNamesTarget, QUOTAS_TASK_ID, selectQuotasToRestore } from './permissions.ts'

const OWN_QUOTAS_TASK_ID = 'restore-own-quotas'

interface PostponedQuotas {
  /** Each has one limit. */
  readonly quotas: readonly ClientQuota[]
  /** The quotas that an older kdr has already set, in this run or in an unfinished one before it. */
  readonly setEarly: readonly ClientQuota[]
}

const readQuotas = async (restore: RestoreContext, world: ReadWorld, signal?: AbortSignal) =>
  restoresMetadata(restore)
    ? splitQuotas(selectQuotasToRestore(restore, (await readChosenMetadata(restore, world, signal)).quotas))
    : []

/** Lists the keys of the quotas that this run has set before a resume, or an earlier one whose load is still to do. */
const listOwnKeys = (world: ReadWorld, now: Survey): ReadonlySet<string> => {
  const restores = listPastRestores(world, now)
  const unfinished = restores.filter(
    (each, at) =>
      each.run === world.history?.own ||
      (!each.isRestored &&
        !restores.slice(at).some((later) => later.abandoned?.topics === 'keep' || hasFilledCluster(later, each))),
  )
  const lines = unfinished.flatMap(({ run }) => (world.history ? readJournal(world.history.runs.find(run)).lines : []))
  return new Set(
    lines.flatMap((line) =>
      line.type === 'step.intent' && line.step === QUOTAS_TASK_ID ? (line.target as MissingNamesTarget).names : [],
    ),
  )
}

const planQuotas = (restore: RestoreContext): Decision<PostponedQuotas> =>
  decide<PostponedQuotas>({
    id: 'plan-quotas',
    title: 'Find the quotas that would slow down the restore',
    why: 'Kafka applies quotas to kdr too, even if it is a super user.',
    brief: true,
    aspects: ['rights'],
    budget: { expected: seconds(1), deadline: minutes(10) },
    resolve: async (world) => {
      const none = { nothing: 'no quota of the backup would slow down a load' }
      const all = restoresData(restore) && !world.hasSettled(VERIFY_TASK_ID) ? await readQuotas(restore, world) : []
      if (all.length === 0) return none
      const now = await world.survey(['rights'])
      if (findLack(now, 'quotas') !== null) return none
      const live = getAccessPart(now, 'quotas')
      if (!live.known) return { unknown: `quotas could not be read: ${live.why}` }

      // Workers may have a login of their own.
      const { pods, shards = 1 } = restore.options
      const principal = pods === undefined && shards === 1 ? await world.backup.principal() : null
      const ownKeys = listOwnKeys(world, now)
      const quotas = selectPostponedQuotas(all, principal, new Set([...live.value].filter((key) => !ownKeys.has(key))))
      const setEarly = quotas.filter((quota) => isQuotaAmong(quota, ownKeys))
      return quotas.length === 0 ? none : { target: { quotas, setEarly } }
    },
    summary: ({ quotas }) =>
      `kdr sets ${plural(quotas.length, 'quota')} only after the load, which would be slower otherwise: ` +
      joinTruncated(quotas.map(describeQuota), 3),
  })

/** Builds the task that removes the postponed quotas again, if an older kdr has set them before its load. */
const liftOwnQuotas = (postponed: Decision<PostponedQuotas>): Task =>
  act<Pick<PostponedQuotas, 'quotas'>>({
    id: 'lift-own-quotas',
    title: 'Remove the quotas that slow down the restore',
    why: 'An older kdr has set them before the load. kdr sets them again after it.',
    effect: 'change',
    brief: true,
    guards: [],
    aspects: ['rights'],
    budget: { expected: seconds(5), deadline: minutes(15) },
    resolve: async (world) => {
      const none = { nothing: 'kdr has set no such quota' }
      const setEarly = postponed.valueOrNull()?.setEarly ?? []
      if (setEarly.length === 0 || [OWN_QUOTAS_TASK_ID, VERIFY_TASK_ID].some(world.hasSettled)) return none
      const live = getAccessPart(await world.survey(['rights']), 'quotas')
      if (!live.known) return { unknown: `quotas could not be read: ${live.why}` }
      const quotas = setEarly.filter((quota) => isQuotaAmong(quota, live.value))
      return quotas.length === 0 ? none : { target: { quotas } }
    },
    preview: ({ quotas }, commands) => ({
      sentence: `remove ${plural(quotas.length, 'quota')} until the records are loaded`,
      commands: quotas.slice(0, 3).map((quota) => commands.kafka('kafka-configs', buildQuotaArgs(quota, 'remove'))),
    }),
    act: (world, { quotas }, signal) => {
      const removals = quotas.map(({ entity, values }) => ({
        entity,
        values: Object.fromEntries(Object.keys(values).map((key) => [key, null])),
      }))
      return world.change.restore.alterQuotas(removals, signal)
    },
    expect: (now, { quotas }) => {
      const removed = new Set(quotas.flatMap(toQuotaKeys))
      return projectAccessAndGroups(now, (all) => ({
        ...all,
        quotas: mapKnown(all.quotas, (keys) => new Set([...keys].filter((key) => !removed.has(key)))),
      }))
    },
    done: (now, { quotas }) => {
      const live = getAccessPart(now, 'quotas')
      if (!live.known) return { state: 'unknown', detail: `quotas could not be read: ${live.why}` }
      return quotas.some((quota) => isQuotaAmong(quota, live.value))
        ? { state: 'not-started', detail: 'some quotas are still set' }
        : { state: 'done', detail: `${plural(quotas.length, 'quota')} removed until the records are loaded` }
    },
  })

/** Builds the task that sets the quotas which a restore has postponed. */
export const setPostponedQuotas = (list: () => readonly ClientQuota[]): Task =>
  createMissingQuotas(async () => (list().length === 0 ? 'no quota is postponed' : list()), {
    id: OWN_QUOTAS_TASK_ID,
    title: 'Set the quotas that would have slowed down the restore',
  })

/** On a cluster in use, a quota of the backup may replace a newer value, so the question shows both. */
const listQuotaChanges = (now: Survey, { names }: MissingNamesTarget): readonly string[] => {
  const live = getAccessPart(now, 'quotas')
  return describeQuotaChanges(live.known ? live.value : null, names)
}

export const restoreQuotas = (restore: RestoreContext) => {
  const postponed = planQuotas(restore)
  const listPostponed = () => postponed.valueOrNull()?.quotas ?? []
  const readOthers = async (world: ReadWorld, signal?: AbortSignal) => {
    if (!restoresMetadata(restore)) return 'only data is restored'
    const all = await readQuotas(restore, world, signal)
    if (all.length === 0) return 'the backup has no quotas to restore'
    const postponedKeys = new Set(listPostponed().flatMap(toQuotaKeys))
    const others = all.filter((quota) => !isQuotaAmong(quota, postponedKeys))
    return others.length === 0 ? 'kdr sets every quota after the load' : others
  }
  return {
    beforeLoad: [
      postponed.step,
      createMissingQuotas(readOthers, {
        protection: restore.protection,
        ...(!restoresData(restore) && { warnings: listQuotaChanges }),
      }),
      liftOwnQuotas(postponed),
    ],
    afterLoad: setPostponedQuotas(listPostponed),
  }
}
