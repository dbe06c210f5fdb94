// Finds the configurations of MirrorMaker with which a planned failover or a failback cannot work, each with the
// setting to change. kdr refuses them before the failover blocks any writes, and `kdr readiness` names them in advance.
// docs/reference/mirrors.md has the same table.
//
// In this file:
// - The mirror that a rule examines copies from its source cluster to its target. The forward mirror copies from the
//   primary to the standby, and the reverse mirror copies back.
// - The messages call the write block the fence. It works by ACLs (`acl`), by setting max.message.bytes to 0 (`size`,
//   in the messages "the fence size"), or by stopping the clients.
// - The "seeds" of a mirror are the offsets from which it starts to copy.
import { type Known, valueOrSafeChoice } from '../model/known.ts'
import { type MirrorSettings, PRODUCER_SERVERS_KEY, REPLAYED_HEADER } from '../model/pair/mirror.ts'
import type { MirrorControl, WriteBlock } from '../model/pair/pair.ts'
import { joinTruncated } from './findings.ts'

/** The configuration of the mirror for one direction between the two clusters. */
interface MirrorSetup {
  /** How kdr stops and starts the mirror: through Kafka Connect, as a service, or by asking the operator. */
  readonly control: MirrorControl['kind']
  /** The mirror's settings. Null if it has never run, or kdr cannot read them. */
  readonly settings: MirrorSettings | null
  /** The settings of the mirror that copies in the other direction, or null if they are not known. */
  readonly opposite: MirrorSettings | null
  /** The name of the cluster that the mirror should write to. */
  readonly target: string
  /** Whether the mirror's Connect worker belongs to the target cluster, or null if that is not known. */
  readonly isWorkerOnTarget: boolean | null
  readonly writeBlock: WriteBlock['kind']
  /** The topics of its source that have transactional producers. */
  readonly transactional: Known<readonly string[]>
}

/** A rule's objection: `because` says what is wrong, and `instead` what to change. */
interface UnsupportedSetup {
  readonly because: string
  readonly instead: string
  /** True if the problem is only possible, because kdr cannot read enough to be sure. */
  readonly isDoubt?: boolean
}

/** Returns what is wrong with a set-up, or false if this rule has no objection. */
type SetupRule = (setup: MirrorSetup) => UnsupportedSetup | false

/** Objects if the mirror would copy the size limit of 0 to its target, which then rejects the mirror's own writes. */
const copiesWriteBlock: SetupRule = ({ writeBlock, settings }) =>
  writeBlock === 'size' &&
  settings?.copiesSizeLimit !== false && {
    because: 'the mirror may copy the fence, and its task then fails',
    instead: "add max.message.bytes to the mirror's config.properties.exclude, or fence by ACLs",
    isDoubt: settings === null,
  }

/**
 * Objects to blocking writes by a size limit if topics have transactions. The limit also rejects the marker that ends a
 * transaction, and the coordinator does not try again, so the transaction would hang.
 */
const blocksTransactionMarkers: SetupRule = ({ writeBlock, transactional }) =>
  writeBlock === 'size' &&
  valueOrSafeChoice(transactional, null)?.length !== 0 && {
    because: transactional.known
      ? `the fence size would leave the transactions in ${joinTruncated(transactional.value)} hanging`
      : `the fence size leaves transactions hanging, and kdr cannot read the producers: ${transactional.why}`,
    instead: "set the pair's fence to acl or stop",
    isDoubt: !transactional.known,
  }

/**
 * Objects if a connector on Kafka Connect might write to another cluster than the target. A connector ignores
 * `target.cluster.bootstrap.servers` when it writes. It writes to the cluster of its Connect worker (the destination
 * `worker`), unless its producer has been given the servers of the `target`, the `source` or some `other` cluster.
 */
const writesElsewhere: SetupRule = ({ settings, target, isWorkerOnTarget }) => {
  // Skip a mirror whose settings are not known, and a dedicated MirrorMaker, which runs outside Kafka Connect.
  if (settings?.dedicated !== null) return false

  // A connector is known to be right if it has the target's servers, or if its worker belongs to the target.
  const suspects = settings.destinations.filter((each) => each !== 'target' && !(each === 'worker' && isWorkerOnTarget))
  // It is known to be wrong if it has the source's servers, or if its worker belongs to another cluster. The rest are
  // doubts: servers that kdr does not recognise, and a worker whose cluster it does not know.
  const isDoubt = !suspects.includes('source') && !(suspects.includes('worker') && isWorkerOnTarget === false)

  const because =
    `the connector ${settings.connectors.join(', ')} ${isDoubt ? 'may' : 'does'} not write to ${target}, ` +
    'and could copy its source into itself without end'
  const instead = `set its ${PRODUCER_SERVERS_KEY} to the value of its target.cluster.bootstrap.servers`
  return suspects.length > 0 && { because, instead, isDoubt }
}

/** Objects to several source connectors on Kafka Connect, because kdr writes the seeds to only one connector. */
const hasSeveralConnectors: SetupRule = ({ control, settings }) =>
  control === 'connect' &&
  (settings?.connectors.length ?? 0) > 1 && {
    because: 'kdr can seed only a mirror with exactly one MirrorSourceConnector',
    instead: "join the connectors, or set the pair's mirror to manual",
  }

const IDENTITY_FIX = 'give both directions their aliases, and IdentityReplicationPolicy as replication.policy.class'

/**
 * Objects to an empty source alias, because kdr stores each seed under the alias of the source. A mirror whose settings
 * are not known is assumed to be set up like the opposite one.
 */
const lacksAlias: SetupRule = ({ settings, opposite }) =>
  (settings ?? opposite)?.hasAlias === false && {
    because: 'a mirror with an empty source.cluster.alias would not find its seeds',
    instead: IDENTITY_FIX,
  }

/**
 * Objects if the reverse mirror renames topics (MirrorMaker's default policy), and the forward mirror is not known to
 * do so too. The standby's new records of `orders` would then arrive on the primary in `b.orders` instead of `orders`.
 * If both directions rename topics, that is the intended set-up.
 */
const renamesTopics: SetupRule = ({ settings, opposite }) =>
  settings?.policy === 'default' &&
  opposite?.policy !== 'default' && { because: 'the reverse mirror has the default policy', instead: IDENTITY_FIX }

/**
 * Objects if one direction keeps its offset syncs on its target and the other on its source, which is the same topic on
 * the same cluster. MirrorMaker then translates with the syncs of the wrong direction, and can set the offsets of
 * consumer groups beyond the log end offset.
 */
export const sharesSyncs = ({
  settings,
  opposite,
}: Pick<MirrorSetup, 'settings' | 'opposite'>): UnsupportedSetup | false =>
  settings !== null &&
  opposite?.syncsOnTarget === !settings.syncsOnTarget && {
    because: 'both directions share one topic of offset syncs, which sets groups beyond the log',
    instead: 'give both the same offset-syncs.topic.location',
  }

/** Objects unless the reverse mirror drops the replayed records. The primary has them, and would get them twice. */
const copiesReplayed: SetupRule = ({ settings, target }) =>
  settings?.dropsReplayed !== true && {
    because: `the reverse mirror ${settings === null ? 'may' : 'would'} copy the replayed records back to ${target}`,
    instead: `add a Filter with the predicate HasHeaderKey ${REPLAYED_HEADER} (docs/reference/mirrors.md), or use --no-replay`,
    isDoubt: settings === null,
  }

/**
 * The rules, by what a planned move or a failback does with a mirror. An unplanned failover only stops the mirror, and
 * so accepts any set-up.
 */
const RULES = {
  // The move blocks writes to the mirror's source, and waits until the mirror has copied the last records.
  drain: [copiesWriteBlock, blocksTransactionMarkers],
  seed: [hasSeveralConnectors, lacksAlias],
  start: [writesElsewhere],
  // The mirror is the reverse one.
  reverse: [renamesTopics, sharesSyncs],
  // The mirror runs while a failback replays records.
  replay: [copiesReplayed],
} as const

export type MirrorUse = keyof typeof RULES

/** Lists what is unsupported for these uses of a mirror. Certain problems come before doubts. */
export const listUnsupported = (setup: MirrorSetup, uses: readonly MirrorUse[]): readonly UnsupportedSetup[] =>
  uses
    .flatMap((use) => RULES[use].flatMap((rule) => rule(setup) || []))
    .sort((a, b) => Number(a.isDoubt === true) - Number(b.isDoubt === true))
