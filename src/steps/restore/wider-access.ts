// The guard `wider-copy`: a copy, or a deleted topic that comes back, must have no reader that its original did not
// have. This file finds such readers, and says how to get the records without them.

import { formatRestoreOfTopics, type RestoreOptions } from '../../backup/restore/options.ts'
import type { TopicRestorePlan, WayOn } from '../../backup/restore/plan.ts'
import { compact, joinTruncated, joinTruncatedBy, unique } from '../../collections.ts'
import type { Guard } from '../../engine/task.ts'
import { buildRefusal } from '../../judgement/findings.ts'
import { FORCE_AS_CHANGE } from '../../judgement/guards/clients.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { listWiderAcls } from '../../judgement/topic-acls.ts'
import { ANY_USER, indexAcls } from '../../model/acls.ts'
import { advise, asNext, joinAdvice, kdr, type Message, shellLine } from '../../model/advice.ts'
import { type AclBinding, ALLOW_EVERYONE_KEY, describeAcl, parseAclKey } from '../../model/contents.ts'
import { listVisibleTopics } from '../../model/facts.ts'
import { omitFenceAcls } from '../../model/fence-acls.ts'
import { isKnownAs } from '../../model/known.ts'
import { findCommonSetting } from '../../model/node.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { type AclPlan, getAccessPart, type RestoreContext, restoresData } from './context.ts'
import { mayAllowEveryone } from './permissions.ts'

export type TopicNames = Pick<TopicRestorePlan, 'topic' | 'target'>

export interface WiderAcl extends TopicNames {
  readonly acl: AclBinding
  /** Whether the original was deleted. */
  readonly isGone: boolean
}

export const allowsEveryone = (now: Survey): boolean =>
  isKnownAs(findCommonSetting(now.members, 'broker', ALLOW_EVERYONE_KEY, ''), 'true')

/** Indexes the ACLs that the cluster will have. */
const indexPlannedAcls = (now: Survey, planned: readonly string[]) => {
  const keys = getAccessPart(now, 'acls')
  return indexAcls([...omitFenceAcls(keys.known ? [...keys.value].map(parseAclKey) : []), ...planned.map(parseAclKey)])
}

/** Lists the ACLs through which anybody but kdr's login could read these topics, and not their originals. */
export const findWiderAcls = (now: Survey, planned: AclPlan, topics: readonly TopicNames[]): readonly WiderAcl[] => {
  if (planned.copy === null) return []
  const { login, gone, backedUp } = planned.copy
  const live = indexPlannedAcls(now, planned.beforeLoad)
  const [old, goneTopics] = [indexAcls(backedUp.map(parseAclKey)), new Set(gone)]
  const isOpen = allowsEveryone(now)
  return topics.flatMap(({ topic, target }) => {
    const [original, isGone] = [live('TOPIC', topic), goneTopics.has(topic)]
    // Kafka keeps the ACLs of a deleted topic, so those that name it count beside the backup's.
    const counts = isGone ? original.some(({ resourceName }) => resourceName !== '*') : original.length > 0 || !isOpen
    return compact([counts && original, isGone && old('TOPIC', topic)])
      .flatMap((acls) => listWiderAcls(live('TOPIC', target), acls))
      .flatMap((acl) => (acl.principal === login ? [] : [{ topic, target, acl, isGone }]))
  })
}

export const describeWiderAcls = (now: Survey, wider: readonly WiderAcl[]): string => {
  const live = indexPlannedAcls(now, [])
  const acls = joinTruncatedBy(unique(wider.map(({ acl }) => acl)), describeAcl, 10)
  const doubts = wider.map(({ topic, isGone }) => {
    if (isGone) return 'for records of a deleted topic, its last ACLs in the backups count too'
    const mayBeOpen = live('TOPIC', topic).length === 0 && mayAllowEveryone(now) !== false
    return mayBeOpen && `kdr cannot see whether ${ALLOW_EVERYONE_KEY} opens the original to all`
  })
  const because = `clients that no ACL lets read the original could read the restored records, through ${acls}`
  return [because, ...unique(compact(doubts))].join('; ')
}

const COPY_PREFIXES = ['restored.', 'closed.', ...Array.from({ length: 20 }, (_, at) => `${at + 2}.restored.`)]

/**
 * Says how to get the records of a refused topic without giving anybody more access. To delete the ACL is no such way:
 * if it is the last one of a topic, that may open the topic to all. `source` restores the topic's old records.
 */
export const adviseOnRefusedTopic = (
  { platform }: Pick<ReadWorld, 'platform'>,
  now: Survey,
  planned: AclPlan,
  topic: string,
  source: RestoreOptions,
): WayOn => {
  const taken = new Set(listVisibleTopics(now).map(({ name }) => name))
  // A copy gets the DENY ACLs of the original, so these keep their clients out.
  const denied = indexPlannedAcls(now, planned.beforeLoad)('TOPIC', topic).filter((acl) => acl.permission === 'DENY')
  const [best] = COPY_PREFIXES.filter((prefix) => !taken.has(prefix + topic))
    .map((prefix) => {
      const wider = findWiderAcls(now, planned, [{ topic, target: prefix + topic }]).map(({ acl }) => acl)
      return { prefix, principals: unique(listWiderAcls([...wider, ...denied], []).map(({ principal }) => principal)) }
    })
    .sort((one, other) => one.principals.length - other.principals.length)
  // A DENY for all would lock out kdr too.
  if (best === undefined || best.principals.includes(ANY_USER)) {
    const command = kdr('backup', 'read', source.name, '--topic', topic, '--store', source.store)
    return [{ text: `read ${topic} from the store instead`, command }]
  }

  const target = best.prefix + topic
  const deny = ['--add', ...best.principals.flatMap((principal) => ['--deny-principal', principal])]
  return compact([
    best.principals.length > 0 && {
      text: `first keep the new readers out of ${target}`,
      command: shellLine(platform.commands.kafka('kafka-acls', [...deny, '--operation', 'Read', '--topic', target])),
    },
    {
      text: `restore ${topic} as ${target}, which no new client can read`,
      command: formatRestoreOfTopics({ ...source, topicPrefix: best.prefix, groups: false }, 'all', [topic]),
    },
  ])
}

const formatSteps = (steps: WayOn): Message =>
  joinAdvice(
    steps.map(({ text, command }) => advise`${text}: ${asNext(command)}`),
    '; then ',
  )

const FORCEABLE = { force: FORCE_AS_CHANGE }
const MAX_ADVISED_TOPICS = 3

export const refuseWiderCopy = (restore: RestoreContext): Guard<unknown> =>
  defineGuard({
    name: 'wider-copy',
    needs: [],
    check: (now) => {
      const planned = restore.acls?.value()
      if (!planned?.copy || !restoresData(restore)) return null
      const keys = getAccessPart(now, 'acls')
      if (!keys.known) {
        if (restore.options.topicPrefix === null) return null
        const because = `kdr cannot see who could read the restored records, because ACLs could not be read: ${keys.why}`
        return buildRefusal('wider-copy', because, [], 'give kdr Describe on the cluster', {
          ...FORCEABLE,
          lacksData: true,
        })
      }

      const { topics } = restore.plan.value()
      const [live, guarded] = [indexPlannedAcls(now, planned.beforeLoad), new Set(planned.copy.guarded)]
      const opened = topics.flatMap(({ target }) =>
        guarded.has(target) && live('TOPIC', target).length === 0 ? target : [],
      )
      const because = `the last ACL of ${joinTruncated(opened)} has gone since the plan, so all clients could read it`
      const wider = findWiderAcls(now, planned, topics)
      const refused = new Set(wider.map(({ topic }) => topic))
      const advice = planned.copy.advice
        .filter(({ topic }) => refused.has(topic))
        .slice(0, MAX_ADVISED_TOPICS)
        .map(({ steps }) => formatSteps(steps))
      return [
        opened.length === 0
          ? null
          : buildRefusal('wider-copy', because, opened, 'run the same command again, which closes it', FORCEABLE),
        wider.length === 0
          ? null
          : buildRefusal(
              'wider-copy',
              describeWiderAcls(now, wider),
              unique(wider.map(({ target }) => target)),
              joinAdvice(advice, '; ') || 'such an ACL is new: run the same command again, which says how to go on',
              FORCEABLE,
            ),
      ]
    },
  })
