// Reads the replicas on the disks of brokers, once for each disk. The guards of every start judge by these listings, and the loss of the run
// is measured against the baselines that are taken from them. A resumed run lists again: the operator may have repaired a disk.
import { type Decision, decide } from '../../engine/step.ts'
import { within } from '../../engine/within.ts'
import { wordsOf } from '../../errors.ts'
import { few } from '../../judgement/diagnosis/evidence.ts'
import { outOfService } from '../../judgement/diagnosis/status.ts'
import { diskOf } from '../../judgement/guards/disk-guards.ts'
import { hosting } from '../../judgement/guards/refusals.ts'
import { type Comparison, compareExposed, compareRow, describeBehind, type ReplicaFacts, runningInSync } from '../../judgement/replicas/compare.ts'
import { copyOn, type DiskListing, indexListing, lastEpoch } from '../../judgement/replicas/copies.ts'
import { type Baseline, type EpochEnd, type EpochEnds, epochKey, recordCommitted, recordEnds, recordInSync } from '../../judgement/replicas/loss.ts'
import { isKnownFalse, isKnownTrue, type Known, known, unknown } from '../../model/known.ts'
import type { Member } from '../../model/member.ts'
import { type PartitionRow, partitionName } from '../../model/partitions.ts'
import { brokerOf, memberOfBroker, type Survey } from '../../model/survey.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected } from '../../survey/project.ts'
import { each } from '../../survey/reading.ts'
import { type Millis, minutes, plural, seconds } from '../../units.ts'

/** A disk that hangs delays a recovery by this long, and by some more for each partition of the cluster. */
const LISTING_TIMEOUT = minutes(5)
const LISTING_TIMEOUT_PER_PARTITION: Millis = 10
const PARALLEL_LISTINGS = 8
const EPOCH_TIMEOUT = seconds(30)
const EPOCH_ATTEMPTS = 3
/** The screen names no more partitions than this. */
const MAX_DETAILS = 20

/** A broker that the run is about, with the incarnation that failed. */
interface Failed {
  readonly broker: number
  readonly uid: string | null
}

/** A partition that a broker would lead without all its records. */
interface Endangered extends TopicPartition {
  /** Its replicas, in their order before any election of the run. */
  readonly assigned: readonly number[]
}

interface Recorded extends Baseline {
  readonly endangered: readonly Endangered[]
  /** Without a quorum: the nodes that lack committed records, in the order in which they may start. */
  readonly lateNodes: readonly string[]
  readonly uncleanTopics: readonly string[]
  readonly summary: string
}

const TITLES = {
  'record-replicas': 'Record the replicas in sync, and read the disks where none runs',
  'compare-replicas': 'Compare the replicas on the disks before a broker starts',
  'compare-stopped-replicas': 'Record the replicas on the disks of the stopped brokers',
} as const

export interface ReplicaDisks {
  /** A step that lists the disks that matter now, and journals a baseline. */
  readonly record: (id: keyof typeof TITLES) => Decision<Recorded>
  /** Reads what the guard needs before these brokers start. */
  readonly refresh: (world: ReadWorld, now: Survey, brokers: readonly number[]) => Promise<void>
  /** These brokers start now: if they stop again, their disks are listed again. */
  readonly expire: (brokers: readonly number[]) => void
  readonly facts: () => ReplicaFacts
  readonly baselines: () => readonly Baseline[]
  readonly endangered: () => readonly Endangered[]
  readonly lateNodes: () => readonly string[]
}

type EpochQuestion = TopicPartition & { readonly epoch: number }

/** Asks the leaders where these epochs end. A leader that has just been elected may not answer yet, so open questions are asked again. */
export const readEpochEnds = async ({ kafka, clock }: ReadWorld, asked: readonly EpochQuestion[], attempts: number): Promise<EpochEnds> => {
  const found = new Map<string, EpochEnd>()
  const keyOf = (question: EpochQuestion): string => epochKey(partitionName(question), question.epoch)
  for (let [left, failures] = [asked, 0]; left.length > 0 && failures < attempts; left = left.filter((question) => !found.has(keyOf(question)))) {
    // One request has one epoch for each partition.
    const round = new Map(left.map((question) => [partitionName(question), question]))
    const limit = clock.deadline(EPOCH_TIMEOUT)
    for (const answer of await within(kafka.endOfEpoch([...round.values()], limit), limit).catch(() => [])) {
      const question = round.get(partitionName(answer))
      if (question !== undefined && answer.endOffset.known)
        found.set(keyOf(question), { epoch: answer.epoch ?? question.epoch, end: Number(answer.endOffset.value) })
    }
    if ([...round.values()].every((question) => found.has(keyOf(question)))) continue
    failures += 1
    if (failures < attempts) await clock.sleep(seconds(1))
  }
  return found
}

/** The only replica in sync may have come back without its records. A stopped broker may then have the last copy. */
const isThin = ({ isr, replicas }: PartitionRow, inSync: readonly number[], restarting: readonly number[]): boolean =>
  inSync.length === 1 && replicas.some((id) => restarting.includes(id) && !isr.includes(id))

/** Without a quorum, a node that is also a controller must start before the ISR is known, and a pod starts by itself. */
const startsBlind = (now: Survey, broker: number): boolean => {
  const member = memberOfBroker(now, broker)
  const serves = isKnownTrue(brokerOf(now, broker)?.reachable ?? unknown('no such broker', 'survey'))
  return member !== undefined && !serves && (member.roles.length > 1 || member.revives !== 'never')
}

/** The brokers whose disks decide about a start of `restarting`. `all`: without a partition table, every disk does. */
export const disksToList = (now: Survey, restarting: readonly number[], all = false): readonly number[] => {
  const ids = now.brokers.known ? now.brokers.value.map(({ id }) => id) : []
  if (!now.partitions.known) return all || ids.some((id) => startsBlind(now, id)) ? ids : []
  const inSync = runningInSync(now, restarting)
  const wanted = new Set<number>()
  for (const row of now.partitions.value.rows()) {
    const running = inSync(row)
    if (running.length === 0) for (const id of row.replicas) wanted.add(id)
    else if (isThin(row, running, restarting)) for (const id of row.replicas) if (restarting.includes(id)) wanted.add(id)
  }
  return ids.filter((id) => wanted.has(id))
}

/** Changes whenever the node starts. */
const incarnationOf = ({ uid, restarts }: Member): string => `${uid.known ? uid.value : '?'}/${restarts.known ? restarts.value : '?'}`

const isStopped = ({ state }: Member): boolean => state.known && state.value === 'stopped'

const isEmptyDisk = ({ volumes }: Member): boolean => volumes.length > 0 && volumes.every(({ state }) => state.known && state.value !== 'intact')

const listDisk = async ({ platform, clock }: ReadWorld, now: Survey, member: Member | undefined): Promise<Known<DiskListing>> => {
  if (member === undefined) return unknown('kdr cannot see which node runs the broker', 'survey')
  const by = `the disks of ${member.name}`
  if (isEmptyDisk(member)) return known(indexListing([]), by)
  const limit = clock.deadline(LISTING_TIMEOUT + LISTING_TIMEOUT_PER_PARTITION * (now.partitions.known ? now.partitions.value.size : 0))
  try {
    const found = await within(platform.replicas(member.name, limit), limit)
    // An empty folder in place of a disk that is not mounted can be listed too.
    return found.length === 0 && !diskOf(member).fit
      ? unknown(`${member.name} shows no data, and its disk may not be mounted`, by)
      : known(indexListing(found), by)
  } catch (error) {
    return unknown(limit.aborted ? 'no answer in time' : wordsOf(error), by)
  }
}

const summarize = (compared: readonly Comparison[], { disks }: ReplicaFacts, partitions: number | null): string => {
  if (compared.length === 0 && disks.size === 0)
    return partitions === null ? 'no disk needs to be read yet' : `every partition has a running replica in sync (${partitions} checked)`
  const behind = compared.flatMap(({ name, behind: all }) => all.filter(({ harmful }) => harmful).map((one) => describeBehind(name, one)))
  const missing = compared.flatMap(({ name, missing: records }) => (records > 0 ? [`${name}: ${plural(records, 'acknowledged record')} on no disk`] : []))
  const unread = [...disks].flatMap(([broker, listing]) => (listing.known ? [] : [`broker ${broker} (${listing.why})`]))
  const read = compared.filter((one) => one.unread.length === 0).length
  return [
    `read ${plural(disks.size - unread.length, 'disk')}, and compared the replicas of ${plural(read, 'partition')}`,
    ...[...behind, ...missing].slice(0, MAX_DETAILS),
    ...(unread.length > 0 ? [`NOT READ: ${few(unread, 3)}`] : []),
  ].join('; ')
}

/** A damaged copy weighs more than any number of stale ones. */
const lateNodesOf = (now: Survey, compared: readonly Comparison[]): readonly string[] => {
  const lacking = compared.flatMap(({ behind }) => behind.filter(({ lost, harmful }) => lost || harmful))
  const count = (broker: number, harmful: boolean): number => lacking.filter((each) => each.copy.broker === broker && each.harmful === harmful).length
  return [...new Set(lacking.map(({ copy }) => copy.broker))]
    .sort((a, b) => count(a, true) - count(b, true) || count(a, false) - count(b, false))
    .flatMap((broker) => memberOfBroker(now, broker)?.name ?? [])
}

/** `failed`: the brokers that the run starts or restarts, as far as it has decided that. */
export const readReplicaDisks = (failed: () => readonly Failed[], gone: readonly number[] = []): ReplicaDisks => {
  const disks = new Map<number, Known<DiskListing>>()
  const listedAt = new Map<number, string>()
  const leaderEnds = new Map<number, ReadonlyMap<string, number>>()
  const decisions: Decision<Recorded>[] = []
  /** From listings after the journalled baselines: of a broker that died again, or in a resumed run. */
  const later: Baseline[] = []
  const recorded = (): readonly Recorded[] => decisions.flatMap((decision) => decision.taken() ?? [])
  const facts = (): ReplicaFacts => ({ disks, leaderEnds, gone, uncleanTopics: new Set(recorded().flatMap(({ uncleanTopics }) => uncleanTopics)) })

  /** A log without a leader does not change, so a listing holds while its broker runs. It is taken again once the broker has stopped. Returns how many were taken. */
  const list = async (world: ReadWorld, now: Survey, brokers: readonly number[], retry: readonly number[]): Promise<number> => {
    const isStale = (broker: number): boolean => {
      const member = memberOfBroker(now, broker)
      if (!disks.has(broker) || (retry.includes(broker) && disks.get(broker)?.known !== true)) return true
      return member !== undefined && isStopped(member) && !isProjected(now) && listedAt.get(broker) !== incarnationOf(member)
    }
    for (const broker of listedAt.keys()) if (!outOfService(now, broker) && !isProjected(now)) listedAt.delete(broker)
    const wanted = brokers.filter(isStale)
    let done = 0
    await each(wanted, PARALLEL_LISTINGS, async (broker) => {
      const member = memberOfBroker(now, broker)
      world.tell({ detail: `reading the replicas of broker ${broker}`, measure: { done, total: wanted.length, unit: 'disks' } })
      disks.set(broker, await listDisk(world, now, member))
      if (member !== undefined) listedAt.set(broker, incarnationOf(member))
      done += 1
    })
    return done
  }

  const askLeaders = async (world: ReadWorld, now: Survey, broker: number): Promise<void> => {
    const listing = disks.get(broker)
    leaderEnds.delete(broker)
    if (listing?.known !== true || !now.partitions.known || isProjected(now)) return
    const table = now.partitions.value
    const asked = hosting(table, broker).flatMap(({ topic, partition, leader }) => {
      const own = copyOn(broker, listing.value, { topic, partition, topicId: table.topic(topic)?.id ?? null }, false)
      const epoch = lastEpoch(own)
      return leader < 0 || outOfService(now, leader) || epoch === null ? [] : [{ topic, partition, epoch }]
    })
    const ends = await readEpochEnds(world, asked, EPOCH_ATTEMPTS)
    const answers = asked.flatMap((question) => {
      const answer = ends.get(epochKey(partitionName(question), question.epoch))
      return answer === undefined ? [] : [[partitionName(question), answer.end] as const]
    })
    leaderEnds.set(broker, new Map(answers))
    // The disk of a leader that does not answer tells the same.
    const silent = asked.filter((question) => !ends.has(epochKey(partitionName(question), question.epoch))).flatMap((at) => table.find(at)?.leader ?? [])
    await list(world, now, [...new Set(silent)], [])
  }

  const take = async (world: ReadWorld, id: keyof typeof TITLES): Promise<Recorded> => {
    const now = await surveyWithTable(world)
    const restarting = failed().map(({ broker }) => broker)
    // A broker that has started again may already have led, and made others delete records: its disk no longer shows the time before.
    const restarted = failed().flatMap(({ broker, uid }) => {
      const current = memberOfBroker(now, broker)?.uid
      return current?.known === true && current.value !== null && current.value !== uid && !outOfService(now, broker) ? [broker] : []
    })
    const wanted = disksToList(now, restarting, id === 'compare-stopped-replicas')
    await list(world, now, wanted, id === 'compare-stopped-replicas' ? wanted : restarting)
    const table = now.partitions.known ? now.partitions.value : null
    const uncleanTopics = (table?.topics ?? []).filter(({ uncleanElection }) => isKnownTrue(uncleanElection)).map(({ name }) => name)
    const seen = { ...facts(), uncleanTopics: new Set([...facts().uncleanTopics, ...uncleanTopics]) }
    const compared =
      wanted.length === 0
        ? []
        : compareExposed(
            now,
            seen,
            restarting.filter((broker) => !restarted.includes(broker)),
          )
    const inSync = runningInSync(now, restarting)
    const thin = [...(table?.rows() ?? [])].filter((row) => isThin(row, inSync(row), restarting)).map((row) => compareRow(now, seen, row))
    const hasTable = recorded().some((earlier) => earlier.inSync !== null)
    return {
      processes: runningProcesses(now, restarted),
      inSync: table === null || hasTable ? null : recordInSync(table, runningInSync(now, restarted)),
      ends: Object.fromEntries([...thin.map((one) => [one.name, recordCommitted(one, restarting)]), ...compared.map((one) => [one.name, recordEnds(one)])]),
      endangered: compared
        .filter(({ behind, eligible }) => eligible !== null && behind.some(({ harmful, copy }) => harmful && diskOf(memberOfBroker(now, copy.broker)).fit))
        .map(({ topic, partition, replicas }) => ({ topic, partition, assigned: replicas })),
      lateNodes: table === null ? lateNodesOf(now, compared) : [],
      uncleanTopics,
      summary: summarize(compared, seen, table?.size ?? null),
    }
  }

  return {
    facts,
    baselines: () => [...recorded(), ...later],
    expire: (brokers) => {
      for (const broker of brokers) listedAt.delete(broker)
    },
    endangered: () => recorded().flatMap(({ endangered }) => endangered),
    lateNodes: () => recorded()[0]?.lateNodes ?? [],
    refresh: async (world, now, brokers) => {
      // After a recovery without a replica in sync, the leader may lack what a later broker has.
      const compared = recorded().some(({ ends }) => Object.keys(ends).length > 0)
      const listed = await list(world, now, [...new Set([...disksToList(now, brokers), ...(compared ? brokers : [])])], brokers)
      const exposed = listed > 0 && now.partitions.known ? compareExposed(now, facts(), brokers) : []
      if (exposed.length > 0) later.push({ processes: [], inSync: null, ends: Object.fromEntries(exposed.map((one) => [one.name, recordEnds(one)])) })
      for (const broker of brokers) await askLeaders(world, now, broker)
    },
    record: (id) => {
      const decision = decide<Recorded>({
        id,
        title: TITLES[id],
        why: 'Kafka elects a broker without a look at its disk. The other replicas then delete the records that it lacks.',
        effect: 'read',
        aspects: [],
        budget: { expected: seconds(5), deadline: minutes(20) },
        resolve: async (world) => ({ target: await take(world, id) }),
        preview: ({ summary }) => ({ sentence: summary, changes: [], commands: [] }),
        expect: (now) => now,
        done: (_, { summary }) => ({ state: 'done', detail: summary }),
      })
      decisions.push(decision)
      return decision
    },
  }
}

const SURVEY_ATTEMPTS = 10

/** One slow answer must not leave the run without a baseline. Without a quorum there is no table to wait for. */
export const surveyWithTable = async (world: ReadWorld): Promise<Survey> => {
  let last: Survey | null = null
  for (let attempt = 1; ; attempt += 1) {
    const now = await world.survey(['members', 'brokers', 'coordination', 'partitions'])
    const noQuorum = now.coordination.known && isKnownFalse(now.coordination.value.quorum)
    if ((now.members.known && (now.partitions.known || noQuorum)) || now === last || attempt === SURVEY_ATTEMPTS) return now
    last = now
    await world.clock.sleep(seconds(1))
  }
}

/** A process that refuses connections is still starting: its disk may not be what the ISR says. */
const runningProcesses = (now: Survey, except: readonly number[]): Baseline['processes'] =>
  (now.brokers.known ? now.brokers.value : []).flatMap(({ id, reachable }) => {
    const member = memberOfBroker(now, id)
    if (member === undefined || !member.uid.known || member.uid.value === null || except.includes(id) || isKnownFalse(reachable)) return []
    return [{ member: member.name, uid: member.uid.value }]
  })
