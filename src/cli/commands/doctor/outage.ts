// The checks of `kdr doctor` that try what only a full outage needs: with all brokers down, kdr must read their disks,
// and ask the voters directly. The checks change nothing, and their findings are only warnings.
import { compact } from '../../../collections.ts'
import { errorMessage, hasCode, KdrError, unlessAborted } from '../../../errors.ts'
import { joinTruncated } from '../../../judgement/findings.ts'
import type { Message } from '../../../model/advice.ts'
import { toEvidence } from '../../../model/evidence.ts'
import { hasFacts, listNodesWithRole, type SurveyWith } from '../../../model/facts.ts'
import { isKnownAs, isKnownTrue } from '../../../model/known.ts'
import { type ClusterNode, isNodeDown, isScaleDownLeftover } from '../../../model/node.ts'
import { formatPartition } from '../../../model/partitions.ts'
import { findNodeByName, type Survey } from '../../../model/survey.ts'
import type { World } from '../../../operations/world.ts'
import { callWithin } from '../../../ports/async.ts'
import { minutes, plural } from '../../../units.ts'
import { type DoctorFinding, defineDoctorCheck } from './machine.ts'

const DISK_POD = defineDoctorCheck('outage-disk-pod', 'Pod for the disks of stopped nodes', 'optional')
const DISK = defineDoctorCheck('outage-disk', "Reading a broker's disk", 'optional')
const VOTERS = defineDoctorCheck('outage-voters', 'Reaching every voter', 'optional')

export const OUTAGE_CHECK_IDS: readonly string[] = ['outage-disk-pod', 'outage-disk', 'outage-voters']

const MIN_DISK_TIMEOUT_MS = minutes(1)

interface OutageContext {
  readonly ports: Pick<World['ports'], 'clock' | 'kafka' | 'platform'>
  readonly surveyTimeout: World['surveyTimeout']
  readonly survey: SurveyWith<'members'>
  readonly signal: AbortSignal
}

/** One thing that kdr has tried. `why` is null if it has worked. */
interface Attempt {
  readonly name: string
  readonly why: string | null
  readonly hint?: Message | undefined
}

const attempt = (
  { ports, surveyTimeout, signal }: OutageContext,
  name: string,
  work: (signal: AbortSignal) => Promise<unknown>,
): Promise<Attempt> =>
  callWithin(ports.clock, surveyTimeout, work, { parent: signal }).then(
    () => ({ name, why: null }),
    unlessAborted(signal, (error) => ({
      name,
      why: errorMessage(error),
      hint: (error instanceof KdrError && error.hint) || undefined,
    })),
  )

/** Combines attempts into a finding that gives each reason once. */
const toAttemptsFinding = (
  check: typeof DISK,
  attempts: readonly Attempt[],
  success: string,
  fix: string,
): DoctorFinding => {
  const failed = attempts.filter(({ why }) => why !== null)
  const joinNames = (some: readonly Attempt[]) => joinTruncated(some.map(({ name }) => name))
  if (failed.length === 0) return check.pass(toEvidence(attempts.length, 'node'), `${success} ${joinNames(attempts)}`)
  const reasons = Array.from(
    Map.groupBy(failed, ({ why }) => why),
    ([why, same]) => `${joinNames(same)}: ${why}`,
  )
  return check.fail(reasons.join('; '), failed[0]?.hint ?? fix)
}

/** Tries the disk pod of one node of each workload, because the nodes of a workload get the same pod. */
const checkDiskPods = async (context: OutageContext): Promise<DoctorFinding | null> => {
  const { tryDiskPod } = context.ports.platform
  if (tryDiskPod === undefined) return null
  const nodes = (['broker', 'controller', 'zookeeper'] as const)
    .flatMap((role) => listNodesWithRole(context.survey, role))
    .filter(({ volumes }) => volumes.some(({ backing }) => backing !== null))
  const samples = [...Map.groupBy(nodes, ({ name }) => name.replace(/-\d+$/, '')).values()].flatMap((same) =>
    same.slice(0, 1),
  )
  if (samples.length === 0) return DISK_POD.skip('kdr sees no node with a volume claim')
  const attempts = await Promise.all(
    samples.map(({ name }) => attempt(context, name, (limit) => tryDiskPod(name, limit))),
  )
  return toAttemptsFinding(DISK_POD, attempts, 'a dry run has admitted it for', 'check that kdr may create pods')
}

const checkDiskReading = async (context: OutageContext): Promise<DoctorFinding> => {
  const name = listNodesWithRole(context.survey, 'broker').find(({ state }) => isKnownAs(state, 'running'))?.name
  if (name === undefined) return DISK.skip('kdr sees no node on which a broker runs')
  const read = async (limit: AbortSignal): Promise<void> => {
    const unread = (await context.ports.platform.replicas(name, limit)).filter((each) => each.unread !== undefined)
    const [first] = unread
    if (first)
      throw new Error(
        `kdr cannot read ${plural(unread.length, 'replica')}, such as ${formatPartition(first)}: ${first.unread}`,
      )
  }
  const surveyTimeout = Math.max(context.surveyTimeout, MIN_DISK_TIMEOUT_MS)
  return toAttemptsFinding(
    DISK,
    [await attempt({ ...context, surveyTimeout }, name, read)],
    'kdr has read the log end offsets on',
    'check that kdr may read the log directories, and that the node has sh with coreutils or BusyBox; a large disk may need --timeout 10m',
  )
}

const reachController = async (context: OutageContext, { name, roles, addresses }: ClusterNode): Promise<Attempt> => {
  const { brokers } = context.survey
  // kdr asks a combined node as a broker.
  if (roles.includes('broker')) {
    const answers =
      brokers.known && brokers.value.some(({ member, reachable }) => isKnownAs(member, name) && isKnownTrue(reachable))
    return { name, why: answers ? null : 'it does not answer as a broker' }
  }
  if (addresses.length === 0) return { name, why: 'kdr knows no address of it' }
  return attempt(context, name, (limit) =>
    context.ports.kafka.quorum(addresses.slice(0, 1), limit).catch((error: unknown) => {
      // A follower answers that it does not lead.
      const cause = (error instanceof Error && error.cause) || error
      if (!hasCode(cause, 'kafka-not-leader-or-follower')) throw cause
    }),
  )
}

const checkVoters = async (context: OutageContext): Promise<DoctorFinding> => {
  const { survey } = context
  if (!survey.coordination.known) return VOTERS.skip('kdr cannot see the quorum')
  const view = survey.coordination.value
  const controllers = listNodesWithRole(survey, 'controller')
  if (controllers.some(({ operator, roles }) => operator != null && !roles.includes('broker')))
    return VOTERS.skip("the operator closes the controllers' ports to clients, so kdr asks through the brokers")

  const attempts: readonly Attempt[] =
    view.kind === 'zookeeper'
      ? view.servers.map(({ member, mode }) => ({ name: member, why: mode.known ? null : mode.why }))
      : await Promise.all(controllers.map((node) => reachController(context, node)))
  const ofVoters = attempts.flatMap((each) => {
    const node = findNodeByName(survey, each.name)
    if (node === undefined || !isNodeDown(node)) return [each]
    return isScaleDownLeftover(node) ? [] : [{ name: each.name, why: 'not running, so kdr could not try it' }]
  })
  const fix =
    'let kdr reach and log in to the port of every voter: while all brokers are down, it must ask them directly'
  return ofVoters.length === 0
    ? VOTERS.unknown('kdr sees no voter on the platform', fix)
    : toAttemptsFinding(VOTERS, ofVoters, 'kdr has reached', fix)
}

/** Returns no finding if kdr sees no nodes, because the check of the platform reports that. */
export const checkOutageAccess = async (
  { ports, surveyTimeout }: Pick<OutageContext, 'ports' | 'surveyTimeout'>,
  survey: Survey,
  signal: AbortSignal,
): Promise<readonly DoctorFinding[]> => {
  if (!hasFacts(survey, 'members') || survey.members.value.length === 0) return []
  const context = { ports, surveyTimeout, survey, signal }
  return compact([await checkDiskPods(context), await checkDiskReading(context), await checkVoters(context)])
}
