// Creates and deletes the DENY ACLs of the restore's fence. The fence must not lock out kdr itself, but brokers reveal
// neither kdr's principal nor their super users. So `raiseClientFence`:
// 1. tries a DENY for each candidate principal on a topic name that does not exist, to see which ones stop kdr;
// 2. creates the fence for the other principals, together with "marker" ACLs, by which any later run can tell the
//    fence's DENY ACLs from the user's own;
// 3. checks that kdr can still read the topics, and removes the fence if anything has failed.

import { compact, unique } from '../../collections.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import { type FenceNames, listAclsToLift, planFenceAcls, planVisibleFence } from '../../judgement/client-fence.ts'
import { ANY_USER } from '../../model/acls.ts'
import { type AclBinding, toAclKey } from '../../model/contents.ts'
import { FENCE_PROBE_PREFIX, isFenceMarker, toFenceMarker } from '../../model/fence-acls.ts'
import { mayStillCome } from '../../model/known.ts'
import { onRefusal } from '../../model/missed-answers.ts'
import { poll } from '../../ports/retry.ts'
import type { WriteWorld } from '../../ports/world.ts'
import { formatInstant, minutes, seconds } from '../../units.ts'

/**
 * How long kdr waits after one broker lists a new ACL. In this time the other brokers apply it too, and finish the
 * writes that they have already accepted.
 */
const ACL_PROPAGATION_MS = seconds(1)

// These limits protect the controller. It compares each ACL that it deletes with all others, and answers no broker
// heartbeats meanwhile.
const MAX_FENCE_ACLS = 80_000
const COMPARISONS_PER_REQUEST = 400_000

export const NO_NAMES: FenceNames = { topics: [], groups: [] }

/** Builds the test DENY of step 1, the "probe". `index` gives each principal a topic name of its own. */
export const buildProbeDenial = (principal: string, index: number): AclBinding => ({
  resourceType: 'TOPIC',
  resourceName: `${FENCE_PROBE_PREFIX}_${index}`,
  patternType: 'LITERAL',
  principal,
  host: '*',
  // Deny only READ. A DENY that included DESCRIBE could hide topics from kdr, which could then no longer be sure that
  // it sees them all.
  operation: 'READ',
  permission: 'DENY',
})

/** Allows everyone to read the probe topics, so that only a probe's DENY can stop kdr there. */
const PROBE_GRANT: AclBinding = {
  ...buildProbeDenial(ANY_USER, 0),
  resourceName: FENCE_PROBE_PREFIX,
  patternType: 'PREFIXED',
  permission: 'ALLOW',
}

const pollAcls = async (world: WriteWorld, signal: AbortSignal): Promise<readonly AclBinding[]> => {
  const schedule = { every: seconds(1), timeout: seconds(30), signal }
  const acls = await poll(world.clock, () => world.backup.acls(signal), { ...schedule, until: ({ known }) => known })
  if (acls.known) return acls.value
  throw new KdrError(`ACLs could not be read: ${acls.why}`, { code: mayStillCome(acls) ? 'broker-silent' : 'not-seen' })
}

const waitForAcls = async (world: WriteWorld, acls: readonly AclBinding[], signal: AbortSignal): Promise<void> => {
  const areListed = async () => {
    const listed = new Set((await pollAcls(world, signal)).map(toAclKey))
    return acls.every((acl) => listed.has(toAclKey(acl)))
  }
  if (!(await poll(world.clock, areListed, { until: Boolean, every: 250, timeout: minutes(1), signal })))
    throw new Error('the brokers do not list the ACLs that kdr has created')
}

/** Creates the ACLs and waits until they apply. Markers come first, so that a crash leaves no unmarked DENY. */
const createFenceAcls = async (world: WriteWorld, acls: readonly AclBinding[], signal: AbortSignal): Promise<void> => {
  for (const some of [acls.filter(isFenceMarker), acls.filter((acl) => !isFenceMarker(acl))])
    await world.change.restore.createAcls(some, signal)
  await waitForAcls(world, acls, signal)
  await world.clock.sleep(ACL_PROPAGATION_MS, signal)
}

/** Deletes ACLs in requests that are small enough for the controller. `inCluster` is the cluster's number of ACLs. */
const deleteInSmallRequests = async (
  world: WriteWorld,
  acls: readonly AclBinding[],
  inCluster: number,
  signal: AbortSignal,
): Promise<void> => {
  const size = Math.ceil(COMPARISONS_PER_REQUEST / Math.max(1, inCluster))
  for (let done = 0; done < acls.length; done += size) {
    if (done > 0) world.reportProgress({ detail: 'deleting', measure: { done, total: acls.length, unit: 'ACLs' } })
    await world.change.restore.deleteAcls(acls.slice(done, done + size), signal)
  }
}

/** Deletes the fence of these topics and groups. The markers go last, so that a crash leaves no unmarked DENY. */
export const deleteFenceAcls = async (world: WriteWorld, names: FenceNames, signal: AbortSignal): Promise<void> => {
  const all = await pollAcls(world, signal)
  const acls = listAclsToLift(all, names)
  for (const some of [acls.filter((acl) => !isFenceMarker(acl)), acls.filter(isFenceMarker)])
    await deleteInSmallRequests(world, some, all.length, signal)
}

/** Creates the new ACLs before it deletes the old ones, so that the fence has no gap. */
export const changeFenceAcls = async (
  world: WriteWorld,
  plan: (all: readonly AclBinding[]) => Readonly<Record<'added' | 'removed', readonly AclBinding[]>>,
  signal: AbortSignal,
): Promise<void> => {
  const all = await pollAcls(world, signal)
  const { added, removed } = plan(all)
  await createFenceAcls(world, added, signal)
  await deleteInSmallRequests(world, removed, all.length + added.length, signal)
}

/** How long to wait for producers to refresh their metadata. They ask for a missing topic about once a second. */
const PRODUCER_REFRESH_MS = seconds(5)

/**
 * Makes producers fail the records that they had queued for a topic before kdr recreated it with another number of
 * partitions. Those records would go to the wrong partitions for their keys. So kdr changes the fence to let producers
 * see the new partitions while it still denies writes. The producers then get an error for the queued records, and must
 * send them again.
 */
export const refuseQueuedRecords = async (
  world: WriteWorld,
  topics: readonly string[],
  mayAllowEveryone: boolean,
  signal: AbortSignal,
): Promise<void> => {
  await changeFenceAcls(world, (all) => planVisibleFence(all, topics, mayAllowEveryone), signal)
  await world.clock.sleep(PRODUCER_REFRESH_MS, signal)
}

const listReadableTopics = async (world: WriteWorld, topics: readonly string[], signal: AbortSignal) => {
  const authorized = await world.backup.authorizedOperations(topics, [], signal)
  const readable = new Set<string>()
  for (const [topic, operations] of authorized.topics) {
    if (!operations.known) throw new Error(`the brokers do not say what kdr may do: ${operations.why}`)
    if (operations.value.has('READ')) readable.add(topic)
  }
  return { readable, principal: authorized.principal }
}

/** Finds out which principals can be denied without stopping kdr, and which are kdr's own. */
export const probePrincipals = async (world: WriteWorld, candidates: readonly string[], signal: AbortSignal) => {
  // With no names, this deletes only probe ACLs, which a killed run may have left.
  await deleteFenceAcls(world, NO_NAMES, signal)

  const denials = candidates.map(buildProbeDenial)
  await world.change.restore.createAcls([PROBE_GRANT], signal)
  // Include a marker, to learn early whether the cluster accepts the marker's type of principal.
  await createFenceAcls(world, [toFenceMarker(buildProbeDenial(ANY_USER, 0)), ...denials], signal)

  const probeTopics = denials.map(({ resourceName }) => resourceName)
  const { readable, principal } = await listReadableTopics(world, [FENCE_PROBE_PREFIX, ...probeTopics], signal)
  if (!readable.has(FENCE_PROBE_PREFIX)) throw new Error('the authorizer does not follow the ACLs of a test')

  await deleteFenceAcls(world, NO_NAMES, signal)
  const deniable = denials.filter(({ resourceName }) => readable.has(resourceName)).map((acl) => acl.principal)
  const own = candidates.filter((each) => each !== ANY_USER && !deniable.includes(each))
  return { deniable, ownPrincipals: unique(compact([principal, ...own])) }
}

interface FenceRequest extends FenceNames {
  /** The principals that the fence may deny. */
  readonly candidates: readonly string[]
  /** The ACLs that the restore will create. */
  readonly restored: readonly AclBinding[]
}

export interface FenceReceipt {
  /** Why there is no fence, or null if there is one. */
  readonly obstacle: string | null
  /** The principals that the fence does not deny, because that would stop kdr too. */
  readonly ownPrincipals: readonly string[]
  /** When kdr began to create the DENYs, in RFC 3339. It is omitted without a fence, and in journals of kdr 0.4.0. */
  readonly raisedAt?: string
}

const probeAndDeny = async (world: WriteWorld, request: FenceRequest, signal: AbortSignal): Promise<FenceReceipt> => {
  const { deniable, ownPrincipals } = await probePrincipals(world, request.candidates, signal)
  if (deniable.length === 0)
    return { obstacle: 'every DENY would also stop kdr, which is no super user', ownPrincipals }

  const knownTopics = (await world.backup.topics(null, signal)).topics.map(({ name }) => name)
  const acls = planFenceAcls({ ...request, live: await pollAcls(world, signal), deniable, knownTopics })
  if (acls.length > MAX_FENCE_ACLS)
    return { obstacle: `a fence would take ${acls.length} ACLs; it takes fewer if kdr is a super user`, ownPrincipals }

  const before = await listReadableTopics(world, request.topics, signal)
  const raisedAt = formatInstant(world.clock.now())
  await createFenceAcls(world, acls, signal)
  const after = await listReadableTopics(world, request.topics, signal)
  if (after.readable.size < before.readable.size) throw new Error('its ACLs also stopped kdr')
  return { obstacle: null, ownPrincipals, raisedAt }
}

/**
 * Creates the fence. If the cluster refuses it, this returns the reason, because a restore also works without a fence.
 * It throws after a missed answer, and if it cannot remove the ACLs of the failed attempt.
 */
export const raiseClientFence = (
  world: WriteWorld,
  request: FenceRequest,
  signal: AbortSignal,
): Promise<FenceReceipt> =>
  probeAndDeny(world, request, signal).catch(
    onRefusal(signal, async (error) => {
      // Wait until the brokers list the ACLs that were just created, because kdr deletes only those that it can list.
      await world.clock.sleep(ACL_PROPAGATION_MS, signal)
      await deleteFenceAcls(world, request, signal)
      return { obstacle: `the fence has failed: ${errorMessage(error)}`, ownPrincipals: [] }
    }),
  )
