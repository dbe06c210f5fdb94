// Reads the state of KRaft's controller quorum for a survey. `readKraft` does this:
//
// 1. It sends DescribeQuorum through a broker, and to the controllers themselves if that fails or is late. If expired
//    certificates keep kdr out, it also asks the listener that the controllers use among themselves.
// 2. Right after an election, it waits a moment until the voters have fetched from the leader.
// 3. It reports a quorum if a majority of the voters takes part. A missing answer proves nothing by itself: the quorum
//    counts as lost only if the platform confirms that too many controllers are down.
// 4. It checks that the brokers follow this quorum (see quorum-consistency.ts).
//
// A request goes out in a "wave" (`first`, `second` or `last`), which sets its deadline within the survey.
import {
  isKnownAs,
  isKnownTrue,
  type Known,
  known,
  listKnownValues,
  mapKnown,
  unknown,
  unknownBecause,
  valueOrSafeChoice,
} from '../model/known.ts'
import { type ClusterNode, isNodeDown, isScaleDownLeftover } from '../model/node.ts'
import {
  countConfiguredVoters,
  countMajority,
  findIdleSoleController,
  isVoterActive,
  type KraftView,
  listControllerListeners,
  type QuorumVoter,
} from '../model/quorum.ts'
import { suppressUnhandledRejection } from '../ports/async.ts'
import type { ControllerMetadata, MetadataView, QuorumState } from '../ports/kafka.ts'
import { poll } from '../ports/retry.ts'
import { type Instant, seconds } from '../units.ts'
import { checkKraftConsistency, computeLeaderAge } from './quorum-consistency.ts'
import { type RequestWave, readInWave, type SurveyContext } from './requests.ts'
import { listSeenNodes } from './seen-nodes.ts'

/** Whether the voter takes part in the quorum. Returns null if it has not fetched from this leader yet. */
const isFetching = ({ leaderId }: Pick<QuorumState, 'leaderId'>, voter: QuorumVoter): boolean | null =>
  isVoterActive({ leaderId: known(leaderId, 'DescribeQuorum') }, voter)

/** Lists the addresses of the dedicated controllers. A controller that is also a broker is asked as a broker. */
const listControllerAddresses = (nodes: Known<readonly ClusterNode[]>): readonly string[] =>
  listSeenNodes(nodes, 'controller')
    .filter(({ roles }) => !roles.includes('broker'))
    .flatMap(({ addresses }) => addresses.slice(0, 1))

/** Reads the metadata log from the controllers. kdr needs this only if no broker answers Metadata. */
export const readControllerLog = async (
  context: SurveyContext,
  nodes: Known<readonly ClusterNode[]>,
): Promise<Known<ControllerMetadata>> => {
  const addresses = listControllerAddresses(nodes)
  if (addresses.length === 0) return unknown('there is no dedicated controller to ask', nodes.by)
  return readInWave(context, 'second', 'the log of the controllers', (signal) =>
    context.ports.kafka.controllerMetadata(addresses, signal),
  )
}

/** Decides whether there is a quorum, from the answer to DescribeQuorum and from the controllers that run. */
const checkKraftQuorum = (state: Known<QuorumState>, nodes: Known<readonly ClusterNode[]>): Known<boolean> => {
  const controllers = listSeenNodes(nodes, 'controller')
  const notRunning = controllers.filter(isNodeDown)
  const reportedVoters = state.known ? state.value.voters.length : 0
  // If no leader has reported the voters, their number comes from the configuration, or else from the platform.
  const voterCount =
    reportedVoters > 0
      ? reportedVoters
      : Math.min(countConfiguredVoters(nodes, 'kraft') ?? controllers.length, controllers.length)

  // Standby controllers, and volume claims that an old scale-down left behind, have no vote, so it does not matter that
  // they do not run.
  const votersDown = notRunning.length - Math.max(0, controllers.length - voterCount)
  const names = notRunning.map((node) => node.name).join(', ')
  if (controllers.length > 0 && voterCount - votersDown < countMajority(voterCount))
    return known(false, `${nodes.by}: ${names} not running`)

  const idle = state.known ? undefined : findIdleSoleController(controllers)
  if (idle !== undefined) return known(false, `${nodes.by}: ${idle.name} neither answers nor writes metadata`)
  if (!state.known) return state

  const { voters, leaderId } = state.value
  if (leaderId < 0) return unknown('no controller leads', state.by)
  // A leader that has lost its followers may still answer as leader (KAFKA-15489, fixed in 3.7). Their fetches show the
  // truth.
  const present = voters.filter((voter) => isFetching({ leaderId }, voter) !== false)
  if (present.length < countMajority(voters.length))
    return unknown(`only ${present.length} of ${voters.length} voters have fetched recently`, state.by)
  return known(true, state.by)
}

/** Builds kdr's view of the KRaft quorum from the answer to DescribeQuorum and from the platform's nodes. */
export const buildKraftView = (state: Known<QuorumState>, nodes: Known<readonly ClusterNode[]>): KraftView => {
  const controllers = listSeenNodes(nodes, 'controller')
  const ids = listKnownValues(controllers.map(({ id }) => id))
  return {
    kind: 'kraft',
    quorum: checkKraftQuorum(state, nodes),
    leaderId: mapKnown(state, ({ leaderId }) => (leaderId < 0 ? null : leaderId)),
    ...(state.known ? { epoch: state.value.leaderEpoch, observers: state.value.observers } : {}),
    voters: mapKnown(state, ({ voters }) => voters),
    expectedVoters:
      controllers.length > 0 && ids.length === controllers.length
        ? known(ids, nodes.by)
        : unknown('some ids of the controllers could not be read', nodes.by),
  }
}

/** A voter that has not fetched for this long starts an election (controller.quorum.fetch.timeout.ms). */
const QUORUM_FETCH_TIMEOUT_MS = seconds(2)
/** If a majority of the controllers does not run, an answer would have arrived within this time. */
const LOST_QUORUM_TIMEOUT_MS = seconds(0.5)
const KRAFT_POLL_INTERVAL_MS = seconds(0.25)

/** Whether a voter that may be running has not fetched from the leader yet. */
const isVoterFetchPending = (state: QuorumState, nodes: Known<readonly ClusterNode[]>): boolean => {
  const down = listSeenNodes(nodes, 'controller').filter(isNodeDown)
  return state.voters.some(
    (voter) => isFetching(state, voter) === null && !down.some(({ id }) => isKnownAs(id, voter.id)),
  )
}

/** Marks the voters that have not fetched yet as absent. Call it only when they have had time to fetch. */
const markNeverFetched = (state: QuorumState): QuorumState => ({
  ...state,
  voters: state.voters.map((voter) =>
    isFetching(state, voter) === null ? { ...voter, neverFetched: true as const } : voter,
  ),
})

/**
 * A running voter fetches at least this often. A fetch within this time always counts, even if a wrong clock on the
 * platform makes it look older than the controller's start.
 */
const MAX_FETCH_INTERVAL_MS = seconds(1)

/**
 * Returns the quorum's state without the fetches from before a controller's start. The leader knows voters only by id,
 * so such a fetch came from an earlier process and does not show that the present one takes part.
 */
export const dropEarlierFetches = (
  state: QuorumState,
  nodes: Known<readonly ClusterNode[]>,
  now: Instant,
): QuorumState => ({
  ...state,
  voters: state.voters.map((voter) => {
    const node = listSeenNodes(nodes, 'controller').find(({ id }) => isKnownAs(id, voter.id))
    const startedAt = node === undefined || isNodeDown(node) ? null : valueOrSafeChoice(node.startedAt, null)
    const isEarlier = startedAt !== null && (voter.lastFetchAgo ?? 0) > Math.max(now - startedAt, MAX_FETCH_INTERVAL_MS)
    return isEarlier ? { ...voter, lastFetchAgo: null, lastCaughtUpAgo: null, neverFetched: true as const } : voter
  }),
})

/**
 * Polls the quorum until every running voter has fetched, or the fetch timeout has passed. Right after an election no
 * voter has fetched yet, and a disconnected one never does. Only time tells them apart.
 */
const waitForVoterFetches = async (
  context: SurveyContext,
  nodes: Known<readonly ClusterNode[]>,
  firstAnswer: Known<QuorumState>,
  describeQuorum: () => QuorumAnswer,
): Promise<Known<QuorumState>> => {
  if (!firstAnswer.known) return firstAnswer

  const { clock } = context
  let state = firstAnswer
  let leaderSince = clock.monotonic() - computeLeaderAge(context, firstAnswer.value.leaderEpoch)

  // Returns the state to report, or null to ask again.
  const check = async (attempt: number): Promise<Known<QuorumState> | null> => {
    const next = attempt === 1 ? firstAnswer : await describeQuorum()
    if (!next.known || next.value === null) return state
    if (next.value.leaderEpoch !== state.value.leaderEpoch) leaderSince = clock.monotonic()
    state = { ...next, value: next.value }
    if (state.value.leaderId < 0) return state
    if (!isVoterFetchPending(state.value, nodes) || clock.monotonic() - leaderSince >= QUORUM_FETCH_TIMEOUT_MS)
      return known(markNeverFetched(state.value), state.by)
    return context.timeLeft('first') <= KRAFT_POLL_INTERVAL_MS ? state : null
  }

  return (
    (await poll(clock, check, {
      until: (result) => result !== null,
      every: KRAFT_POLL_INTERVAL_MS,
      signal: context.surveySignal,
    })) ?? state
  )
}

const KRAFT_SOURCE = 'DescribeQuorum, platform'

/** The answer to DescribeQuorum. Its value is null if the cluster does not use KRaft. */
type QuorumAnswer = Promise<Known<QuorumState | null>>

/**
 * Removes the nodes that are only volume claims left by an old scale-down. They would count as controllers that are
 * down, and make the quorum look lost before it has been asked.
 */
const dropLeftovers = (nodes: Known<readonly ClusterNode[]>): Known<readonly ClusterNode[]> =>
  listSeenNodes(nodes, 'controller').every(isScaleDownLeftover)
    ? nodes
    : mapKnown(nodes, (all) => all.filter((node) => !isScaleDownLeftover(node)))

/**
 * Shortens the wait for a request if the platform already shows that there is no quorum. Brokers forward the request,
 * and would wait for a leader in vain.
 */
const limitIfQuorumLost = async (
  { clock, surveySignal }: SurveyContext,
  nodes: Known<readonly ClusterNode[]>,
  request: QuorumAnswer,
): QuorumAnswer => {
  const quorumByPlatform = checkKraftQuorum(unknown('not asked yet', 'DescribeQuorum'), dropLeftovers(nodes))
  // Without an answer from the leader, the check has only one known result: that the quorum is lost.
  if (!quorumByPlatform.known) return request
  const timedOut = clock
    .sleep(LOST_QUORUM_TIMEOUT_MS, surveySignal)
    .then(() => unknownBecause('no-quorum-leader', 'no leader of the controller quorum answered', 'DescribeQuorum'))
  return Promise.race([request, timedOut])
}

const CONTROLLERS_SOURCE = 'DescribeQuorum of the controllers'
/**
 * How long to wait for DescribeQuorum through a broker before asking the controllers directly. A broker that does not
 * know the current leader holds the request until it times out.
 */
const FORWARD_TIMEOUT_MS = seconds(1)

/**
 * Returns the first answer. `direct` is asked only if `forwarded` fails or is late. If neither answers, the result has
 * the reason of `forwarded`, unless kdr has no route to the controllers.
 */
const raceForwardedAndDirect = async (
  { clock, surveySignal }: SurveyContext,
  forwarded: QuorumAnswer,
  direct: () => QuorumAnswer,
): QuorumAnswer => {
  const timer = new AbortController()
  const forwardTimeout = clock
    .sleep(FORWARD_TIMEOUT_MS, AbortSignal.any([surveySignal, timer.signal]))
    .catch(() => undefined)
  const promptAnswer = await Promise.race([forwarded, forwardTimeout]).finally(() => timer.abort())
  if (promptAnswer?.known === true) return promptAnswer
  const directAnswer = direct()
  const firstAnswer = await Promise.race([forwarded, directAnswer])
  if (firstAnswer.known) return firstAnswer
  const [forwardedResult, directResult] = await Promise.all([forwarded, directAnswer])
  return directResult.known || directResult.code === 'no-route' ? directResult : forwardedResult
}

/** Reads the quorum in the steps of the header. */
export const readKraft = async (
  context: SurveyContext,
  pendingNodes: Promise<Known<readonly ClusterNode[]>>,
  metadata: Promise<Known<MetadataView>>,
  hasExpiredCertificate: () => Promise<boolean>,
): Promise<Known<KraftView>> => {
  const { kafka } = context.ports
  // Asks these controllers directly, or asks through a broker if they are null.
  const describeQuorum = async (controllers: readonly string[] | null, wave: RequestWave = 'first'): QuorumAnswer => {
    const askedAt = context.clock.now()
    const answer = await readInWave(
      context,
      wave,
      controllers === null ? 'DescribeQuorum' : CONTROLLERS_SOURCE,
      (signal) => kafka.quorum(controllers, signal),
    )
    const listedNodes = await pendingNodes
    return mapKnown(answer, (state) => (state === null ? null : dropEarlierFetches(state, listedNodes, askedAt)))
  }

  const request = suppressUnhandledRejection(describeQuorum(null))
  const nodes = await pendingNodes
  const addresses = listControllerAddresses(nodes)
  const forwarded = limitIfQuorumLost(context, nodes, request)
  const direct = () => limitIfQuorumLost(context, nodes, describeQuorum(addresses))
  const usual = addresses.length === 0 ? await forwarded : await raceForwardedAndDirect(context, forwarded, direct)
  const listeners = usual.known ? [] : listControllerListeners(listSeenNodes(nodes, 'controller'))
  const asksListeners = listeners.length > 0 && (await hasExpiredCertificate())
  const state = asksListeners ? await describeQuorum(listeners, 'second') : usual

  // If the controllers have answered directly, later requests go to them too.
  const askedControllers = asksListeners ? listeners : addresses
  const answeringControllers = state.by === CONTROLLERS_SOURCE ? askedControllers : null
  if (state.known && state.value === null)
    return unknownBecause(
      'not-offered',
      'the cluster does not use KRaft, and no ZooKeeper server is configured',
      state.by,
    )

  const quorum = await waitForVoterFetches(context, nodes, state as Known<QuorumState>, () =>
    describeQuorum(answeringControllers),
  )
  const view = buildKraftView(quorum, nodes)
  const servedMetadata = isKnownTrue(view.quorum) ? await metadata : null
  if (servedMetadata?.known !== true) return known(view, KRAFT_SOURCE)

  const describeAgain = async () => {
    const next = await describeQuorum(answeringControllers, 'second')
    if (!next.known || next.value === null) return null
    // The voters have already had their time to fetch in this epoch. After a new election, they have not.
    return buildKraftView(
      known(next.value.leaderEpoch === view.epoch ? markNeverFetched(next.value) : next.value, next.by),
      nodes,
    )
  }

  const readLog = () => readControllerLog(context, nodes)
  return known(
    await checkKraftConsistency(context, view, {
      members: nodes,
      metadata: servedMetadata.value,
      describeAgain,
      readLog,
    }),
    KRAFT_SOURCE,
  )
}
