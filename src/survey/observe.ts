// Takes a survey: all ports in parallel, each request with its own deadline. A value that fails or comes late is unknown, with the reason.
// A hung broker, a partition without a leader or a dead server never delays or fails the whole survey.
import type { Known } from '../model/known.ts'
import { unknown } from '../model/known.ts'
import type { RebuildQuestion } from '../model/rebuild.ts'
import { type Aspect, QUICKER, type Survey } from '../model/survey.ts'
import type { MetadataView } from '../ports/kafka.ts'
import type { ReadPorts } from '../ports/world.ts'
import { readBrokersAndPartitions } from './brokers-and-partitions.ts'
import { readContents, readRights } from './contents.ts'
import { clusterIdOf, type First, readFirst } from './first-answers.ts'
import { readProgress } from './groups.ts'
import { readLagging } from './lagging.ts'
import { type Limits, type Looking, limitsOf, notAsked, type ObserverSettings } from './looking.ts'
import { isQuick, readMetadata } from './metadata.ts'
import { readLogs, readOpenTransactions, readThrottles } from './offsets-and-transactions.ts'
import { reading } from './reading.ts'
import { readRebuild } from './rebuild.ts'
import { DEFAULT_REGISTRY, readRegistry } from './registry.ts'
import { readSignals } from './signals.ts'

const readSchemas = async ({ clock, outer, ports, settings, asked, left, base }: Looking, members: First['members']): Promise<Survey['registry']> => {
  if (!asked('registry', 'schemas')) return base?.registry ?? notAsked('Schema Registry')
  return readRegistry({ clock, outer, ports, settings: settings.registry ?? DEFAULT_REGISTRY, length: left('second'), deep: asked('schemas') }, members)
}

/** Values of every partition or broker that only some steps need. */
const readCloser = async (look: Looking, asked: Promise<Known<MetadataView>>): Promise<Pick<Survey, 'logs' | 'lagging' | 'throttles' | 'transactions'>> => {
  const { kafka } = look.ports
  const ask = async <T>(
    aspect: 'logs' | 'lagging' | 'throttles' | 'transactions',
    by: string,
    read: (view: MetadataView, signal: AbortSignal) => Promise<T>,
  ) => {
    if (!look.asked(aspect)) return (look.base?.[aspect] as Known<T> | undefined) ?? notAsked(by)
    const metadata = await asked
    return metadata.known ? reading(look, look.left('last'), by, (signal) => read(metadata.value, signal)) : metadata
  }
  const [logs, lagging, throttles, transactions] = await Promise.all([
    ask('logs', 'ListOffsets', (view, signal) => readLogs(kafka, view, signal)),
    ask('lagging', 'ListOffsets', (view, signal) => readLagging(kafka, view, signal)),
    ask('throttles', 'DescribeConfigs', (view, signal) => readThrottles(kafka, view, signal)),
    ask('transactions', 'DescribeProducers, ListTransactions', (view, signal) => readOpenTransactions(kafka, view, look.clock, signal)),
  ])
  return { logs, lagging, throttles, transactions }
}

/** Values that only a restore or a verification needs. */
const readHoldings = async (look: Looking): Promise<Pick<Survey, 'contents' | 'rights' | 'progress'>> => {
  const { asked, base, ports, topics = null } = look
  const inTime = <T>(by: string, read: (signal: AbortSignal) => Promise<T>) => reading(look, look.left('last'), by, read, look.gained('last'))
  const [contents, rights, progress] = await Promise.all([
    asked('contents') ? inTime('Metadata, ListOffsets', (signal) => readContents(ports, topics, signal, look.learn)) : (base?.contents ?? notAsked('contents')),
    asked('rights') ? inTime('ACLs, quotas, groups', (signal) => readRights(ports, signal)) : (base?.rights ?? notAsked('rights')),
    asked('progress') ? inTime('OffsetFetch, ListOffsets', (signal) => readProgress(ports, signal)) : (base?.progress ?? notAsked('OffsetFetch')),
  ])
  return { contents, rights, progress }
}

/** The limits of one survey after another. A survey without a base gets its time from the size that earlier ones saw. */
const limiter = (clock: ReadPorts['clock'], settings: ObserverSettings) => {
  let deadline = settings.firstDeadline ?? settings.deadline
  let size = 0
  return (base: Survey | null): Limits => {
    const limits = limitsOf(clock, { ...settings, deadline }, Math.max(size, base?.partitions.known === true ? base.partitions.value.size : 0))
    deadline = settings.deadline
    const learn = (partitions: number): void => {
      size = Math.max(size, partitions)
      limits.learn(partitions)
    }
    return { ...limits, learn }
  }
}

/**
 * The only way to take a survey. With `base`, only `aspects` are read again and everything else is copied from it. Values that were never
 * read are unknown. Throws only the reason of an aborted `signal`. Takes longer than its deadline only in a large cluster, while busy brokers
 * answer pings, after late Metadata, or to read all schemas.
 */
export const observer = (ports: ReadPorts, settings: ObserverSettings) => {
  const limitsAfter = limiter(ports.clock, settings)
  return async (
    aspects: readonly Aspect[],
    base: Survey | null,
    signal: AbortSignal,
    about?: RebuildQuestion,
    topics: readonly string[] | null = null,
  ): Promise<Survey> => {
    const takenAt = ports.clock.now()
    const limits = limitsAfter(base)
    const asked = (...wanted: readonly Aspect[]) => wanted.some((aspect) => aspects.includes(aspect) || aspects.includes(QUICKER[aspect] ?? aspect))
    const quick = isQuick(aspects, base)
    const look: Looking = { clock: ports.clock, outer: signal, ports, settings, asked, quick, base, topics, ...limits }
    const metadata = readMetadata(look)
    metadata.catch(() => {})
    const closer = readCloser(look, metadata)
    closer.catch(() => {})
    const first = await readFirst(look, metadata)
    // Only this part waits for all schemas.
    const schemas = readSchemas(look, first.members)
    schemas.catch(() => {})
    const holdings = readHoldings(look)
    holdings.catch(() => {})
    const rebuilding = readRebuild(look, about)
    rebuilding.catch(() => {})
    const [brokers, partitions] = await readBrokersAndPartitions(look, first)
    const [members, closely, registry] = await Promise.all([readSignals(look, first.members, brokers), closer, schemas])
    return {
      takenAt,
      target: first.target,
      clusterId: clusterIdOf(look, first),
      members,
      brokers,
      coordination: first.coordination,
      partitions,
      reassigning: first.reassigning,
      groups: first.groups,
      connect: first.connect,
      ...closely,
      ...(await holdings),
      ...(await rebuilding),
      registry,
      schemas: base?.schemas ?? unknown('no schema was tested', 'probe'),
      canary: base?.canary ?? unknown('no canary was sent', 'canary'),
    }
  }
}
