// Checks what the planned ACLs (topic-acls.ts) would do, before the restore creates or deletes anything: they must let
// no further client read a copy, and must not lock out kdr itself.

import { compact, joinTruncated, joinTruncatedBy, unique } from '../../collections.ts'
import { type Decision, type Guard, perform, type Task } from '../../engine/task.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import { buildRefusal } from '../../judgement/findings.ts'
import { FORCE_AS_CHANGE } from '../../judgement/guards/clients.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { listWiderAcls } from '../../judgement/topic-acls.ts'
import { ANY_USER, indexAcls } from '../../model/acls.ts'
import { type AclBinding, ALLOW_EVERYONE_KEY, describeAcl, parseAclKey } from '../../model/contents.ts'
import { omitFenceAcls } from '../../model/fence-acls.ts'
import { isKnownAs } from '../../model/known.ts'
import { onRefusal } from '../../model/missed-answers.ts'
import { findCommonSetting } from '../../model/node.ts'
import { minutes, seconds } from '../../units.ts'
import { type AclPlan, getAccessPart, type RestoreContext, restoresData } from './context.ts'
import { mayAllowEveryone } from './permissions.ts'
import { deleteFenceAcls, NO_NAMES, probePrincipals } from './raise-fence.ts'

const FORCEABLE = { force: FORCE_AS_CHANGE }

/**
 * Returns the guard that refuses a copy which anybody but kdr's login could read, and not the original. A deleted topic
 * that `--to-time` brings back counts as a copy, also under its own name.
 */
export const refuseWiderCopy = (restore: RestoreContext): Guard<unknown> =>
  defineGuard({
    name: 'wider-copy',
    needs: [],
    check: (now) => {
      const planned = restore.acls?.value()
      if (!planned?.copy || !restoresData(restore)) return null
      const keys = getAccessPart(now, 'acls')
      if (!keys.known) {
        const because = `kdr cannot see who could read the restored records, because ACLs could not be read: ${keys.why}`
        return buildRefusal('wider-copy', because, [], 'give kdr Describe on the cluster', {
          ...FORCEABLE,
          lacksData: true,
        })
      }
      const { login, gone, backedUp } = planned.copy
      const live = indexAcls(omitFenceAcls([...keys.value, ...planned.beforeLoad].map(parseAclKey)))
      const [old, goneTopics] = [indexAcls(backedUp.map(parseAclKey)), new Set(gone)]
      const allowsEveryone = isKnownAs(findCommonSetting(now.members, 'broker', ALLOW_EVERYONE_KEY, ''), 'true')

      const wider = restore.plan.value().topics.flatMap(({ topic, target }) => {
        const [original, isGone] = [live('TOPIC', topic), goneTopics.has(topic)]
        // Kafka keeps the ACLs of a deleted topic, so those that name it count beside the backup's.
        const counts = isGone
          ? original.some(({ resourceName }) => resourceName !== '*')
          : original.length > 0 || !allowsEveryone
        return compact([counts && original, isGone && old('TOPIC', topic)])
          .flatMap((acls) => listWiderAcls(live('TOPIC', target), acls))
          .flatMap((acl) => (acl.principal === login ? [] : [{ topic, target, acl }]))
      })
      if (wider.length === 0) return null
      const acls = joinTruncatedBy(unique(wider.map(({ acl }) => acl)), describeAcl, 10)
      const doubts = wider.map(({ topic }) => {
        if (goneTopics.has(topic)) return 'for records of a deleted topic, its last ACLs in the backups count too'
        const mayBeOpen = live('TOPIC', topic).length === 0 && mayAllowEveryone(now) !== false
        return mayBeOpen && `kdr cannot see whether ${ALLOW_EVERYONE_KEY} opens the original to all`
      })
      const because = `clients that no ACL lets read the original could read the restored records, through ${acls}`
      return buildRefusal(
        'wider-copy',
        [because, ...unique(compact(doubts))].join('; '),
        unique(wider.map(({ target }) => target)),
        'choose another name with --topic-prefix, or delete such an ACL if nothing needs it',
        FORCEABLE,
      )
    },
  })

/** Whether the ACL would stop a load, or its verification, if its principal were that of kdr. */
const mayStopKdr = ({ permission, operation, host }: AclBinding): boolean =>
  permission === 'DENY' && host === '*' && !['CREATE', 'ALTER'].includes(operation)

/** Throws if the ACLs lock kdr out. `deniable` has the principals that are not kdr's: all, if it is a super user. */
const refuseLockOut = ({ beforeLoad, closed }: AclPlan, deniable: readonly string[]): void => {
  if (deniable.includes(ANY_USER)) return
  const own = beforeLoad.map(parseAclKey).filter(({ principal }) => !deniable.includes(principal))
  const denials = own.filter(mayStopKdr)
  const allowed = new Set(own.flatMap(({ permission, resourceName }) => (permission === 'ALLOW' ? [resourceName] : [])))
  const locked = closed.filter((topic) => !allowed.has(topic))
  if (denials.length + locked.length === 0) return
  const [why, cure] =
    denials.length > 0
      ? [`create ${joinTruncatedBy(denials, describeAcl, 3)}`, 'run the same command with the login of a super user']
      : [
          `close ${joinTruncated(locked)}, which could be open to all`,
          'give kdr a login with an ALLOW ACL for all operations there, then run the same command again',
        ]
  throw new KdrError(`kdr has to ${why}, and that would lock out kdr itself`, {
    code: 'locked-out',
    exit: 'refused',
    hint: cure,
  })
}

/** Builds the task that tries the ACLs' principals on the probe of the fence, because brokers reveal no super user. */
export const tryAclsOnKdr = (restore: RestoreContext, plan: Decision<AclPlan>): Task =>
  perform<{ readonly principals: readonly string[] }, { readonly problem: string | null }>({
    id: 'try-lock-out',
    title: 'Check that the new ACLs do not lock out kdr',
    brief: true,
    why: 'kdr could then neither load the topic nor delete it.',
    effect: 'probe',
    guards: [],
    budget: { expected: seconds(3), deadline: minutes(10) },
    resolve: async (world) => {
      const acls = plan.value().beforeLoad.map(parseAclKey)
      const isRisky = plan.value().closed.length > 0 || acls.some(mayStopKdr)
      return isRisky && restoresData(restore) && !world.hasSettled('restore-acls')
        ? { target: { principals: unique([ANY_USER, ...acls.map(({ principal }) => principal)]) } }
        : { nothing: 'no new ACL can stop kdr' }
    },
    preview: () => 'try the ACLs for a moment on a topic name that does not exist',
    act: async (world, { principals }, signal) => {
      const probe = await probePrincipals(world, principals, signal).catch(onRefusal(signal, errorMessage))
      if (typeof probe !== 'string') refuseLockOut(plan.value(), probe.deniable)
      else await deleteFenceAcls(world, NO_NAMES, signal)
      return { problem: typeof probe === 'string' ? probe : null }
    },
    summary: ({ problem }) => (problem === null ? 'kdr keeps its access' : `not checked: ${problem}`),
  })
