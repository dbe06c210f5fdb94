// Finds the pair that a command is about, and opens both of its clusters. Pairs come from the configuration, or from
// labs.
import { openConnectors } from '../../adapters/connect/connectors.ts'
import { resolvePairSettings } from '../../config/pairs.ts'
import { viewLatest } from '../../config/renewed-files.ts'
import { formatDidYouMean } from '../../config/suggest.ts'
import { usageError } from '../../errors.ts'
import { advise, kdr } from '../../model/advice.ts'
import type { PairMember, PairSettings } from '../../model/pair/pair.ts'
import type { PairWorld } from '../../operations/world.ts'
import type { PairPorts, PairSide } from '../../ports/pair.ts'
import type { Invocation } from '../invocation.ts'
import { chooseNamedCluster, type LabLookup, loadCommandConfig, withClusterName } from './cluster-names.ts'
import { applyContext } from './location.ts'
import { computeRequestTimeout } from './timeouts.ts'
import { openLabLookup } from './world.ts'

/** Lists the pairs of the configuration, then those of labs. */
export const listPairs = async (invocation: Invocation): Promise<readonly PairSettings[]> => {
  const configured = Object.entries(loadCommandConfig(invocation).settings.pairs ?? {})
  const labs = await openLabLookup(invocation.env)
  const labPairs = labs.list().flatMap((name) => {
    try {
      const pair = labs.find(name)?.pair
      // Both labs of a pair name it, so take it only from the primary.
      return pair?.primary.cluster === name ? [pair] : []
    } catch {
      // A damaged lab must not stand in the way of a failover.
      return []
    }
  })
  return [...configured.map(([name, section]) => resolvePairSettings(name, section)), ...labPairs]
}

const hasCluster = ({ primary, standby }: PairSettings, cluster: string): boolean =>
  primary.cluster === cluster || standby.cluster === cluster

/** Returns the pair that the cluster belongs to, or null. */
export const findPairOfCluster = async (invocation: Invocation, cluster: string): Promise<PairSettings | null> =>
  (await listPairs(invocation)).find((pair) => hasCluster(pair, cluster)) ?? null

/** Selects a pair by its name or that of one of its clusters, or else the only pair. Throws `no-pair` (exit 2). */
export const selectPair = async (invocation: Invocation, given?: string): Promise<PairSettings> => {
  const pairs = await listPairs(invocation)
  const name = given ?? invocation.globals.cluster ?? (invocation.env['KDR_CLUSTER'] || undefined)
  const named = pairs.find((pair) => pair.name === name)
  const [only, ...others] = named ? [named] : pairs.filter((pair) => name === undefined || hasCluster(pair, name))
  if (only !== undefined && others.length === 0) return only

  const names = pairs.map((pair) => pair.name)
  if (names.length === 0)
    throw usageError(
      'there is no pair of a primary and a standby',
      advise`describe one under pairs in the configuration; ${kdr('lab', 'up', '--with', 'standby')} makes one to practise on`,
      'no-pair',
    )

  const why =
    only === undefined ? `there is no pair ${name}${formatDidYouMean(name ?? '', names)}` : 'there are several pairs'
  throw usageError(why, `name one of these: ${names.join(', ')}`, 'no-pair')
}

/** Selects the pair of a failover or failback. Throws `other-cluster` if --cluster names no cluster of that pair. */
export const selectPairToMove = async (invocation: Invocation): Promise<PairSettings> => {
  const pair = await selectPair(invocation, invocation.args[0])
  const { cluster = pair.name } = invocation.globals
  if (cluster === pair.name || hasCluster(pair, cluster)) return pair
  throw usageError(`${cluster} is no cluster of the pair ${pair.name}`, 'remove --cluster', 'other-cluster')
}

/**
 * Opens one cluster of a pair. If its platform, such as Kubernetes, cannot be opened, as when its login server is lost,
 * kdr continues without a platform, because its Kafka may still answer.
 */
const openSideWorld = async (
  invocation: Invocation,
  { cluster }: PairMember,
  access: 'read' | 'write',
  labs?: LabLookup,
) => {
  const named = chooseNamedCluster(withClusterName(invocation, cluster), labs ?? (await openLabLookup(invocation.env)))
  const { platform } = named.settings
  // The --context of a resume must not move a cluster that has a context of its own.
  const lacksContext = invocation.earlierRun && platform.kind === 'kubernetes' && platform.context === null
  const chosen = await applyContext(named, invocation, lacksContext ? invocation.options.context : undefined)
  const { composeWorld } = await import('./compose-world.ts')
  return composeWorld(chosen, access, invocation).catch((error: Error) => {
    // Without configured addresses, only the platform could have found the brokers.
    if (invocation.interruption.signal.aborted || chosen.settings.bootstrap.length === 0) throw error
    invocation.terminal.err(`note: kdr reaches only the Kafka of ${cluster}, not its platform: ${error.message}`)
    const settings = { ...chosen.settings, platform: { kind: 'none' } } as const
    return composeWorld({ ...chosen, settings }, access, invocation)
  })
}

/**
 * Opens both clusters. This needs no answer from a broker, so it also works if the primary is lost. `labs` defaults to
 * the labs of this machine.
 */
export const openPair = async (
  invocation: Invocation,
  settings: PairSettings,
  access: 'read' | 'write',
  labs?: LabLookup,
): Promise<PairWorld> => {
  const open = async (member: PairMember) => {
    const world = await openSideWorld(invocation, member, access, labs)
    const { connect, platform } = world.settings
    const { describe, clusterId, ...connectors } = openConnectors(
      viewLatest(() => ({
        dial: world.ports.platform.dial,
        ca: connect?.ca ?? null,
        auth: connect?.auth ?? null,
        timeout: computeRequestTimeout(platform.kind, world.timeout),
      })),
    )
    const connectUrls = connect?.urls ?? []
    const side: PairSide = { ...member, ports: world.ports, connectors: { describe, clusterId }, connectUrls }
    return { world, side, write: world.write && { ...world.write, connectors } }
  }

  const results = await Promise.allSettled([open(settings.primary), open(settings.standby)])
  const opened = results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []))
  const close = async (): Promise<void> => void (await Promise.all(opened.map(({ world }) => world.close())))
  const [primary, standby] = opened
  if (primary === undefined || standby === undefined) {
    await close()
    throw results.find((result) => result.status === 'rejected')?.reason
  }

  const [primaryAlias, standbyAlias] = [primary.side.alias, standby.side.alias]
  return {
    ports: { settings, primary: primary.side, standby: standby.side },
    worlds: { [primaryAlias]: primary.world, [standbyAlias]: standby.world },
    write: primary.write && standby.write && { [primaryAlias]: primary.write, [standbyAlias]: standby.write },
    close,
  }
}

/** Opens the pair of a cluster for reading, and closes it after `use`. Returns null if it belongs to no pair. */
export const withPairOfCluster = async <T>(
  invocation: Invocation,
  cluster: string,
  use: (pair: PairPorts) => Promise<T>,
): Promise<T | null> => {
  const settings = await findPairOfCluster(invocation, cluster)
  if (settings === null) return null
  const pair = await openPair(invocation, settings, 'read')
  return use(pair.ports).finally(() => pair.close())
}
