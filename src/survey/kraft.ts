// The controller quorum of KRaft. The answer to DescribeQuorum counts as long as a majority of the voters is there. A missing answer proves
// nothing by itself: the platform must confirm it.
import type { Known } from '../model/known.ts'
import { isKnownTrue, known, mapKnown, unknown } from '../model/known.ts'
import { type QuorumView, takesPart, type Voter } from '../model/kraft.ts'
import { isLeftover, type Member } from '../model/member.ts'
import type { Survey } from '../model/survey.ts'
import { configuredVotes } from '../model/votes.ts'
import type { KafkaReader, MetadataView, QuorumState, RecordedView } from '../ports/kafka.ts'
import { type Millis, seconds } from '../units.ts'
import type { Looking, Wave } from './looking.ts'
import { compareControllers } from './quorum-memory.ts'
import { reading, type Stage } from './reading.ts'

const stateOf = (members: Known<readonly Member[]>) => {
  const controllers = members.known ? members.value.filter((member) => member.roles.includes('controller')) : []
  const notRunning = controllers.filter((member) => member.state.known && member.state.value !== 'running')
  return { controllers, notRunning }
}

const fetches = ({ leaderId }: Pick<QuorumState, 'leaderId'>, voter: Voter): boolean | null => takesPart({ leaderId: known(leaderId, 'DescribeQuorum') }, voter)

const majorityOf = (total: number): number => Math.floor(total / 2) + 1

/** Addresses of dedicated controllers. A combined node is asked as a broker. */
const controllerAddresses = (members: Known<readonly Member[]>): readonly string[] =>
  stateOf(members)
    .controllers.filter(({ roles }) => !roles.includes('broker'))
    .flatMap(({ addresses }) => addresses.slice(0, 1))

/** If no broker answers Metadata, the log of the controllers is the only source. Otherwise kdr does not read it. */
export const readRecorded = async (stage: Stage, kafka: KafkaReader, members: Known<readonly Member[]>, length: Millis): Promise<Known<RecordedView>> => {
  const addresses = controllerAddresses(members)
  if (addresses.length === 0) return unknown('there is no dedicated controller to ask', members.by)
  return reading(stage, length, 'the log of the controllers', (signal) => kafka.onRecord(addresses, signal))
}

const quorumOf = (state: Known<QuorumState>, members: Known<readonly Member[]>): Known<boolean> => {
  const { controllers, notRunning } = stateOf(members)
  const voting = state.known ? state.value.voters.length : 0
  const total = voting > 0 ? voting : Math.min(configuredVotes(members, 'kraft') ?? controllers.length, controllers.length)
  // Standby controllers, and volume claims that an old scale-down left behind, have no vote, so it does not matter that they do not run.
  const down = notRunning.length - Math.max(0, controllers.length - total)
  const names = notRunning.map((member) => member.name).join(', ')
  if (controllers.length > 0 && total - down < majorityOf(total)) return known(false, `${members.by}: ${names} not running`)
  if (!state.known) return state
  const { voters, leaderId } = state.value
  if (leaderId < 0) return unknown('no controller leads', state.by)
  // A leader that has lost its followers may still answer as leader (KAFKA-15489, fixed in 3.7). Their fetches show the truth.
  const present = voters.filter((voter) => fetches({ leaderId }, voter) !== false)
  if (present.length < majorityOf(voters.length)) return unknown(`only ${present.length} of ${voters.length} voters have fetched recently`, state.by)
  return known(true, state.by)
}

export const quorumView = (state: Known<QuorumState>, members: Known<readonly Member[]>): QuorumView => {
  const { controllers } = stateOf(members)
  const ids = controllers.flatMap((member) => (member.id.known ? [member.id.value] : []))
  return {
    kind: 'kraft',
    quorum: quorumOf(state, members),
    leaderId: mapKnown(state, ({ leaderId }) => (leaderId < 0 ? null : leaderId)),
    ...(state.known ? { epoch: state.value.leaderEpoch, observers: state.value.observers } : {}),
    voters: mapKnown(state, ({ voters }) => voters),
    expectedVoters:
      controllers.length > 0 && ids.length === controllers.length
        ? known(ids, members.by)
        : unknown('some ids of the controllers could not be read', members.by),
  }
}

/** A voter that has not fetched for this long starts an election (controller.quorum.fetch.timeout.ms). */
const TO_FETCH = seconds(2)
/** If a majority of the controllers does not run, an answer would have arrived within this time. */
const TO_ANSWER = seconds(0.5)
const AGAIN = seconds(0.25)

/** Running voters from which their leader has not heard yet. */
const unheard = ({ leaderId, voters }: QuorumState, members: Known<readonly Member[]>): readonly Voter[] => {
  const down = new Set(stateOf(members).notRunning.flatMap(({ id }) => (id.known ? [id.value] : [])))
  return voters.filter((voter) => fetches({ leaderId }, voter) === null && !down.has(voter.id))
}

const sameEpoch = (before: Survey | null, { leaderEpoch }: QuorumState): boolean =>
  before?.coordination.known === true && before.coordination.value.kind === 'kraft' && before.coordination.value.epoch === leaderEpoch

const withSilent = (state: QuorumState): QuorumState => ({
  ...state,
  voters: state.voters.map((voter) => (fetches(state, voter) === null ? { ...voter, neverFetched: true as const } : voter)),
})

/** Right after an election no voter has fetched yet, and a disconnected one never does. Only time tells them apart. */
const settled = async (look: Looking, members: Known<readonly Member[]>, first: Known<QuorumState>, ask: Ask): Promise<Known<QuorumState>> => {
  const { base, clock } = look
  let seen = first
  let since = clock.monotonic() - (seen.known && base !== null && sameEpoch(base, seen.value) ? clock.now() - base.takenAt : 0)
  while (seen.known && seen.value.leaderId >= 0) {
    if (unheard(seen.value, members).length === 0 || clock.monotonic() - since >= TO_FETCH) return known(withSilent(seen.value), seen.by)
    if (look.left('first') <= AGAIN) return seen
    await clock.sleep(AGAIN, look.outer)
    const next = await ask()
    if (!next.known || next.value === null) return seen
    if (next.value.leaderEpoch !== seen.value.leaderEpoch) since = clock.monotonic()
    seen = known(next.value, next.by)
  }
  return seen
}

const BY = 'DescribeQuorum, platform'

type Ask = () => Promise<Known<QuorumState | null>>

/** Volume claims that an old scale-down left behind are ignored at first. They count only if no leader answers in the end. */
const present = (members: Known<readonly Member[]>): Known<readonly Member[]> =>
  stateOf(members).controllers.every(isLeftover) ? members : mapKnown(members, (all) => all.filter((member) => !isLeftover(member)))

/** Brokers forward the request, and would wait in vain for a leader if the platform already shows that there is none. */
const unlessLost = async (look: Looking, members: Known<readonly Member[]>, asking: ReturnType<Ask>): ReturnType<Ask> => {
  const lost = quorumOf(unknown('not asked yet', 'DescribeQuorum'), present(members))
  if (!lost.known) return asking
  const late = look.clock.sleep(TO_ANSWER, look.outer).then(() => unknown('no leader of the controller quorum answered', 'DescribeQuorum'))
  late.catch(() => undefined)
  return Promise.race([asking, late])
}

const OF_CONTROLLERS = 'DescribeQuorum of the controllers'
/** A broker that does not know the present leader holds the request until it times out. */
const FORWARD_TIMEOUT = seconds(1)

/** The first answer; `direct` is asked only if `forwarded` fails or is late. Without any answer, the reason of `forwarded`. */
const firstKnown = async ({ clock, outer }: Looking, forwarded: ReturnType<Ask>, direct: Ask): ReturnType<Ask> => {
  const timer = new AbortController()
  const late = clock.sleep(FORWARD_TIMEOUT, AbortSignal.any([outer, timer.signal])).catch(() => undefined)
  const early = await Promise.race([forwarded, late]).finally(() => timer.abort())
  if (early?.known === true) return early
  const own = direct()
  own.catch(() => undefined)
  const first = await Promise.race([forwarded, own])
  if (first.known) return first
  const [told, answered] = await Promise.all([forwarded, own])
  return answered.known ? answered : told
}

/** Any broker forwards the request to the leader. If none knows the quorum, kdr asks the controllers on their own listeners. */
export const readKraft = async (
  look: Looking,
  listing: Promise<Known<readonly Member[]>>,
  metadata: Promise<Known<MetadataView>>,
): Promise<Known<QuorumView>> => {
  const { kafka } = look.ports
  const asked = (controllers: readonly string[] | null, wave: Wave = 'first'): ReturnType<Ask> =>
    reading(look, look.left(wave), controllers === null ? 'DescribeQuorum' : OF_CONTROLLERS, (signal) => kafka.quorum(controllers, signal))
  const asking = asked(null)
  asking.catch(() => undefined)
  const members = await listing
  const addresses = controllerAddresses(members)
  const forwarded = unlessLost(look, members, asking)
  const direct = () => unlessLost(look, members, asked(addresses))
  const state = addresses.length === 0 ? await forwarded : await firstKnown(look, forwarded, direct)
  const via = state.by === OF_CONTROLLERS ? addresses : null
  if (state.known && state.value === null) return unknown('the cluster does not use KRaft, and no ZooKeeper server is configured', state.by)
  const first = state.known && state.value !== null ? known(state.value, state.by) : (state as Known<never>)
  const quorum = await settled(look, members, first, () => asked(via))
  const view = quorumView(quorum, members)
  const served = isKnownTrue(view.quorum) ? await metadata : null
  if (served?.known !== true) return known(view, BY)
  const again = async () => {
    const next = await asked(via, 'second')
    if (!next.known || next.value === null) return null
    return quorumView(known(next.value.leaderEpoch === view.epoch ? withSilent(next.value) : next.value, next.by), members)
  }
  const log = () => readRecorded(look, kafka, members, look.left('second'))
  return known(await compareControllers(look, view, { members, metadata: served.value, again, log }), BY)
}
