// Elects the leading registry through a Kafka group, like Confluent's (leaderelector/kafka/KafkaGroupLeaderElector).
// While the group's coordinator is down, the last leader stays; while the group rebalances, there is none.
import type { ClusterClient } from '../../../src/adapters/kafka/connection/cluster.ts'
import { BrokerLink, type LinkSettings } from '../../../src/adapters/kafka/connection/link.ts'
import { throwOnKafkaError } from '../../../src/adapters/kafka/protocol/error-codes.ts'
import type { WireMessage } from '../../../src/adapters/kafka/protocol/message.ts'
import { systemClock } from '../../../src/adapters/system/clock.ts'
import { errorMessage, hasCode, KdrError } from '../../../src/errors.ts'
import type { RegistryFlavour } from '../../../src/model/schema-registry.ts'
import type { Millis } from '../../../src/units.ts'
import type { LabRegistrySettings, RegistryIdentity } from './settings.ts'

// The messages of a consumer group's member, and the content that registries put into them: Confluent's registries
// elect their leader with Kafka's group protocol, protocol type `sr` (leaderelector/kafka/SchemaRegistryProtocol).

const PROTOCOL_TYPE = 'sr'
const PROTOCOL = 'v0'

const NO_ERROR = 0
/** Two members advertise the same address, so no instance knows where to forward writes. */
const DUPLICATE_URLS = 1

interface LeaderAssignment {
  readonly error: number
  /** Member id of the leader; null when no member may lead. */
  readonly master: string | null
  readonly identity: RegistryIdentity | null
}

const toIdentityJson = ({ host, port, eligible, scheme }: RegistryIdentity, flavour: RegistryFlavour): object => ({
  ...(flavour === 'karapace' ? { version: 2, karapace_version: '6.2.0' } : { version: 1 }),
  host,
  port,
  master_eligibility: eligible,
  scheme,
})

const parseIdentity = (json: unknown): RegistryIdentity | null => {
  const { host, port, master_eligibility: eligible } = (json ?? {}) as Record<string, unknown>
  return typeof host === 'string' && typeof port === 'number'
    ? { scheme: 'http', host, port, eligible: eligible === true }
    : null
}

export const encodeIdentity = (identity: RegistryIdentity, flavour: RegistryFlavour = 'confluent'): Buffer =>
  Buffer.from(JSON.stringify(toIdentityJson(identity, flavour)))
export const decodeIdentity = (bytes: Buffer): RegistryIdentity | null =>
  parseIdentity(JSON.parse(bytes.toString('utf8')))

export const encodeAssignment = (
  { error, master, identity }: LeaderAssignment,
  flavour: RegistryFlavour = 'confluent',
): Buffer =>
  Buffer.from(
    JSON.stringify({ version: 1, error, master, master_identity: identity && toIdentityJson(identity, flavour) }),
  )

export const decodeAssignment = (bytes: Buffer): LeaderAssignment => {
  const { error, master, master_identity: identity } = JSON.parse(bytes.toString('utf8')) as Record<string, unknown>
  return { error: Number(error), master: typeof master === 'string' ? master : null, identity: parseIdentity(identity) }
}

const toUrl = ({ identity }: { readonly identity: RegistryIdentity | null }): string =>
  `${identity?.scheme}://${identity?.host}:${identity?.port}`

/**
 * The eligible member with the smallest URL leads (SchemaRegistryCoordinator). All members learn of duplicate URLs.
 * Karapace reports no duplicates, and names a member even if none is eligible (SchemaCoordinator.perform_assignment).
 */
export const electLeader = (
  members: readonly { readonly memberId: string; readonly identity: RegistryIdentity | null }[],
  flavour: RegistryFlavour = 'confluent',
): LeaderAssignment => {
  const isKarapace = flavour === 'karapace'
  const sorted = members.toSorted((a, b) => (toUrl(a) < toUrl(b) ? -1 : 1))
  const named = sorted.find(({ identity }) => identity?.eligible) ?? (isKarapace ? sorted[0] : undefined)
  const error = isKarapace || new Set(members.map(toUrl)).size === members.length ? NO_ERROR : DUPLICATE_URLS
  return { error, master: named?.memberId ?? null, identity: named?.identity ?? null }
}

interface GroupMembership {
  readonly group: string
  readonly generation: number
  readonly memberId: string
}

const FindCoordinator: WireMessage<{ readonly group: string }, { readonly error: number; readonly endpoint: string }> =
  {
    name: 'FindCoordinator',
    key: 10,
    version: 0,
    flexible: false,
    encode: (writer, { group }) => writer.oldString(group),
    decode: (reader) => {
      const error = reader.i16()
      reader.i32() // node id
      return { error, endpoint: `${reader.oldString()}:${reader.i32()}` }
    },
  }

interface JoinGroupResponse {
  readonly error: number
  readonly generation: number
  readonly leader: string
  readonly memberId: string
  /** Only the group's leader gets them. */
  readonly members: readonly { readonly memberId: string; readonly metadata: Buffer }[]
}

/** v3 is the last version that needs no extra request for a member id (KIP-394). Timeouts are in milliseconds. */
const JoinGroup: WireMessage<
  {
    readonly group: string
    readonly memberId: string
    readonly session: number
    readonly rebalance: number
    readonly metadata: Buffer
  },
  JoinGroupResponse
> = {
  name: 'JoinGroup',
  key: 11,
  version: 3,
  flexible: false,
  encode: (writer, { group, memberId, session, rebalance, metadata }) => {
    writer.oldString(group).i32(session).i32(rebalance).oldString(memberId).oldString(PROTOCOL_TYPE)
    writer.oldArray([PROTOCOL], (each, name) => each.oldString(name).i32(metadata.length).raw(metadata))
  },
  decode: (reader) => {
    reader.i32() // throttle time
    const error = reader.i16()
    const generation = reader.i32()
    reader.oldString() // protocol
    const [leader, memberId] = [reader.oldString(), reader.oldString()]
    const members = reader.oldArray((each) => ({ memberId: each.oldString(), metadata: each.raw(each.i32()) }))
    return { error, generation, leader, memberId, members }
  },
}

/** The leader sends the assignments of all members, the others send none. */
const SyncGroup: WireMessage<
  GroupMembership & { readonly assignments: readonly { readonly memberId: string; readonly assignment: Buffer }[] },
  { readonly error: number; readonly assignment: Buffer }
> = {
  name: 'SyncGroup',
  key: 14,
  version: 2,
  flexible: false,
  encode: (writer, { group, generation, memberId, assignments }) => {
    writer.oldString(group).i32(generation).oldString(memberId)
    writer.oldArray(assignments, (each, one) =>
      each.oldString(one.memberId).i32(one.assignment.length).raw(one.assignment),
    )
  },
  decode: (reader) => {
    reader.i32() // throttle time
    return { error: reader.i16(), assignment: reader.raw(Math.max(0, reader.i32())) }
  },
}

const decodeErrorCode = (reader: Parameters<WireMessage<never, unknown>['decode']>[0]): number => {
  reader.i32() // throttle time
  return reader.i16()
}

const Heartbeat: WireMessage<GroupMembership, number> = {
  name: 'Heartbeat',
  key: 12,
  version: 2,
  flexible: false,
  encode: (writer, { group, generation, memberId }) => writer.oldString(group).i32(generation).oldString(memberId),
  decode: decodeErrorCode,
}

const LeaveGroup: WireMessage<Pick<GroupMembership, 'group' | 'memberId'>, number> = {
  name: 'LeaveGroup',
  key: 13,
  version: 2,
  flexible: false,
  encode: (writer, { group, memberId }) => writer.oldString(group).oldString(memberId),
  decode: decodeErrorCode,
}

const SESSION_TIMEOUT_MS: Millis = 10_000
const REBALANCE_TIMEOUT_MS: Millis = 60_000
const HEARTBEAT_INTERVAL_MS: Millis = 3000
/** A member that does not poll for this long leaves the group. */
const MAX_POLL_INTERVAL_MS: Millis = 300_000
const RETRY_BACKOFF_MS: Millis = 500

const ILLEGAL_GENERATION = 22
const UNKNOWN_MEMBER_ID = 25
const REBALANCE_IN_PROGRESS = 27

interface ElectionDependencies {
  readonly cluster: ClusterClient
  readonly link: LinkSettings
  readonly settings: LabRegistrySettings
  /** Called for every change; null: there is no leader. */
  readonly onLeader: (leader: RegistryIdentity | null) => void
  readonly log: (line: string) => void
}

export class RegistryElection {
  readonly #dependencies: ElectionDependencies
  #link: BrokerLink | null = null
  #memberId = ''

  constructor(dependencies: ElectionDependencies) {
    this.#dependencies = dependencies
  }

  /** Takes part until the signal aborts. Calls `joined` after the first assignment. Throws `duplicate-urls`. */
  async run(joined: () => void, signal: AbortSignal): Promise<void> {
    let lastMessage = ''
    while (!signal.aborted) {
      try {
        const membership = await this.#join(signal)
        joined()
        lastMessage = ''
        await this.#heartbeatUntilRejoin(membership, signal)
      } catch (error) {
        if (signal.aborted) return
        if (hasCode(error, 'duplicate-urls')) throw error
        const message = errorMessage(error)
        if (message !== lastMessage)
          this.#dependencies.log(`WARN Group ${this.#dependencies.settings.group}: ${message}`)
        lastMessage = message
        this.#link?.destroy(new KdrError('looking for the coordinator again', { code: 'rejoining' }))
        this.#link = null
        await systemClock.sleep(RETRY_BACKOFF_MS, signal).catch(() => {})
      }
    }
  }

  async #coordinator(signal: AbortSignal): Promise<BrokerLink> {
    const { cluster, link, settings } = this.#dependencies
    if (this.#link !== null && !this.#link.broken) return this.#link
    const { by } = await cluster.metadata([], signal)
    const { error, endpoint } = await cluster.request(
      by,
      'controller',
      FindCoordinator,
      { group: settings.group },
      signal,
    )
    throwOnKafkaError(`FindCoordinator of ${settings.group} from ${by}`, error)
    this.#link = new BrokerLink(endpoint, link)
    return this.#link
  }

  async #join(signal: AbortSignal): Promise<GroupMembership> {
    const { settings } = this.#dependencies
    const { group, identity, flavour } = settings
    const link = await this.#coordinator(signal)
    if (this.#memberId !== '') this.#dependencies.onLeader(null)
    const request = {
      group,
      memberId: this.#memberId,
      session: SESSION_TIMEOUT_MS,
      rebalance: REBALANCE_TIMEOUT_MS,
      metadata: encodeIdentity(identity, flavour),
    }
    const joined = await link.request(JoinGroup, request, signal, REBALANCE_TIMEOUT_MS)
    if (joined.error === UNKNOWN_MEMBER_ID) this.#memberId = ''
    throwOnKafkaError(`JoinGroup of ${group}`, joined.error)
    this.#memberId = joined.memberId
    const membership = { group, memberId: joined.memberId, generation: joined.generation }
    const members = joined.members.map(({ memberId, metadata }) => ({ memberId, identity: decodeIdentity(metadata) }))
    const assignment = encodeAssignment(electLeader(members, flavour), flavour)
    const assignments =
      joined.leader === joined.memberId ? members.map(({ memberId }) => ({ memberId, assignment })) : []
    const synced = await link.request(SyncGroup, { ...membership, assignments }, signal, REBALANCE_TIMEOUT_MS)
    if (synced.error === UNKNOWN_MEMBER_ID) this.#memberId = ''
    throwOnKafkaError(`SyncGroup of ${group}`, synced.error)
    try {
      this.#applyAssignment(decodeAssignment(synced.assignment))
    } catch (error) {
      this.#heartbeatUntilExcluded(membership, signal).catch(() => {})
      throw error
    }
    return membership
  }

  #applyAssignment({ error, identity }: LeaderAssignment): void {
    if (error === DUPLICATE_URLS) {
      this.#dependencies.onLeader(null)
      throw new KdrError(
        'The schema registry group contained multiple members advertising the same URL. ' +
          'Set host.name of each to its own.',
        {
          code: 'duplicate-urls',
        },
      )
    }
    const leader = identity?.eligible ? identity : null
    if (leader === null)
      this.#dependencies.log('ERROR No leader eligible schema registry instances joined the schema registry group')
    this.#dependencies.onLeader(leader)
  }

  /**
   * No longer takes part, but sends heartbeats for the poll interval, like Confluent's registry (max.poll.interval.ms).
   */
  async #heartbeatUntilExcluded(membership: GroupMembership, signal: AbortSignal): Promise<void> {
    for (let beats = 0; beats * HEARTBEAT_INTERVAL_MS < MAX_POLL_INTERVAL_MS; beats += 1) {
      await systemClock.sleep(HEARTBEAT_INTERVAL_MS, signal)
      const error = await (await this.#coordinator(signal)).request(Heartbeat, membership, signal)
      if (error === ILLEGAL_GENERATION || error === UNKNOWN_MEMBER_ID) return
    }
    await this.leave(signal)
  }

  /** Resolves when the registry must join the group again. */
  async #heartbeatUntilRejoin(membership: GroupMembership, signal: AbortSignal): Promise<void> {
    for (;;) {
      await systemClock.sleep(HEARTBEAT_INTERVAL_MS, signal)
      const error = await (await this.#coordinator(signal)).request(Heartbeat, membership, signal)
      if (error === REBALANCE_IN_PROGRESS) return
      if (error === ILLEGAL_GENERATION || error === UNKNOWN_MEMBER_ID) {
        this.#memberId = ''
        this.#dependencies.onLeader(null)
        return
      }
      throwOnKafkaError(`Heartbeat to ${membership.group}`, error)
    }
  }

  /** Leaves the group, so that the others need not wait for the end of the session. */
  async leave(signal: AbortSignal): Promise<void> {
    if (this.#memberId === '') return
    const { group } = this.#dependencies.settings
    await (await this.#coordinator(signal)).request(LeaveGroup, { group, memberId: this.#memberId }, signal)
  }
}
