// Opens the gate for requests that can block a broker's thread, with its ledger in the state folder and its view of
// ZooKeeper.
import { join } from 'node:path'
import { openFolderLedger } from '../../adapters/kafka/blocking/debts.ts'
import { DiskLayouts } from '../../adapters/kafka/blocking/disk-layouts.ts'
import { type BrokerSessions, RequestGate } from '../../adapters/kafka/blocking/gate.ts'
import { shareLedger } from '../../adapters/kafka/blocking/shared-ledger.ts'
import { systemClock } from '../../adapters/system/clock.ts'
import { openStateFiles } from '../../adapters/system/run-store.ts'
import { resolveStateDir } from '../../config/load.ts'
import { parseZooKeeperConnect } from '../../model/formats/zookeeper-data.ts'
import { isKnownAs, isKnownFalse, valueOrSafeChoice } from '../../model/known.ts'
import type { PlatformReader } from '../../ports/platform.ts'
import type { ZooKeeperReader } from '../../ports/services.ts'
import { readKnown } from '../../survey/requests.ts'
import { buildZooKeeperView, readZooKeeper, resolveZooKeeperAddresses } from '../../survey/zookeeper.ts'
import { readSessionIds, ZOOKEEPER_SOURCE } from '../../survey/zookeeper-tree.ts'
import type { Millis } from '../../units.ts'
import type { Invocation } from '../invocation.ts'

interface Ensemble {
  readonly reader: ZooKeeperReader
  readonly configured: readonly string[]
}

interface GateAccess {
  /** Returns null if kdr knows no ZooKeeper server. */
  readonly getEnsemble: () => Ensemble | null
  readonly platform: Pick<PlatformReader, 'members'>
  /** Connects to an address that a server has advertised. */
  readonly dial: PlatformReader['dial']
  readonly requestTimeout: Millis
  readonly closed: AbortSignal
}

const readSessionsOnce = async ({ requestTimeout, closed }: GateAccess, reader: ZooKeeperReader, clusterId: string) => {
  const read = (signal: AbortSignal) => readSessionIds(reader, clusterId, signal)
  const scope = { clock: systemClock, surveySignal: closed }
  return readKnown(scope, requestTimeout, ZOOKEEPER_SOURCE, read)
}

/** Reads two znodes. Only if that fails does it judge the quorum and search for the chroot, as a survey does. */
const readEnsembleSessions = async (
  access: GateAccess,
  { reader, configured }: Ensemble,
  clusterId: string,
): Promise<BrokerSessions> => {
  const { platform, requestTimeout, closed } = access
  const deadline = systemClock.monotonic() + requestTimeout
  const sessions = valueOrSafeChoice(await readSessionsOnce(access, reader, clusterId), null)
  const timeLeft = () => deadline - systemClock.monotonic()
  if (sessions !== null || timeLeft() <= 0) return sessions

  const scope = { clock: systemClock, surveySignal: closed }
  const members = await readKnown(scope, timeLeft(), 'platform', (signal) => platform.members(signal))
  const servers = resolveZooKeeperAddresses(configured, members)
  const hints = { members, clusterId: Promise.resolve(clusterId) }
  const view = buildZooKeeperView(await readZooKeeper(scope, reader, servers, timeLeft(), hints), servers, members)
  if (isKnownFalse(view.quorum)) return 'quorum-lost'
  return isKnownAs(view.clusterId, clusterId) ? valueOrSafeChoice(view.brokerIds, null) : null
}

/** Asks the servers that a broker names. kdr sends them no login, and believes them only if they have its cluster. */
const readAdvertisedSessions = async (access: GateAccess, connect: string, clusterId: string) => {
  const { openZooKeeper } = await import('../../adapters/zookeeper/open-zookeeper.ts')
  const reader = openZooKeeper({ ...parseZooKeeperConnect(connect), dial: access.dial, timeout: access.requestTimeout })
  return valueOrSafeChoice(await readSessionsOnce(access, reader, clusterId).finally(() => reader.close()), null)
}

/** The printed pods share their debts in the ConfigMap that `KDR_OWED_ANSWERS` names, as `NAMESPACE/NAME`. */
const openDebtLedger = (env: Invocation['env']) => {
  const local = openFolderLedger(join(resolveStateDir(env), 'owed-answers'))
  const [namespace, name] = env['KDR_OWED_ANSWERS']?.split('/') ?? []
  if (!namespace || !name) return local
  return shareLedger(local, `the entries of the ConfigMap ${name} in the namespace ${namespace}`, async (changes) => {
    const { exchangeStateEntries } = await import('../../adapters/kubernetes/state-map.ts')
    return exchangeStateEntries({ kubeconfig: null, context: null, env, namespace, name }, changes)
  })
}

export const openRequestGate = ({ env, interruption, gateRole }: Invocation, access: GateAccess) => {
  const readSessions = async (clusterId: string, findConnect: () => Promise<string | null>) => {
    const ensemble = access.getEnsemble()
    if (ensemble !== null) return readEnsembleSessions(access, ensemble, clusterId)
    const connect = await findConnect()
    return connect ? readAdvertisedSessions(access, connect, clusterId) : null
  }
  return new RequestGate({
    ledger: openDebtLedger(env),
    layouts: new DiskLayouts(openStateFiles(join(resolveStateDir(env), 'disk-layouts'))),
    role: gateRole ?? 'inspection',
    startedAt: performance.timeOrigin,
    interruption: interruption.signal,
    readSessions: (clusterId, findConnect) => readSessions(clusterId, findConnect).catch(() => null),
  })
}
