// Keeps the bootstrap addresses of a cluster up to date, if kdr got them from the platform (such as Docker or
// Kubernetes) and not from the operator.
//
// Addresses that kdr chose while the brokers were down are only a guess, and a new container may have other addresses.
// So whenever none of them answers, kdr chooses again. The object that holds the current addresses is called a route.
import type { BootstrapRoute } from '../../adapters/kafka/connection/link.ts'
import type { ListenerChoice } from '../../adapters/nodes/listeners.ts'
import { isVolumeProvenEmpty } from '../../adapters/system/platforms.ts'
import { type ClusterNode, isNodeDown } from '../../model/node.ts'
import type { Clock } from '../../ports/clock.ts'
import { seconds } from '../../units.ts'

interface RouteSources {
  readonly clock: Pick<Clock, 'monotonic'>
  readonly listeners: ListenerChoice
  /** Asks the platform for its current nodes, and for the best address of each broker. */
  lookUp(): Promise<{ readonly endpoints: readonly string[]; readonly nodes?: readonly ClusterNode[] | undefined }>
  /** Whether a broker answers at one of these addresses, and has the same cluster id as the disks of `nodes`. */
  serves(addresses: readonly string[], nodes: readonly ClusterNode[]): Promise<boolean>
}

/** The least time between two choices. Many requests fail at the same moment, and should cause only one new choice. */
const MIN_CHOICE_INTERVAL_MS = seconds(1)

/**
 * Whether any broker may be running with data on its disks. If none is, kdr must not try other addresses: only a
 * different cluster could answer there, and without a cluster id on a disk kdr could not notice that.
 */
export const mayAnyBrokerServe = (nodes: readonly ClusterNode[] = []): boolean =>
  nodes.some(
    (node) =>
      node.roles.includes('broker') &&
      !isNodeDown(node) &&
      (node.volumes.length === 0 || !node.volumes.every(isVolumeProvenEmpty)),
  )

/** Returns a route that begins with the addresses `first`, and switches to others when only those answer. */
export const createBootstrapRoute = (
  first: readonly string[],
  { clock, listeners, lookUp, serves }: RouteSources,
): BootstrapRoute => {
  let current = first
  let choosing: Promise<void> | null = null
  let chosenAt = Number.NEGATIVE_INFINITY

  const switchIfServed = async (addresses: readonly string[], nodes: readonly ClusterNode[]): Promise<boolean> => {
    if (addresses.every((each) => current.includes(each)) || !(await serves(addresses, nodes))) return false
    // Check the current addresses again. A broker may have just started, and then the current listener works too.
    if (await serves(current, nodes)) return false
    current = addresses
    return true
  }

  const choose = async (): Promise<void> => {
    const [addressesBefore, { endpoints, nodes = [] }] = [current, await lookUp()]
    if (addressesBefore.length === 0 && endpoints.length > 0) current = endpoints
    if (!mayAnyBrokerServe(nodes)) return
    // Try the brokers' other listeners first, and then the addresses that the platform names now.
    await listeners.probe((addresses) => switchIfServed(addresses, nodes))
    if (current === addressesBefore) await switchIfServed(endpoints, nodes)
  }

  const finish = (): void => {
    choosing = null
    chosenAt = clock.monotonic()
  }

  return {
    listAddresses: () => current,
    chooseAgain: async () => {
      if (clock.monotonic() - chosenAt >= MIN_CHOICE_INTERVAL_MS) choosing ??= choose().then(finish, finish)
      await choosing
    },
  }
}
