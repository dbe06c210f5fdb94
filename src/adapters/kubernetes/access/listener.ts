// Keeps track of the Kafka listener that kdr connects to, and its login, where Strimzi or Bitnami's chart runs Kafka.
// The listener is read when it is first needed, and again after a failure. This matters during a rebuild, in which the
// Kafka resource and its Secrets appear only after kdr has started.

import { unique } from '../../../collections.ts'
import { KdrError, usageError } from '../../../errors.ts'
import type { ClusterNode } from '../../../model/node.ts'
import { raceAbort, suppressUnhandledRejection } from '../../../ports/async.ts'
import type { ListenerSource } from '../../../ports/platform.ts'
import { seconds } from '../../../units.ts'
import { findPortProtocol } from '../../nodes/environment.ts'
import { createListenerChoice, type ListenerChoice } from '../../nodes/listeners.ts'
import { systemClock } from '../../system/clock.ts'
import type { KubeClient } from '../client.ts'
import type { ExpectedPod } from '../read/roster.ts'
import {
  getStrimziClusterOf,
  listStrimziAddresses,
  readStrimziListener,
  severalKafkasError,
} from '../strimzi/connection.ts'
import { readBitnamiListener } from './bitnami.ts'
import { type KubeListener, type ListenerRequest, NO_LISTENER } from './request.ts'

const LISTENER_READ_TIMEOUT_MS = seconds(15)
/** The listener is read again at most this often, because in an outage many requests to Kafka fail every second. */
const MIN_READ_INTERVAL_MS = seconds(2)

const listStrimziClusters = (roster: readonly ExpectedPod[]): readonly string[] =>
  unique(roster.flatMap((entry) => (entry.roles.includes('broker') ? (getStrimziClusterOf(entry) ?? []) : [])))

const readListener = async (
  client: KubeClient,
  request: ListenerRequest,
  roster: readonly ExpectedPod[],
  signal: AbortSignal,
): Promise<KubeListener | null> => {
  const brokers = roster.filter(({ roles }) => roles.includes('broker'))
  const clusters = listStrimziClusters(roster)
  if (clusters.length > 0 || brokers.length === 0) return readStrimziListener(client, request, clusters, signal)
  const bitnamiListener = await readBitnamiListener(client, request, brokers, signal)
  if (bitnamiListener !== null || request.kafkaUser === undefined) return bitnamiListener
  const why = `kdr knows no Secret of user ${request.kafkaUser}: neither Strimzi nor Bitnami's chart runs these brokers`
  return { ...NO_LISTENER, problem: usageError(why, 'use --command-config, or set kafka.tls and kafka.sasl') }
}

export interface KubeListenerSource extends ListenerSource {
  current(): KubeListener | null
  /**
   * Takes the roster, which is the list of pods that the cluster should have. If the listener is not known yet, it
   * starts to read it in the background. Throws `cluster-ambiguous`.
   */
  setRoster(roster: readonly ExpectedPod[]): void
  /** Returns the nodes, each with the addresses of the chosen listener first. */
  arrange(
    listed: { readonly members: readonly ClusterNode[]; readonly roster: readonly ExpectedPod[] },
    signal: AbortSignal,
  ): Promise<readonly ClusterNode[]>
  close(): void
}

/** Serialises a listener to compare it with another. The problem's message is added, because JSON leaves it out. */
const serializeListener = (listener: KubeListener | null): string =>
  JSON.stringify([listener, listener?.problem?.message])

/**
 * Sorts a broker's addresses, the best one first. This is for clusters whose listener no operator or chart declares, so
 * that any port of the container may be the right one.
 */
const choosePort = (node: ClusterNode, roster: readonly ExpectedPod[], choice: ListenerChoice): ClusterNode => {
  const variables = roster.find(({ name }) => name === node.name)?.container?.env ?? []
  const env = new Map(variables.map(({ name, value = '' }) => [name, value]))
  const listeners = node.addresses.map((address) => {
    const port = address.slice(address.lastIndexOf(':') + 1)
    return { name: port, address, protocol: findPortProtocol(env, Number(port)) }
  })
  return { ...node, addresses: choice.sort(node.name, listeners) }
}

/**
 * Creates the source of the listener. `request` has the user's own connection settings. `listNodes` lists the cluster's
 * nodes, and must pass them to `setRoster` and `arrange`.
 */
export const openListenerSource = (
  client: KubeClient,
  request: ListenerRequest,
  listNodes: (signal: AbortSignal) => Promise<unknown>,
  choice = createListenerChoice(),
): KubeListenerSource => {
  const closed = new AbortController()
  let listener: KubeListener | null = null
  let roster: readonly ExpectedPod[] | null = null
  let nodeAddresses: readonly string[] = []
  let hasListed = false
  let readError: unknown = null
  // The latest read of the listener. No new one begins before `until`, which is infinite while that read is under way.
  let reading = { done: Promise.resolve(), until: 0 }

  const updateListener = async (currentRoster: readonly ExpectedPod[]): Promise<void> => {
    const signal = AbortSignal.any([closed.signal, systemClock.deadline(LISTENER_READ_TIMEOUT_MS)])
    readError = null
    const next = await readListener(client, request, currentRoster, signal).catch((error: unknown) => {
      readError = error
      // A login that kdr has read stays in use while the API server does not answer.
      if (listener !== null && listener.problem === null) return listener
      return error instanceof KdrError ? { ...(listener ?? NO_LISTENER), problem: error } : listener
    })
    if (serializeListener(next) === serializeListener(listener)) return
    request.onSecrets?.([next?.tls?.key ?? [], next?.sasl?.password ?? []].flat())
    listener = next
  }

  const refresh = (signal: AbortSignal): Promise<void> => {
    if (roster !== null && performance.now() >= reading.until) {
      const done = updateListener(roster).finally(() => {
        reading = { done, until: performance.now() + MIN_READ_INTERVAL_MS }
      })
      reading = { done, until: Number.POSITIVE_INFINITY }
    }
    return raceAbort(reading.done, signal)
  }

  const isIncomplete = (): boolean => listener?.port == null || listener.problem !== null

  // The nodes are listed again until that has worked once. The first attempt may fail, and `kdr protect` runs for
  // months.
  let isListing = false

  const listNodesAgain = (): void => {
    isListing = true
    void listNodes(AbortSignal.any([closed.signal, systemClock.deadline(LISTENER_READ_TIMEOUT_MS)]))
      .catch(() => null)
      .finally(() => {
        isListing = false
      })
  }

  return {
    current: () => listener,
    getReadError: () => readError,
    refresh: (signal) => {
      if (!hasListed && !isListing) listNodesAgain()
      return refresh(signal)
    },
    listAddresses: () => {
      if (request.bootstrap.length > 0) return []
      if (listener === null) return nodeAddresses
      // The bootstrap Service is added if no broker is known, or if the pods' own names may not reach this listener.
      return nodeAddresses.length === 0 || listener.isExternal
        ? [...nodeAddresses, ...listener.services]
        : nodeAddresses
    },
    setRoster: (newRoster) => {
      const clusters = listStrimziClusters(newRoster)
      if (clusters.length > 1) throw severalKafkasError(clusters)
      roster = newRoster
      if (isIncomplete()) void suppressUnhandledRejection(refresh(closed.signal))
    },
    arrange: async (listed, signal) => {
      if (isIncomplete()) await raceAbort(reading.done, signal)
      const strimziNodeNames = new Set(
        listed.roster.filter((entry) => getStrimziClusterOf(entry) !== null).map(({ name }) => name),
      )
      const members = listed.members.map((node) => {
        if (strimziNodeNames.has(node.name))
          return { ...node, addresses: listStrimziAddresses(node, listener?.port ?? null) }
        return listener === null && node.roles.includes('broker') ? choosePort(node, listed.roster, choice) : node
      })
      nodeAddresses = members.flatMap(({ roles, addresses }) => (roles.includes('broker') ? addresses.slice(0, 1) : []))
      hasListed = true
      return members
    },
    close: () => closed.abort(),
  }
}
