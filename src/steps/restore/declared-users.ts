// Handles restored ACLs, quotas and SCRAM users in a cluster with Strimzi's user operator, which deletes all that no
// Kubernetes resource declares. kdr reports the ones that will be deleted, with manifests that would keep them. It
// verifies the others after the next "turn" (periodic reconciliation) of the user operator and the topic operator.
import type { NotRestoredItem } from '../../backup/restore/options.ts'
import { compact, unique } from '../../collections.ts'
import { type Task, waitFor } from '../../engine/task.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { advise, shellLine } from '../../model/advice.ts'
import { type AccessForecast, type ClientAccess, toAclKey, toQuotaKeys } from '../../model/contents.ts'
import { shellQuote } from '../../model/escaping.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { formatDuration, type Instant, type Millis, minutes, seconds } from '../../units.ts'
import {
  findDeclaredTopic,
  getAccessPart,
  getDeclaredTopics,
  type RestoreContext,
  readChosenMetadata,
  restoresMetadata,
} from './context.ts'
import { listUnobservedTopics } from './declared-topics.ts'
import { forecastAccess, selectAclsToRestore, selectQuotasToRestore } from './permissions.ts'

/**
 * Extra time to wait for a topic operator that is just starting. If it has not reconciled by then, the report says
 * which topics were not checked.
 */
const TOPIC_TURN_MARGIN_MS = minutes(5)

const describeAccess = ({ acls, quotas, scramUsers }: ClientAccess): readonly string[] =>
  compact([
    ...acls.map((acl) => `ACL ${acl.permission} ${acl.operation} on ${acl.resourceType} ${acl.resourceName}`),
    ...quotas.flatMap(({ values }) => Object.entries(values).map(([key, value]) => `quota ${key}=${value}`)),
    scramUsers.length > 0 && 'SCRAM login',
  ])

/**
 * Returns one report item for each principal whose access the operator will remove. Also saves the manifests that
 * declare this access in one file, ready to be applied.
 */
export const listRemovedAccess = async (
  world: ReadWorld,
  { operator, removed, applyCommand }: AccessForecast,
): Promise<readonly NotRestoredItem[]> => {
  const manifests = compact(removed.map(({ manifest }) => manifest))
  const content = async function* () {
    yield Buffer.from(manifests.join('---\n'))
  }
  const file = manifests.length === 0 ? '' : await world.saveFile('users.yaml', content())
  const apply = advise`: ${shellLine(`${applyCommand} ${shellQuote(`${world.folder}/${file}`)}`)}`

  return removed.map((each) => ({
    what: `${each.principal}: ${joinTruncated(describeAccess(each), 10)}`,
    why: advise`${operator} removes what is not declared; ${each.remedy}${each.manifest === null ? '' : apply}`,
  }))
}

/**
 * Predicts which of the restored ACLs, quotas and users the user operator will remove (`removed`), and which it will
 * leave alone although nothing declares them (`tolerated`). Returns null if there is no such operator or access.
 */
export const forecastRestoredAccess = async (
  restore: RestoreContext,
  world: ReadWorld,
): Promise<AccessForecast | null> => {
  if (!restoresMetadata(restore) || world.platform.declarations === undefined) return null
  const { acls, quotas, scramUsers } = await readChosenMetadata(restore, world)
  const { topics, topicPrefix } = restore.options
  return forecastAccess(world, {
    acls: selectAclsToRestore(restore, acls),
    quotas: selectQuotasToRestore(restore, quotas),
    scramUsers: topics.length === 0 && topicPrefix === null ? scramUsers : [],
  })
}

/** Returns, for the report, the access that the operator removes, and any other access that is missing afterwards. */
export const listUnkeptAccess = async (
  restore: RestoreContext,
  world: ReadWorld,
  now: Survey,
): Promise<readonly NotRestoredItem[]> => {
  const forecast = await forecastRestoredAccess(restore, world)
  return forecast === null ? [] : [...(await listRemovedAccess(world, forecast)), ...listVanishedAccess(forecast, now)]
}

/** Returns the ACLs and quotas that the operator was expected to leave alone, but that are missing from the survey. */
export const listVanishedAccess = (forecast: AccessForecast, now: Survey): readonly NotRestoredItem[] => {
  const lacks = (part: 'acls' | 'quotas', key: string) => !valueOrSafeChoice(getAccessPart(now, part), null)?.has(key)
  const acls = forecast.tolerated.acls.filter((acl) => lacks('acls', toAclKey(acl)))
  const quotas = forecast.tolerated.quotas.filter((quota) => toQuotaKeys(quota).some((key) => lacks('quotas', key)))
  const principals = unique([
    ...acls.map(({ principal }) => principal),
    ...quotas.map((q) => `User:${q.entity[0]?.name}`),
  ])

  return compact([
    principals.length > 0 && {
      what: `${joinTruncated(principals)}: ${joinTruncated(describeAccess({ acls, quotas, scramUsers: [] }), 10)}`,
      why: `kdr does not see them after the turn of ${forecast.operator}`,
    },
  ])
}

interface OperatorTurns {
  /** When the wait began. */
  readonly since: Instant
  /** How long kdr waits at most for the operator of the topics. */
  readonly topics: Millis
  /** How long kdr waits for the operator of the users. */
  readonly users: Millis
}

/**
 * Returns how long to wait for the user operator. kdr can neither see nor trigger its removal of undeclared access, so
 * it waits a whole reconciliation interval. The wait is 0 unless kdr expects some undeclared ACLs or quotas to survive,
 * and must check that.
 */
export const computeUserWait = (forecast: AccessForecast | null): Millis =>
  forecast === null || forecast.tolerated.acls.length + forecast.tolerated.quotas.length === 0 ? 0 : forecast.turn

export const waitForOperators = (restore: RestoreContext): Task =>
  waitFor<OperatorTurns>({
    id: 'wait-for-operators',
    title: 'Wait for the next turn of the operators',
    why: 'An operator undoes what its declarations lack. Only a verification after its turn shows what stays.',
    aspects: ['contents', 'declarations'],
    budget: { expected: seconds(10), deadline: minutes(10) },
    minTimeout: ({ topics, users }) => Math.max(topics, users) + minutes(1),
    resolve: async (world) => {
      const nothing = 'no operator has anything to undo'
      if (world.platform.declarations === undefined) return { nothing }
      const now = await world.survey(['declarations'])
      const forecast = await forecastRestoredAccess(restore, world)
      const userWait = computeUserWait(forecast)
      const hasManagedTopics = restore.plan
        .value()
        .topics.some(({ target }) => findDeclaredTopic(now, target)?.isManaged)
      if (userWait === 0 && !hasManagedTopics && now.declarations?.known !== false) return { nothing }
      const topicWait = (getDeclaredTopics(now)?.interval ?? 0) + TOPIC_TURN_MARGIN_MS
      return { target: { since: now.takenAt, topics: topicWait, users: userWait } }
    },
    preview: ({ users }) => `wait for the operators${users === 0 ? '' : `, at least ${formatDuration(users)}`}`,
    done: (now, { since, topics: topicWait, users: userWait }) => {
      const waited = now.takenAt - since
      // A topic is "unobserved" until the topic operator has reconciled it.
      const unobserved = now.declarations?.known === false ? ['the topics'] : listUnobservedTopics(restore, now)
      const detail = `no turn was seen for ${joinTruncated(unobserved, 3)}`
      if (unobserved.length > 0 && waited < topicWait && getDeclaredTopics(now)?.state !== 'stopped')
        return { state: 'under-way', detail }
      if (waited < userWait)
        return {
          state: 'under-way',
          detail: 'users that nothing declares must outlast it',
          remaining: userWait - waited,
        }
      return {
        state: 'done',
        detail: unobserved.length > 0 ? detail : 'the operators have had their turn',
        warning: unobserved.length > 0 && { toDo: 'check the settings of the topics once their operator runs' },
      }
    },
  })
