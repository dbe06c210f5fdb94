// Reads the evidence that a blocked thread is free again, for a debt whose answer kdr can no longer receive: its sender
// has ended, or the broker has closed the idle connection.
//
// When a debt becomes overdue, kdr notes marks: values that should not change while the outage lasts.
// - `metadata`, for ZooKeeper: a hash of the broker's Metadata, which changes only through ZooKeeper.
// - `metadata`, for a disk: the epochs of partitions that the broker leads. A restart raises all of them.
// - `ends`: the log end offset of each replica on the broker. A write that has hung completes as soon as its disk works.
// - `outOfSync`: the suspects whose ISR lacks the broker. Their return shows growth without a read of their logs.
import { createHash } from 'node:crypto'
import { unique } from '../../../collections.ts'
import { formatPartition } from '../../../model/partitions.ts'
import { DescribeConfigs } from '../messages/configs.ts'
import { formatBrokerEndpoint, Metadata, type MetadataBroker, type MetadataResponse } from '../messages/metadata.ts'
import type { Debt, DebtMarks, OverdueDebt } from './debts.ts'
import type { AskBroker, BlockingRequest } from './requests.ts'

type Debtor = Pick<Debt, 'endpoint' | 'brokers'>

/** The log directory of each replica on a broker, as kdr has last seen it. */
export type DiskLayout = ReadonlyMap<string, string>

const MAX_EPOCH_MARKS = 20

const hashText = (text: string): string => createHash('sha256').update(text).digest('hex')

const hashMetadata = ({ controllerId, brokers, topics }: MetadataResponse): string => {
  const rows = topics.map(({ name, id, partitions }) =>
    hashText([name, id, ...partitions.map(({ leaderEpoch, isr }) => `${leaderEpoch}:${isr}`)].join(' ')),
  )
  return hashText(`${controllerId} ${brokers.map(({ id }) => id).toSorted()} ${rows.toSorted()}`)
}

/** Reads one setting of a broker. Returns null if it does not show it. */
export const readBrokerSetting = async (ask: AskBroker, { endpoint, brokers }: Debtor, key: string) => {
  const request = { type: 'broker' as const, names: brokers.map(String), keys: [key] }
  // A broker answers only for its own id.
  const answers = await ask(endpoint, DescribeConfigs, request).catch(() => null)
  return answers?.find(({ error }) => error === 0)?.values.get(key) ?? null
}

/** Reads what a broker's Metadata says about its own replicas. Throws if the broker does not answer. */
export const readBrokerState = async (ask: AskBroker, { endpoint, brokers }: Debtor) => {
  const metadata = await ask(endpoint, Metadata, null)
  const isOwn = (id: number) => brokers.includes(id)
  const rows = metadata.topics.flatMap(({ name: topic, partitions }) =>
    partitions
      .filter(({ replicas }) => replicas.some(isOwn))
      .map(({ partition, leaderEpoch, leader, isr }) => {
        const other = isOwn(leader) ? undefined : metadata.brokers.find(({ id }) => id === leader)
        const isInSync = isr.some(isOwn) as boolean | null
        return { topic, partition, epoch: String(leaderEpoch), isLed: isOwn(leader), otherLeader: other, isInSync }
      }),
  )
  return { hash: hashMetadata(metadata), hosted: new Map(rows.map((row) => [formatPartition(row), row])) }
}

type BrokerState = Awaited<ReturnType<typeof readBrokerState>>

/**
 * Takes the ISRs of these logs from their leaders. A broker applies no more metadata while a change waits behind a hanging
 * write, so it still shows itself in sync. Without the leader's answer, `isInSync` is null.
 */
export const withLeadersIsrs = async (ask: AskBroker, debtor: Debtor, state: BrokerState, names: readonly string[]) => {
  const followed = names.flatMap((name) => state.hosted.get(name) ?? [])
  const hosted = new Map(state.hosted)
  const readFrom = async ([leader, rows]: readonly [MetadataBroker | undefined, typeof followed]) => {
    if (leader === undefined) return
    const topics = unique(rows.map(({ topic }) => topic))
    const answer = await ask(formatBrokerEndpoint(leader), Metadata, topics).catch(() => null)
    for (const row of rows) {
      const { partitions = [] } = answer?.topics.find(({ name }) => name === row.topic) ?? {}
      const isr = partitions.find(({ partition }) => partition === row.partition)?.isr
      hosted.set(formatPartition(row), { ...row, isInSync: isr?.some((id) => debtor.brokers.includes(id)) ?? null })
    }
  }
  await Promise.all([...Map.groupBy(followed, ({ otherLeader }) => otherLeader)].map(readFrom))
  return { ...state, hosted }
}

export const listMissedIsrs = ({ hosted }: BrokerState, names: readonly string[]): string[] =>
  names.filter((name) => hosted.get(name)?.isInSync === false)

/** Notes the marks of an overdue request, apart from the ends. Throws if the broker answers nothing else either. */
export const readMarks = async (ask: AskBroker, debtor: Debtor, request: BlockingRequest): Promise<DebtMarks> => {
  const { hash, hosted } = await readBrokerState(ask, debtor)
  const threads = Number(await readBrokerSetting(ask, debtor, 'num.io.threads')) || undefined
  if (request.kind === 'zookeeper') return { metadata: { hash }, ends: {}, suspects: [], threads }

  const led = [...hosted].filter(([, { isLed }]) => isLed).slice(0, MAX_EPOCH_MARKS)
  const suspects = request.partitions?.map(formatPartition) ?? []
  return {
    metadata: Object.fromEntries(led.map(([name, { epoch }]) => [name, epoch])),
    ends: {},
    suspects,
    outOfSync: listMissedIsrs({ hash, hosted }, suspects),
    hasOneDisk: (await readBrokerSetting(ask, debtor, 'log.dirs'))?.includes(',') === false,
    threads,
  }
}

/**
 * Judges whether the broker has restarted since the marks were noted. A move of all its leaders raises their epochs
 * too, so kdr is sure only once the broker leads one of them again.
 */
export const judgeRestart = ({ metadata }: DebtMarks, { hosted }: BrokerState): 'sure' | 'likely' | null => {
  const epochs = Object.entries(metadata)
  if (epochs.length === 0 || epochs.some(([name, epoch]) => hosted.get(name)?.epoch === epoch)) return null
  return epochs.some(([name]) => hosted.get(name)?.isLed) ? 'sure' : 'likely'
}

/** What kdr knows about the logs beside a debt. */
export interface StallView {
  /** Whether a log has grown in every directory that the request may be waiting for. */
  readonly hasEnded: boolean
  /** Whether the log is a suspect, or in the directory of one. */
  isStalled(name: string): boolean
  /** Whether the log's directory has shown growth, or is known to be another one. */
  isSound(name: string): boolean
}

/** Judges the logs of a broker by their growth. Without its state, no log has grown. */
export const viewStall = (
  { marks }: OverdueDebt,
  layout: DiskLayout,
  now: (BrokerState & Pick<DebtMarks, 'ends'>) | null,
): StallView => {
  // A log whose directory is not known stands for a directory of its own.
  const findDisk = (name: string) => (marks.hasOneDisk ? '' : (layout.get(name) ?? name))
  const isPlaced = (name: string) => findDisk(name) !== name
  const hosted = [...(now?.hosted ?? [])]
  const grown = hosted.filter(([name, { isInSync }]) => {
    const [before, after] = [marks.ends[name], now?.ends[name]]
    return (before && after && before !== after) || (isInSync && marks.outOfSync?.includes(name))
  })
  const working = new Set(grown.map(([name]) => findDisk(name)))

  // A request that has named no partition may wait for any directory.
  const candidates = marks.suspects.length > 0 ? marks.suspects : hosted.map(([name]) => name)
  const waiting = candidates.filter((name) => now?.hosted.has(name) !== false && !working.has(findDisk(name)))
  const hasEnded = now !== null && waiting.length === 0
  const stalled = new Set((hasEnded || marks.suspects.length === 0 ? marks.suspects : waiting).map(findDisk))
  const knowsDisk = marks.suspects.length > 0 && marks.suspects.every(isPlaced)
  return {
    hasEnded,
    isStalled: (name) => stalled.has(findDisk(name)),
    isSound: (name) => working.has(findDisk(name)) || (knowsDisk && isPlaced(name)),
  }
}
