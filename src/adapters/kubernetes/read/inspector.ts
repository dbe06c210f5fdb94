// Reads a node's disks and its id, which are visible only inside its pod or in its log. The results are cached for each
// start of the container, because kdr reads the cluster every few seconds, and a command in a pod costs CPU there.
//
// The id comes from the disk, or else from the log, or else from the container's environment. It is derived from the
// pod's ordinal only if the pod's spec says so, because pod kafka-2 may well be broker 3.
import { performance } from 'node:perf_hooks'
import type { V1Container, V1Pod } from '@kubernetes/client-node'
import { errorMessage, hasCode } from '../../../errors.ts'
import { isDiskFull, type ReplicaOnDisk } from '../../../model/disks.ts'
import { unfoldLogLine } from '../../../model/formats/log-lines.ts'
import { type Known, known, unknown } from '../../../model/known.ts'
import { type NodeRole, parsePodOrdinal } from '../../../model/node.ts'
import { KIB, seconds } from '../../../units.ts'
import { systemClock } from '../../system/clock.ts'
import type { KubeClient } from '../client.ts'
import { buildDiskCommand, parseDiskScriptOutput } from '../disks/contents.ts'
import type { UnmountedDiskContents } from '../disks/disk-pod.ts'
import { listDataMounts, type PodDisk } from '../disks/volumes.ts'
import { execInPod } from '../network/exec.ts'
import { findByName } from '../resources.ts'
import { createRosterReader } from './own-settings.ts'
import { getPodIncarnation, getPodName, readPodLog } from './pods.ts'
import { isStuckOnOldRevision } from './rollouts.ts'
import { type ExpectedPod, getContainerEnv } from './roster.ts'
import type { KubeSnapshot } from './snapshot.ts'

/**
 * Where brokers and controllers print their own id: in the configuration that they log at start, and in
 * the prefix of nearly every later line (LogContext). ReplicaFetcher names two brokers, its own first.
 */
const KAFKA_ID_PATTERNS = [
  /^\s*(?:broker|node)\.id\s*=\s*(\d+)\s*$/,
  /\[(?:KafkaServer|BrokerServer|ControllerServer|KafkaRaftServer|RaftManager|BrokerLifecycleManager|QuorumController|ReplicaManager|BrokerMetadataPublisher|SharedServer|Controller|ReplicaStateMachine|PartitionStateMachine) (?:id|nodeId|broker|controllerId)=(\d+)\]/,
  /\[SocketServer listenerType=\w+, nodeId=(\d+)\]/,
  /\[Partition \S+ broker=(\d+)\]/,
  /\[(?:GroupCoordinator|TransactionCoordinator|GroupMetadataManager) (?:id=|brokerId=)?(\d+)\]/,
  /\[(?:ReplicaFetcher replicaId|ReplicaAlterLogDirsThread replicaId)=(\d+),/,
]
const ZOOKEEPER_ID_PATTERNS = [/\[myid:(\d+)\]/]

/** Returns the node id that these log lines show, or null if they show none or several. */
export const findNodeIdInLog = (lines: readonly string[], roles: readonly NodeRole[]): number | null => {
  const patterns = roles.includes('zookeeper') ? ZOOKEEPER_ID_PATTERNS : KAFKA_ID_PATTERNS
  const ids = new Set(
    lines
      .flatMap(unfoldLogLine)
      .flatMap((line) => patterns.flatMap((pattern) => pattern.exec(line)?.[1] ?? []))
      .map(Number),
  )
  const [only, ...others] = ids
  return only === undefined || others.length > 0 ? null : only
}

const KAFKA_ID_VARIABLES = ['KAFKA_BROKER_ID', 'KAFKA_NODE_ID', 'KAFKA_CFG_BROKER_ID', 'KAFKA_CFG_NODE_ID']
const ZOOKEEPER_ID_VARIABLES = ['ZOOKEEPER_SERVER_ID', 'ZOO_MY_ID', 'ZOO_SERVER_ID']

const FIELD_PATH_PATTERN = /^metadata\.(labels|annotations)\['(.+)'\]$/

/** Returns the id from a variable that the kubelet fills from a label or an annotation, such as the pod's index. */
const findIdInPodFields = (pod: V1Pod, container: V1Container | undefined, names: readonly string[]) => {
  const path = container?.env?.find(({ name }) => names.includes(name))?.valueFrom?.fieldRef?.fieldPath
  const [, field, key = ''] = FIELD_PATH_PATTERN.exec(path ?? '') ?? []
  return pod.metadata?.[field === 'labels' ? field : 'annotations']?.[key]
}

/** Computes the id as the init container of Bitnami's chart does, by adding the ordinal to KAFKA_MIN_ID. */
const findIdInInitContainer = (pod: V1Pod): string | undefined => {
  const lowest = pod.spec?.initContainers?.map((each) => getContainerEnv(each, 'KAFKA_MIN_ID')).find(Boolean)
  return lowest && String(Number(lowest) + parsePodOrdinal(getPodName(pod)))
}

/**
 * Returns the node id from the container's environment. Without a pod, no id is computed from the ordinal, because the
 * volume claims may be left from a broker that was removed long ago.
 */
export const findNodeIdInEnv = (
  container: V1Container | undefined,
  roles: readonly NodeRole[],
  pod: V1Pod = {},
): Known<number> => {
  const source = 'environment of its container'
  const names = roles.includes('zookeeper') ? ZOOKEEPER_ID_VARIABLES : KAFKA_ID_VARIABLES
  const text =
    getContainerEnv(container, ...names) ?? findIdInPodFields(pod, container, names) ?? findIdInInitContainer(pod)
  return text !== undefined && /^\d+$/.test(text)
    ? known(Number(text), source)
    : unknown('its environment has no id', source)
}

/** Says why a node's id is unknown. A disk that kdr has not read may still have it. */
export const explainMissingId = (disks: Known<readonly PodDisk[]>): Known<never> =>
  unknown(disks.known ? 'its disk has no id' : `the id on its disk is unread: ${disks.why}`, disks.by)

/** The shares of the request timeout for reading a pod's settings, and for reading its disks and log. */
const TIMEOUT_SHARES = { settings: 0.5, inspection: 0.75 } as const
/** How long kdr waits before it asks a kubelet again that did not answer. */
const KUBELET_BACKOFF_MS = seconds(10)
/** How long kdr caches the state of intact disks that are not full, and the finding that a log has no id. */
const CACHE_TTL_MS = seconds(30)
const POD_TAIL_LINES = 2000
/** How much of the beginning of a log is searched. A broker prints its configuration, with its id, well within this. */
const BROKER_ID_LOG_HEAD_BYTES = 256 * KIB

/** Creates a cache whose values expire. Its `set` returns the value, and its `get` returns null on a miss. */
const createTtlCache = <T>() => {
  const cache = new Map<string, { readonly value: T; readonly until: number }>()
  return {
    get: (key: string): T | null => {
      const cached = cache.get(key)
      return cached !== undefined && cached.until > performance.now() ? cached.value : null
    },
    set: (key: string, value: T, ttlMs: number): T => {
      cache.set(key, { value, until: performance.now() + ttlMs })
      return value
    },
  }
}

export interface PodInspection {
  readonly disks: Known<readonly PodDisk[]>
  readonly id: Known<number>
}

export interface PodInspector {
  /** Lists the pods that the cluster should have (the roster), with the roles from their own settings. */
  readonly readRoster: ReturnType<typeof createRosterReader>
  /**
   * Returns a node's disks and id. `reporting` says whether its kubelet still reports, and `claims` is the result of
   * `getClaimsFingerprint`. Rejects only with the signal's reason.
   */
  inspect(
    entry: ExpectedPod,
    running: boolean,
    reporting: boolean,
    claims: string | null,
    signal: AbortSignal,
  ): Promise<PodInspection>
  /**
   * Caches the contents of the disks of a node that does not run. They are valid until it runs, or until the claims
   * change.
   */
  remember(name: string, claims: string, contents: UnmountedDiskContents): void
  /** Returns the replicas that `remember` has cached for a stopped broker, or null if there are no valid ones. */
  replicas(entry: ExpectedPod, claims: string | null): readonly ReplicaOnDisk[] | null
  /** Forgets the sizes of the disks of running pods, so that the next inspection measures them again. */
  forgetSizes(): void
}

/**
 * Returns the UIDs of a node's volume claims as one text, which changes if a claim is replaced. Returns null if a claim
 * is missing, or kdr cannot see the claims.
 */
export const getClaimsFingerprint = (entry: ExpectedPod, { claims }: KubeSnapshot): string | null => {
  const names = listDataMounts(entry).flatMap(({ claim }) => claim ?? [])
  const uids = names.map((name) => findByName(claims, name)?.metadata?.uid)
  return uids.length === 0 || uids.includes(undefined) ? null : uids.join()
}

const areDisksIntact = (disks: readonly PodDisk[]): boolean =>
  disks.length > 0 && disks.every(({ meta, zooKeeper }) => meta !== null || zooKeeper === 'data')

const withoutSizes = (disk: PodDisk): PodDisk => ({ ...disk, usableBytes: null, totalBytes: null })

/**
 * Returns the node id on the disks, or null if they have none. It is unknown if they differ, because one of them then
 * belongs to another broker.
 */
const findNodeIdOnDisk = (entry: ExpectedPod, disks: Known<readonly PodDisk[]>): Known<number> | null => {
  if (!disks.known) return null
  const isZooKeeper = entry.roles.includes('zookeeper')
  const rawIds = disks.value.flatMap(({ meta, myid }) =>
    isZooKeeper ? (myid ?? []) : (meta?.get('node.id') ?? meta?.get('broker.id') ?? []),
  )
  const ids = [...new Set(rawIds.map(Number))].filter((id) => Number.isInteger(id) && id >= 0)
  const [only, ...others] = ids
  if (only === undefined) return null
  const source = `${isZooKeeper ? 'myid' : 'meta.properties'} of ${entry.name}`
  return others.length === 0 ? known(only, source) : unknown(`its disks have different ids: ${ids.join(', ')}`, source)
}

/** `signal` aborts an inspection for any reason. `timeout` is the one of those reasons that is kdr's time limit. */
interface InspectionSignals {
  readonly signal: AbortSignal
  readonly timeout: AbortSignal
}

/** Returns whether the caller has cancelled the inspection. That says nothing about the kubelet. */
const wasCancelled = (error: unknown, { signal, timeout }: InspectionSignals): boolean =>
  signal.aborted && !timeout.aborted && error === signal.reason

const describeFailure = (error: unknown): string =>
  error instanceof DOMException ? 'no answer in time' : errorMessage(error)

/**
 * Creates the reader and cache for the disks of pods. Its `read` never rejects, and `getCached` returns null on a miss.
 * The cache is keyed by the pod's incarnation, which identifies one start of its container.
 */
const createDiskReader = (client: KubeClient) => {
  let currentCache = createTtlCache<Known<readonly PodDisk[]>>()
  // A server does not lose its data while it runs. So if a later read fails, the last intact result still counts.
  const lastIntact = new Map<string, readonly PodDisk[]>()

  // After one refusal, kdr does not try pods/exec again until the next command.
  let execRefusal: Known<never> | null = null
  // The disks of stopped nodes, by node name. kdr has read them in a temporary pod, and passed them to `remember`.
  const unmounted = new Map<string, UnmountedDiskContents & { readonly claims: string }>()
  const getCached = ({ pod }: ExpectedPod): Known<readonly PodDisk[]> | null =>
    currentCache.get(getPodIncarnation(pod) ?? '')

  /** Returns the remembered disks of a stopped node. It forgets them once the node runs, or its claims have changed. */
  const getUnmounted = (entry: ExpectedPod, claimsFingerprint: string | null): Known<readonly PodDisk[]> | null => {
    const { name, pod } = entry
    // A pod that is stuck on an old revision runs only for moments, so it counts as not running.
    const runs = getPodIncarnation(pod) !== null && !isStuckOnOldRevision(entry)
    const remembered = unmounted.get(name)
    if (!runs && remembered !== undefined && remembered.claims === claimsFingerprint) {
      // A pod that crashes and starts again keeps its data, but the free space on its disk may change at any time.
      const disks = pod === null ? remembered.disks : remembered.disks.map(withoutSizes)
      return known(disks, `its volume claims, mounted in pod kdr-look-${name}`)
    }
    unmounted.delete(name)
    return null
  }

  const remember = (name: string, claims: string, contents: UnmountedDiskContents): void =>
    void unmounted.set(name, { claims, ...contents })
  const replicas = (entry: ExpectedPod, claims: string | null): readonly ReplicaOnDisk[] | null =>
    getUnmounted(entry, claims) === null ? null : (unmounted.get(entry.name)?.replicas ?? null)
  const forgetSizes = (): void => {
    currentCache = createTtlCache()
    for (const [incarnation, disks] of lastIntact) lastIntact.set(incarnation, disks.map(withoutSizes))
  }

  const read = async (
    entry: ExpectedPod,
    running: boolean,
    claims: string | null,
    signals: InspectionSignals,
  ): Promise<Known<readonly PodDisk[]>> => {
    const source = `disks of ${entry.name}, from inside it`
    const remembered = getUnmounted(entry, claims)
    if (remembered !== null) return remembered

    const incarnation = getPodIncarnation(entry.pod)
    const paths = listDataMounts(entry).map(({ path }) => path)
    if (!running || incarnation === null || entry.container === undefined || isStuckOnOldRevision(entry))
      return unknown('its pod does not run, so kdr cannot read its disk from inside', source)
    if (paths.length === 0) return unknown('no volume is mounted that could hold its data', source)
    const cached = getCached(entry) ?? execRefusal
    if (cached !== null) return cached

    // A read that began before `forgetSizes` must not put its sizes into the new cache.
    const cache = currentCache
    try {
      const result = await execInPod(client, entry.name, entry.container.name, buildDiskCommand(paths), signals.signal)
      const disks = parseDiskScriptOutput(result)
      if (disks.length < paths.length)
        return unknown(
          `the command that reads the disks ended with exit code ${result.code}: ${result.stderr.trim()}`,
          source,
        )

      // Disks without data are not cached, because a node that has just started may be about to fill them.
      if (!areDisksIntact(disks)) return known(disks, source)
      // A full disk is measured at every read, because a recovery or the operator is about to make room on it.
      const isFull = disks.some(({ usableBytes, totalBytes }) => isDiskFull(usableBytes, totalBytes))
      lastIntact.set(incarnation, isFull ? disks.map(withoutSizes) : disks)
      return isFull ? known(disks, source) : cache.set(incarnation, known(disks, source), CACHE_TTL_MS)
    } catch (error) {
      if (wasCancelled(error, signals)) return unknown('kdr did not wait for the answer', source)
      if (!hasCode(error, 'forbidden')) {
        const last = lastIntact.get(incarnation)
        const fallback = last === undefined ? unknown(describeFailure(error), source) : known(last, source)
        return cache.set(incarnation, fallback, KUBELET_BACKOFF_MS)
      }
      execRefusal = unknown(`pods/exec is not permitted: ${errorMessage(error)}`, source)
      return execRefusal
    }
  }

  return { read, getCached, remember, replicas, forgetSizes }
}

/** Returns a key for one start of a pod. It uses restart counts, because an exited container has no current id. */
const getLogCacheKey = (pod: V1Pod): string =>
  `${pod.metadata?.uid}/${(pod.status?.containerStatuses ?? []).map(({ restartCount }) => restartCount).join('.')}`

/** Creates a function that finds a node's id in its log, or returns null. A miss is cached only for a while. */
const createLogIdReader = (client: KubeClient) => {
  const cache = createTtlCache<number | null>()
  const missed = createTtlCache<true>()

  const searchLog = async (pod: V1Pod, roles: ExpectedPod['roles'], signal: AbortSignal): Promise<number | null> => {
    for (const part of [{ tail: POD_TAIL_LINES }, { head: BROKER_ID_LOG_HEAD_BYTES }]) {
      const id = findNodeIdInLog(await readPodLog(client, pod, { previous: false, part }, signal), roles)
      if (id !== null) return id
    }
    return null
  }

  return async (pod: V1Pod, roles: ExpectedPod['roles'], signals: InspectionSignals): Promise<number | null> => {
    const key = getLogCacheKey(pod)
    const cachedId = cache.get(key)
    if (cachedId !== null || missed.get(key) === true) return cachedId
    try {
      const id = await searchLog(pod, roles, signals.signal)
      if (id === null) missed.set(key, true, CACHE_TTL_MS)
      else cache.set(key, id, Number.POSITIVE_INFINITY)
      return id
    } catch (error) {
      if (!wasCancelled(error, signals)) missed.set(key, true, KUBELET_BACKOFF_MS)
      return null
    }
  }
}

/** Creates an inspector with its own caches. Use one for each opened cluster. */
export const openPodInspector = (client: KubeClient, requestTimeout = seconds(4)): PodInspector => {
  const diskReader = createDiskReader(client)
  const readId = createLogIdReader(client)
  return {
    readRoster: createRosterReader(client, Math.ceil(requestTimeout * TIMEOUT_SHARES.settings)),
    remember: diskReader.remember,
    replicas: diskReader.replicas,
    forgetSizes: diskReader.forgetSizes,
    inspect: async (entry, running, reporting, claims, signal) => {
      const { pod, container, roles } = entry
      const timeout = systemClock.deadline(Math.ceil(requestTimeout * TIMEOUT_SHARES.inspection))
      const logAbort = new AbortController()

      // The log is read in parallel with the disks, and that read is aborted as soon as the disks show the id.
      const cachedDisks = diskReader.getCached(entry)
      const needsLog = reporting && (cachedDisks === null || findNodeIdOnDisk(entry, cachedDisks) === null)
      const logSearch =
        needsLog && pod !== null
          ? readId(pod, roles, { signal: AbortSignal.any([signal, timeout, logAbort.signal]), timeout })
          : null

      const disks = await diskReader.read(entry, running, claims, {
        signal: AbortSignal.any([signal, timeout]),
        timeout,
      })
      const idOnDisk = findNodeIdOnDisk(entry, disks)
      if (idOnDisk !== null) logAbort.abort()
      const idInLog = await logSearch
      signal.throwIfAborted()

      const fallbackId =
        idInLog === null
          ? findNodeIdInEnv(container, roles, pod ?? {})
          : known(idInLog, `log of ${getPodName(pod ?? {})}`)
      return { disks, id: idOnDisk ?? (fallbackId.known ? fallbackId : explainMissingId(disks)) }
    },
  }
}
