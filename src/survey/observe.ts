// Takes a survey. It asks Kafka, ZooKeeper, the platform and the services in parallel, through their ports.
//
// The caller names the aspects that it needs. It may pass the previous survey as `base`, from which the other parts are
// copied. Each request has its own deadline, and a value that fails or comes late is unknown, with the reason. So a
// hung broker, a partition without a leader or a dead server never delays or fails the whole survey.

import { omitUndefined, pick } from '../collections.ts'
import type { RunningClients } from '../model/contents.ts'
import { type Known, unknown } from '../model/known.ts'
import type { RebuildQuery } from '../model/rebuild.ts'
import { PARTIAL_ASPECTS, type Survey, type SurveyAspect } from '../model/survey.ts'
import { suppressUnhandledRejection } from '../ports/async.ts'
import type { KafkaReader, MetadataView } from '../ports/kafka.ts'
import type { RebuildReader } from '../ports/platform.ts'
import type { ReadPorts } from '../ports/world.ts'
import { addMissingServices } from './advertised-services.ts'
import { readDisagreements } from './broker-agreement.ts'
import { readRunningClients } from './clients.ts'
import { readAccessAndGroups, readClusterContents, readGroupProgress } from './contents.ts'
import { confirmCoordinators, probeAllCoordinators } from './coordinators.ts'
import { markCrashingNodes } from './crashing-nodes.ts'
import { findCutOffBrokers } from './cut-off-brokers.ts'
import { readDeniedPartitions } from './denied-partitions.ts'
import { discoverCluster, readBrokersAndPartitions, resolveClusterId } from './discovery.ts'
import { checkControllerCertificates } from './expired-controllers.ts'
import { findFlappingBrokers } from './flapping.ts'
import { readFullDiskUsage } from './full-disks.ts'
import { findHungBrokers } from './hung-brokers.ts'
import { checkControllersLead } from './leaderless-controllers.ts'
import { readLogSignals } from './log-signals.ts'
import { readMetadataVersion } from './metadata-version.ts'
import { isPartialSurvey, readSurveyMetadata } from './partitions.ts'
import { readRefusal } from './refusal.ts'
import {
  readLaggingReplicas,
  readLogEndOffsets,
  readOpenTransactions,
  readReplicationThrottles,
} from './replica-details.ts'
import {
  createTimeBudget,
  readAspect,
  readInWave,
  readKnown,
  type SurveyContext,
  type SurveySettings,
  type SurveyTimeBudget,
  unknownNotAsked,
} from './requests.ts'
import { readRestoreSigns } from './restore-signs.ts'
import { ALL_SCHEMAS_TIMEOUT_MS, DEFAULT_REGISTRY_SURVEY_SETTINGS, readRegistryView } from './schema-registry.ts'
import { checkControllerActs } from './stalled-controller.ts'
import { explainLag, listStillLagging } from './stalls.ts'
import { readStuckDeletions } from './stuck-deletions.ts'
import { readTieredLogs } from './tiered-logs.ts'
import { findUnreachedBrokers } from './unreached-brokers.ts'
import { addDeletionObstacle, readVolumeDeletionAspect } from './volume-deletion.ts'
import { completeReassignments } from './znode-reassignments.ts'

const REBUILD_UNSUPPORTED = unknown<never>('kdr cannot rebuild clusters on this platform', 'platform')
const EMPTY_REBUILD_QUERY: RebuildQuery = { applications: [], deployment: [] }

/**
 * Reads what a rebuild of the cluster needs from the platform: the applications that use the cluster, volumes that no
 * node uses, and its deployment.
 */
const readRebuildAspects = async (
  context: SurveyContext,
  query = EMPTY_REBUILD_QUERY,
): Promise<Pick<Survey, 'applications' | 'volumes' | 'deployment'>> => {
  const { rebuild } = context.ports.platform
  const ask = async <T>(
    what: string,
    read: (reader: RebuildReader, signal: AbortSignal) => Promise<T>,
  ): Promise<Known<T>> =>
    rebuild === null
      ? REBUILD_UNSUPPORTED
      : readInWave(context, 'last', `${what} of the platform`, (signal) => read(rebuild, signal))

  const [applications, volumes, deployment] = await Promise.all([
    readAspect(context, 'applications', 'platform', () =>
      ask('applications', (reader, signal) => reader.applications(query.applications, signal)),
    ),
    readAspect(context, 'volumes', 'platform', () => ask('volumes', (reader, signal) => reader.unusedVolumes(signal))),
    readAspect(context, 'deployment', 'platform', () =>
      ask('deployment', (reader, signal) => reader.plan(query.deployment, signal)),
    ),
  ])
  return { applications, volumes, deployment }
}

/** Reads the topics that are declared to a Kubernetes operator, such as Strimzi's KafkaTopic objects. */
const readDeclarations = async (context: SurveyContext): Promise<Pick<Survey, 'declarations'>> => {
  const { declarations } = context.ports.platform
  if (declarations === undefined) return {}
  const read = () => readInWave(context, 'last', 'declared topics', (signal) => declarations.topics(signal))
  return { declarations: await readAspect(context, 'declarations', 'platform', read) }
}

const readRegistryAspect = async (context: SurveyContext, nodes: Survey['members']): Promise<Survey['registry']> => {
  const { settings, wants, timeLeft, base } = context
  if (!wants('registry', 'schemas')) return base?.registry ?? unknownNotAsked('Schema Registry')
  // The instances and their topic are read one after the other, so each gets half of the time.
  const quickTimeout = wants('quick-schemas') ? timeLeft('second') / 2 : null

  return readRegistryView(
    {
      ...context,
      settings: settings.registry ?? DEFAULT_REGISTRY_SURVEY_SETTINGS,
      timeout: timeLeft('second'),
      schemasTimeout: wants('schemas') ? ALL_SCHEMAS_TIMEOUT_MS : quickTimeout,
    },
    nodes,
  )
}

/** Reads the details that only some recoveries need: log end offsets, lag, throttles, transactions and tiered logs. */
const readReplicaDetails = async (
  context: SurveyContext,
  pendingMetadata: Promise<Known<MetadataView>>,
): Promise<Pick<Survey, 'logs' | 'lagging' | 'throttles' | 'transactions' | 'tiered'>> => {
  const readDetail = <T>(
    aspect: SurveyAspect & keyof Survey,
    by: string,
    read: (kafka: KafkaReader, view: MetadataView, signal: AbortSignal) => Promise<T>,
  ) =>
    readAspect<T>(context, aspect, by, async () => {
      const metadata = await pendingMetadata
      return metadata.known
        ? readInWave(context, 'last', by, (signal) => read(context.ports.kafka, metadata.value, signal))
        : metadata
    })

  const [logs, lagging, throttles, transactions, tiered] = await Promise.all([
    readDetail('logs', 'ListOffsets', readLogEndOffsets),
    Promise.resolve(readDetail('lagging', 'ListOffsets', readLaggingReplicas)).then(async (lagging) =>
      explainLag(context, await pendingMetadata, lagging),
    ),
    readDetail('throttles', 'DescribeConfigs', readReplicationThrottles),
    readDetail('transactions', 'DescribeProducers, ListTransactions', (kafka, view, signal) =>
      readOpenTransactions(kafka, view, context.clock, signal),
    ),
    readTieredLogs(context, pendingMetadata),
  ])
  return { logs, lagging, throttles, transactions, ...omitUndefined({ tiered }) }
}

/**
 * Reads the values that only a restore or a verification needs: topics with their offsets (`contents`), ACLs, quotas
 * and groups (`rights`), the running `clients`, and how far each group has read (`progress`).
 */
const readContentAspects = async (
  context: SurveyContext,
): Promise<Pick<Survey, 'contents' | 'rights' | 'clients' | 'progress'>> => {
  const { ports, topics = null, setPartitionCount } = context
  const ask = <T>(by: string, contentsRead: (signal: AbortSignal) => Promise<T>) =>
    readKnown(context, context.timeLeft('last'), by, contentsRead, context.extension('last'))
  const pendingContents = readAspect(context, 'contents', 'contents', () =>
    ask('Metadata, ListOffsets', (signal) => readClusterContents(ports, topics, signal, setPartitionCount)),
  )
  const [contents, clients, rights, progress] = await Promise.all([
    pendingContents,
    readAspect<RunningClients>(context, 'clients', 'ListGroups', async () => {
      const contentsRead = await pendingContents
      return contentsRead.known
        ? ask('ListGroups, ListOffsets', (signal) =>
            readRunningClients(ports, contentsRead.value, context.timeLeft('last'), signal, topics ?? []),
          )
        : contentsRead
    }),
    readAspect(context, 'rights', 'rights', () =>
      ask('ACLs, quotas, groups', (signal) => readAccessAndGroups(ports, signal)),
    ),
    readAspect(context, 'progress', 'OffsetFetch', () =>
      ask('OffsetFetch, ListOffsets', (signal) => readGroupProgress(ports, signal)),
    ),
  ])
  return { contents, clients, rights, progress }
}

/**
 * Returns a function that creates the time budget of each survey. The budget grows with the number of partitions, which
 * it takes from `base` or from the largest count that an earlier survey saw.
 */
const createBudgetFactory = (clock: ReadPorts['clock'], settings: SurveySettings) => {
  let deadline = settings.firstDeadline ?? settings.deadline
  let mostPartitions = 0
  return (base: Survey | null): SurveyTimeBudget => {
    const budget = createTimeBudget(
      clock,
      { ...settings, deadline },
      Math.max(mostPartitions, base?.partitions.known === true ? base.partitions.value.size : 0),
    )
    // Only the first survey has `firstDeadline`.
    deadline = settings.deadline
    const setPartitionCount = (partitions: number): void => {
      mostPartitions = Math.max(mostPartitions, partitions)
      budget.setPartitionCount(partitions)
    }
    return { ...budget, setPartitionCount }
  }
}

/**
 * Returns the function through which every survey is taken. If that function gets a `base`, it reads only `aspects`
 * again and copies everything else. Values that were never read are unknown. It throws only if `signal` is aborted.
 *
 * A survey may exceed its deadline in five cases: the cluster is large, Metadata is slow but the brokers answer pings,
 * Metadata has come late, all schemas are to be read, or a hang, a disagreement of servers or a refusal of a
 * coordinator has to be confirmed.
 */
export const createSurveyTaker = (ports: ReadPorts, settings: SurveySettings) => {
  const nextBudget = createBudgetFactory(ports.clock, settings)
  const nodeAnswers: SurveyContext['nodeAnswers'] = new Map()
  const hungUrls = new Set<string>()
  const crashHistories: SurveyContext['crashHistories'] = new Map()
  const brokerWatches: SurveyContext['brokerWatches'] = new Map()
  return async (
    aspects: readonly SurveyAspect[],
    base: Survey | null,
    signal: AbortSignal,
    rebuildQuery?: RebuildQuery,
    topics: readonly string[] | null = null,
  ): Promise<Survey> => {
    const takenAt = ports.clock.now()
    const budget = nextBudget(base)
    // An aspect also counts as wanted if the caller has asked for its cheaper form, which reads only a part of it.
    const wants = (...candidates: readonly SurveyAspect[]) =>
      candidates.some((aspect) => aspects.includes(aspect) || aspects.includes(PARTIAL_ASPECTS[aspect] ?? aspect))
    const quick = isPartialSurvey(aspects, base)
    const context: SurveyContext = {
      clock: ports.clock,
      surveySignal: signal,
      ports,
      settings,
      wants,
      quick,
      base,
      topics,
      nodeAnswers,
      hungUrls,
      crashHistories,
      brokerWatches,
      unfinishedChecks: [],
      ...budget,
    }

    // These requests run in parallel and are awaited later. Without a handler, an abort before then would be an
    // unhandled rejection.
    const metadata = suppressUnhandledRejection(readSurveyMetadata(context))
    const pendingDetails = suppressUnhandledRejection(readReplicaDetails(context, metadata))
    const denied = suppressUnhandledRejection(
      pendingDetails.then(async ({ transactions }) => readDeniedPartitions(context, await metadata, transactions)),
    )
    const restoreSigns = suppressUnhandledRejection(readRestoreSigns(context, metadata))
    const coordinatorProbes = suppressUnhandledRejection(probeAllCoordinators(context, metadata))
    const refusal = suppressUnhandledRejection(readRefusal(context))
    const pendingDeletion = suppressUnhandledRejection(readVolumeDeletionAspect(context))
    const discovered = await discoverCluster(context, metadata)

    // Reading all schemas can take minutes, so the other parts do not wait for it.
    const pendingRegistry = suppressUnhandledRejection(readRegistryAspect(context, discovered.members))
    const contents = suppressUnhandledRejection(readContentAspects(context))
    const rebuildAspects = suppressUnhandledRejection(readRebuildAspects(context, rebuildQuery))
    const fullDiskUsage = suppressUnhandledRejection(readFullDiskUsage(context, discovered.members))
    const stuckDeletions = suppressUnhandledRejection(readStuckDeletions(context, discovered))
    const declarations = suppressUnhandledRejection(readDeclarations(context))
    const [brokers, partitions] = await readBrokersAndPartitions(context, discovered)
    const reassigning = await completeReassignments(context, discovered, { brokers, partitions })
    const isStalled = async (id: number) =>
      wants('stalls') && listStillLagging(context, (await pendingDetails).lagging).some(({ broker }) => broker === id)
    const withCutOff = findCutOffBrokers(context, discovered, brokers)
    const [nodes, coordination, checkedBrokers, details, registry, disagreements] = await Promise.all([
      addMissingServices(context, discovered, brokers)
        .then((each) => readLogSignals(context, each, brokers, isStalled))
        .then((each) => markCrashingNodes(context, each)),
      withCutOff
        .then((each) => checkControllerActs(context, discovered, each))
        .then((each) => checkControllersLead(context, discovered.members, each))
        .then((each) => checkControllerCertificates(context, { ...discovered, brokers, coordination: each })),
      withCutOff
        .then((each) => findUnreachedBrokers(context, discovered, each))
        .then((each) => findFlappingBrokers(context, discovered, each, partitions))
        .then((each) => findHungBrokers(context, { ...discovered, reassigning }, each)),
      pendingDetails,
      pendingRegistry,
      readDisagreements(context, discovered, brokers),
    ])
    const volumeDeletion = await pendingDeletion

    return {
      takenAt,
      target: discovered.target,
      clusterId: resolveClusterId(context, discovered),
      members: addDeletionObstacle(nodes, volumeDeletion),
      brokers: checkedBrokers,
      coordination,
      partitions,
      reassigning,
      ...pick(discovered, ['groups', 'connect']),
      ...omitUndefined({ capabilities: discovered.capabilities, volumeDeletion }),
      ...(settings.isAnonymous?.() === true && { isAnonymous: true }),
      ...details,
      ...disagreements,
      ...(await readMetadataVersion(context, { members: nodes, brokers, coordination })),
      ...(await stuckDeletions),
      ...(await denied),
      ...(await confirmCoordinators(context, await coordinatorProbes, { members: nodes, brokers: checkedBrokers })),
      ...(await restoreSigns),
      ...(await refusal),
      ...(await contents),
      ...(await rebuildAspects),
      ...(await declarations),
      ...(await fullDiskUsage),
      ...(context.unfinishedChecks.length > 0 && pick(context, ['unfinishedChecks'])),
      registry,
      // These two are the results of kdr's own write tests of the registry and of Kafka. A survey only passes them on.
      schemas: base?.schemas ?? unknown('no schema was tested', 'probe'),
      canary: base?.canary ?? unknown('no canary was sent', 'canary'),
    }
  }
}

/**
 * A function that takes a survey. `base` is the previous survey, which supplies the aspects that are not read again. If
 * `topics` is given, only the contents of those topics are read.
 */
export type SurveyTaker = ReturnType<typeof createSurveyTaker>
