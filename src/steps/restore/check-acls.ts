// Checks that the planned ACLs (topic-acls.ts) do not lock out kdr itself, before the restore creates or deletes
// anything.

import { joinTruncated, joinTruncatedBy, unique } from '../../collections.ts'
import { type Decision, perform, type Task } from '../../engine/task.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import { ANY_USER } from '../../model/acls.ts'
import { type AclBinding, describeAcl, parseAclKey } from '../../model/contents.ts'
import { onRefusal } from '../../model/missed-answers.ts'
import { minutes, seconds } from '../../units.ts'
import { type AclPlan, type RestoreContext, restoresData } from './context.ts'
import { deleteFenceAcls, NO_NAMES, probePrincipals } from './raise-fence.ts'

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
