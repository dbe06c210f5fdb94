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

interface WiderAcl extends TopicNames {
  readonly acl: AclBinding
  /** Whether the original was deleted. */
  readonly isGone: boolean
  /** Whether the original exists without an ACL, and kdr cannot see if that opens it. */
  readonly mayBeOpen: boolean
}

export const allowsEveryone = (now: Survey): boolean =>
  isKnownAs(findCommonSetting(now.members, 'broker', ALLOW_EVERYONE_KEY, ''), 'true')

/** Indexes the ACLs that the cluster will have. */
const indexPlannedAcls = (now: Survey, planned: readonly string[]) => {
  const keys = getAccessPart(now, 'acls')
  return indexAcls([...omitFenceAcls(keys.known ? [...keys.value].map(parseAclKey) : []), ...planned.map(parseAclKey)])
}

/** Returns the function that lists the ACLs through which anybody but kdr's login could read a topic, and not its original. */
export const createWiderAclFinder = (now: Survey, { copy, beforeLoad }: AclPlan) => {
  const live = indexPlannedAcls(now, beforeLoad)
  const [old, gone] = [indexAcls(copy?.backedUp.map(parseAclKey) ?? []), new Set(copy?.gone)]
  const [isOpen, mayOpen] = [allowsEveryone(now), mayAllowEveryone(now) !== false]
  return ({ topic, target }: TopicNames): readonly WiderAcl[] => {
    const [original, isGone] = [live('TOPIC', topic), gone.has(topic)]
    // Kafka keeps the ACLs of a deleted topic, so those that name it count beside the backup's.
    const counts = isGone ? original.some(({ resourceName }) => resourceName !== '*') : original.length > 0 || !isOpen
    const mayBeOpen = !isGone && original.length === 0 && mayOpen
    return compact([counts && original, isGone && old('TOPIC', topic)])
      .flatMap((acls) => listWiderAcls(live('TOPIC', target), acls))
      .flatMap((acl) => (acl.principal === copy?.login ? [] : [{ topic, target, acl, isGone, mayBeOpen }]))
  }
}

export const describeWiderAcls = (wider: readonly WiderAcl[]): string => {
  const acls = joinTruncatedBy(unique(wider.map(({ acl }) => acl)), describeAcl, 10)
  return compact([
    `clients that no ACL lets read the original could read the restored records, through ${acls}`,
    wider.some(({ isGone }) => isGone) && 'for records of a deleted topic, its last ACLs in the backups count too',
    wider.some(({ mayBeOpen }) => mayBeOpen) &&
      `kdr cannot see whether ${ALLOW_EVERYONE_KEY} opens the original to all`,
  ]).join('; ')
}

const COPY_PREFIXES = ['restored.', ...Array.from({ length: 20 }, (_, at) => `${at + 2}.restored.`)]

/**
 * Says for each refused topic how to get its records without giving anybody more access. To delete the ACL is no such
 * way: if it is the last one of a topic, that may open the topic to all. `getSource` restores a topic's old records.
 */
export const adviseOnRefusedTopics = (
  { platform }: Pick<ReadWorld, 'platform'>,
  now: Survey,
  planned: AclPlan,
  topics: readonly TopicNames[],
  getSource: (topic: string) => RestoreOptions,
) => {
  const [findWider, live] = [createWiderAclFinder(now, planned), indexPlannedAcls(now, planned.beforeLoad)]
  const created = indexAcls(planned.beforeLoad.map(parseAclKey))
  const taken = new Set(listVisibleTopics(now).map(({ name }) => name))

  const listSteps = ({ topic, target: refused }: TopicNames): WayOn => {
    // Any copy gets these too, so they keep their clients out.
    const denied = [...live('TOPIC', topic), ...created('TOPIC', refused)].filter((acl) => acl.permission === 'DENY')
    const [best] = COPY_PREFIXES.filter((prefix) => !taken.has(prefix + topic))
      .map((prefix) => {
        const wider = findWider({ topic, target: prefix + topic }).map(({ acl }) => acl)
        return {
          prefix,
          principals: unique(listWiderAcls([...wider, ...denied], []).map(({ principal }) => principal)),
        }
      })
      .sort((one, other) => one.principals.length - other.principals.length)
    const source = getSource(topic)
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
  return topics.flatMap((each) => (findWider(each).length === 0 ? [] : { topic: each.topic, steps: listSteps(each) }))
}

const formatWayOn = (steps: WayOn): Message =>
  joinAdvice(
    steps.map(({ text, command }) => advise`${text}: ${asNext(command)}`),
    '; then ',
  )

const FORCEABLE = { force: FORCE_AS_CHANGE }
const MAX_REFUSALS_WITH_ADVICE = 3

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
      const wider = topics.flatMap(createWiderAclFinder(now, planned))
      const refused = new Set(wider.map(({ topic }) => topic))
      const advice = planned.copy.advice
        .filter(({ topic }) => refused.has(topic))
        .slice(0, MAX_REFUSALS_WITH_ADVICE)
        .map(({ steps }) => formatWayOn(steps))
      return [
        opened.length === 0
          ? null
          : buildRefusal('wider-copy', because, opened, 'run the same command again, which closes it', FORCEABLE),
        wider.length === 0
          ? null
          : buildRefusal(
              'wider-copy',
              describeWiderAcls(wider),
              unique(wider.map(({ target }) => target)),
              joinAdvice(advice, '; ') || 'such an ACL is new: run the same command again, which says how to go on',
              FORCEABLE,
            ),
      ]
    },
  })
