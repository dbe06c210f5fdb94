// Takes a survey: all ports in parallel, each request with its own deadline. A value that fails or comes late is
// unknown, with the reason. A hung broker, a partition without a leader or a dead server never delays or fails the
// whole survey.
import { type Known, unknown } from '../model/known.ts'
import type { RebuildQuery } from '../model/rebuild.ts'
import { PARTIAL_ASPECTS, type Survey, type SurveyAspect } from '../model/survey.ts'
import type { MetadataView } from '../ports/kafka.ts'
import type { RebuildReader } from '../ports/platform.ts'
import type { ReadPorts } from '../ports/world.ts'
import { readAccessAndGroups, readClusterContents, readGroupProgress } from './contents.ts'
import { type DiscoveryResult, discoverCluster, readBrokersAndPartitions, resolveClusterId } from './discovery.ts'
import { readLogSignals } from './log-signals.ts'
import { isPartialSurvey, readSurveyMetadata } from './partitions.ts'
import { readLaggingReplicas, readLogEndOffsets, readOpenTransactions, readReplicationThrottles } from './replica-details.ts'
import { createTimeBudget, readKnown, type SurveyContext, type SurveySettings, type SurveyTimeBudget, unknownNotAsked } from './requests.ts'
import { DEFAULT_REGISTRY_SURVEY, readRegistryView } from './schema-registry.ts'

// What the platform knows apart from the cluster: applications that use it, volumes that no node uses, and its deployment.

type RebuildAspects = Pick<Survey, 'applications' | 'volumes' | 'deployment'>

const REBUILD_UNSUPPORTED = unknown<never>('kdr cannot rebuild clusters on this platform', 'platform')
const EMPTY_REBUILD_QUERY: RebuildQuery = { applications: [], deployment: [] }

const readRebuildAspects = async (context: SurveyContext, { applications, deployment } = EMPTY_REBUILD_QUERY): Promise<RebuildAspects> => {
  const { rebuild } = context.ports.platform
  const readAspect = async <T>(
    aspect: SurveyAspect & keyof RebuildAspects,
    read: (reader: RebuildReader, signal: AbortSignal) => Promise<T>,
  ): Promise<Known<T>> => {
    if (!context.wants(aspect)) return (context.base?.[aspect] as Known<T> | undefined) ?? unknownNotAsked('platform')
    return rebuild === null ? REBUILD_UNSUPPORTED : readKnown(context, context.timeLeft('last'), `${aspect} of the platform`, (signal) => read(rebuild, signal))
  }
  const [users, volumes, plan] = await Promise.all([
    readAspect('applications', (reader, signal) => reader.applications(applications, signal)),
    readAspect('volumes', (reader, signal) => reader.looseVolumes(signal)),
    readAspect('deployment', (reader, signal) => reader.plan(deployment, signal)),
  ])
  return { applications: users, volumes, deployment: plan }
}

const readRegistryAspect = async (
  { clock, surveySignal, ports, settings, wants, timeLeft, base }: SurveyContext,
  nodes: DiscoveryResult['members'],
): Promise<Survey['registry']> => {
  if (!wants('registry', 'schemas')) return base?.registry ?? unknownNotAsked('Schema Registry')
  return readRegistryView(
    { clock, surveySignal, ports, settings: settings.registry ?? DEFAULT_REGISTRY_SURVEY, timeout: timeLeft('second'), readsSchemas: wants('schemas') },
    nodes,
  )
}

/** Values of every partition or broker that only some steps need. */
const readReplicaDetails = async (
  context: SurveyContext,
  pendingMetadata: Promise<Known<MetadataView>>,
): Promise<Pick<Survey, 'logs' | 'lagging' | 'throttles' | 'transactions'>> => {
  const { kafka } = context.ports
  const readAspect = async <T>(
    aspect: 'logs' | 'lagging' | 'throttles' | 'transactions',
    by: string,
    read: (view: MetadataView, signal: AbortSignal) => Promise<T>,
  ) => {
    if (!context.wants(aspect)) return (context.base?.[aspect] as Known<T> | undefined) ?? unknownNotAsked(by)
    const metadata = await pendingMetadata
    return metadata.known ? readKnown(context, context.timeLeft('last'), by, (signal) => read(metadata.value, signal)) : metadata
  }
  const [logs, lagging, throttles, transactions] = await Promise.all([
    readAspect('logs', 'ListOffsets', (view, signal) => readLogEndOffsets(kafka, view, signal)),
    readAspect('lagging', 'ListOffsets', (view, signal) => readLaggingReplicas(kafka, view, signal)),
    readAspect('throttles', 'DescribeConfigs', (view, signal) => readReplicationThrottles(kafka, view, signal)),
    readAspect('transactions', 'DescribeProducers, ListTransactions', (view, signal) => readOpenTransactions(kafka, view, context.clock, signal)),
  ])
  return { logs, lagging, throttles, transactions }
}

/** Values that only a restore or a verification needs. */
const readContentAspects = async (context: SurveyContext): Promise<Pick<Survey, 'contents' | 'rights' | 'progress'>> => {
  const { wants, base, ports, topics = null } = context
  const readInTime = <T>(by: string, read: (signal: AbortSignal) => Promise<T>) =>
    readKnown(context, context.timeLeft('last'), by, read, context.extension('last'))
  const [contents, rights, progress] = await Promise.all([
    wants('contents')
      ? readInTime('Metadata, ListOffsets', (signal) => readClusterContents(ports, topics, signal, context.setPartitionCount))
      : (base?.contents ?? unknownNotAsked('contents')),
    wants('rights') ? readInTime('ACLs, quotas, groups', (signal) => readAccessAndGroups(ports, signal)) : (base?.rights ?? unknownNotAsked('rights')),
    wants('progress')
      ? readInTime('OffsetFetch, ListOffsets', (signal) => readGroupProgress(ports, signal))
      : (base?.progress ?? unknownNotAsked('OffsetFetch')),
  ])
  return { contents, rights, progress }
}

/** The time budget of one survey after another. A survey without a base gets its time from the size that earlier ones saw. */
const createBudgetFactory = (clock: ReadPorts['clock'], settings: SurveySettings) => {
  let deadline = settings.firstDeadline ?? settings.deadline
  let size = 0
  return (base: Survey | null): SurveyTimeBudget => {
    const budget = createTimeBudget(clock, { ...settings, deadline }, Math.max(size, base?.partitions.known === true ? base.partitions.value.size : 0))
    deadline = settings.deadline
    const setPartitionCount = (partitions: number): void => {
      size = Math.max(size, partitions)
      budget.setPartitionCount(partitions)
    }
    return { ...budget, setPartitionCount }
  }
}

/**
 * The only way to take a survey. With `base`, only `aspects` are read again and everything else is copied from it. Values that were never
 * read are unknown. Throws only the reason of an aborted `signal`. Takes longer than its deadline only in a large cluster, while busy brokers
 * answer pings, after late Metadata, or to read all schemas.
 */
export const createSurveyTaker = (ports: ReadPorts, settings: SurveySettings) => {
  const nextBudget = createBudgetFactory(ports.clock, settings)
  return async (
    aspects: readonly SurveyAspect[],
    base: Survey | null,
    signal: AbortSignal,
    rebuildQuery?: RebuildQuery,
    topics: readonly string[] | null = null,
  ): Promise<Survey> => {
    const takenAt = ports.clock.now()
    const budget = nextBudget(base)
    const wants = (...candidates: readonly SurveyAspect[]) =>
      candidates.some((aspect) => aspects.includes(aspect) || aspects.includes(PARTIAL_ASPECTS[aspect] ?? aspect))
    const quick = isPartialSurvey(aspects, base)
    const context: SurveyContext = { clock: ports.clock, surveySignal: signal, ports, settings, wants, quick, base, topics, ...budget }
    const metadata = readSurveyMetadata(context)
    metadata.catch(() => {})
    const pendingDetails = readReplicaDetails(context, metadata)
    pendingDetails.catch(() => {})
    const first = await discoverCluster(context, metadata)
    // Only this part waits for all schemas.
    const schemas = readRegistryAspect(context, first.members)
    schemas.catch(() => {})
    const contents = readContentAspects(context)
    contents.catch(() => {})
    const rebuilding = readRebuildAspects(context, rebuildQuery)
    rebuilding.catch(() => {})
    const [brokers, partitions] = await readBrokersAndPartitions(context, first)
    const [nodes, details, registry] = await Promise.all([readLogSignals(context, first.members, brokers), pendingDetails, schemas])
    return {
      takenAt,
      target: first.target,
      clusterId: resolveClusterId(context, first),
      members: nodes,
      brokers,
      coordination: first.coordination,
      partitions,
      reassigning: first.reassigning,
      groups: first.groups,
      connect: first.connect,
      ...details,
      ...(await contents),
      ...(await rebuilding),
      registry,
      schemas: base?.schemas ?? unknown('no schema was tested', 'probe'),
      canary: base?.canary ?? unknown('no canary was sent', 'canary'),
    }
  }
}
