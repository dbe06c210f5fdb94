// Opens one cluster: its platform, Kafka, ZooKeeper and the services beside them. What every cluster needs is loaded with this file;
// a platform only where the cluster runs on it.
import { join } from 'node:path'
import { openConnect } from '../../adapters/connect/open-connect.ts'
import { openServices } from '../../adapters/http/open-services.ts'
import { openKafka } from '../../adapters/kafka/open.ts'
import { openLogin } from '../../adapters/kafka/tokens/open-login.ts'
import { openSchemaRegistry } from '../../adapters/schema-registry/open-registry.ts'
import { actor, processStartOf } from '../../adapters/system/actor.ts'
import { systemClock } from '../../adapters/system/clock.ts'
import { fileReader } from '../../adapters/system/files.ts'
import { fileLock } from '../../adapters/system/lock.ts'
import { type ClusterSettings, stateRoot } from '../../config/load.ts'
import type { Observe } from '../../engine/interaction.ts'
import type { PlatformReader, PlatformWriter } from '../../ports/platform.ts'
import type { Lock } from '../../ports/run-store.ts'
import type { ReadPorts } from '../../ports/world.ts'
import { observer } from '../../survey/observe.ts'
import { seconds } from '../../units.ts'
import type { Invocation } from '../invocation.ts'
import { addressesOf, listedOnce } from './addresses.ts'
import type { ChosenCluster } from './choose-cluster.ts'
import { PATIENCE, requestTimeout, surveyDeadline } from './limits.ts'
import { withFiles } from './long-input.ts'
import type { World } from './open-world.ts'
import { backupReader, kafkaProbe, kafkaReader, kafkaWriter, platformWriter, readerOf, registryReader, registryWriter, restoreWriter } from './port-halves.ts'
import { withLogin } from './tool-login.ts'

/** A Lease on Kubernetes, which covers all hosts; else a lock file, which covers this host only. */
const lockOf = async (settings: ClusterSettings, env: Invocation['env']): Promise<Lock> => {
  if (settings.platform.kind !== 'kubernetes') return fileLock(stateRoot(env))
  const { kubernetesLock } = await import('../../adapters/kubernetes/lock/lease.ts')
  return kubernetesLock({ ...settings.platform, cluster: settings.name, env }, { ...actor(), processStartOf })
}

const openPlatform = async ({ name: cluster, platform, bootstrap }: ClusterSettings, env: Invocation['env']): Promise<PlatformReader & PlatformWriter> => {
  if (platform.kind === 'docker') return (await import('../../adapters/docker/open-docker.ts')).openDocker({ ...platform, cluster, env })
  if (platform.kind === 'kubernetes') {
    const [{ openKubernetes }, { logIn }] = await Promise.all([
      import('../../adapters/kubernetes/open-kubernetes.ts'),
      import('../../adapters/kubernetes/login/kubeconfig.ts'),
    ])
    await logIn({ ...platform, env })
    return openKubernetes({ ...platform, cluster, env })
  }
  if (platform.kind === 'hosts') return (await import('../../adapters/hosts/open-hosts.ts')).openHosts({ ...platform, cluster })
  if (platform.kind === 'none') return (await import('./no-platform.ts')).openNoPlatform(cluster, bootstrap)
  return (await import('../../adapters/process/open-process.ts')).openProcess(platform.state)
}

/**
 * Time to list the platform's nodes, for their addresses: at most this share of the survey's limit, so that a silent platform
 * leaves time to survey the rest. A platform that answers usually needs less than 0.5 s.
 */
const DISCOVERY = { most: 0.6, usual: seconds(0.5) } as const

/** Opens no connection to Kafka yet; the first survey does. */
export const composeWorld = async (
  chosen: ChosenCluster,
  half: 'read' | 'write',
  { env, interruption, terminal, globals: { timeout: chosenLimit } }: Pick<Invocation, 'env' | 'globals' | 'interruption' | 'terminal'>,
  limit = () => surveyDeadline(chosen.settings.platform.kind),
): Promise<World> => {
  const [opened, lock] = await Promise.all([openPlatform(chosen.settings, env), lockOf(chosen.settings, env)])
  const { settings } = chosen
  const reader = readerOf(opened, chosen.name, terminal.redact)
  const { first, platform } = listedOnce({ ...reader, commands: withFiles(withLogin(reader.commands, settings), join(stateRoot(env), 'commands')) })
  const clock = systemClock()
  const [began, within] = [clock.monotonic(), chosenLimit ?? limit()]
  const { endpoints, zookeeper } = await addressesOf(chosen, first, clock, within * DISCOVERY.most, interruption.signal)
  const tls = settings.tls === null ? null : { ...settings.tls, rejectUnauthorized: true as const }
  const dial = platform.dial
  const timeout = requestTimeout(settings.platform.kind, chosenLimit)
  const settingsOfKafka = { bootstrap: endpoints, clientId: 'kdr', tls, sasl: openLogin(settings.sasl, { env, endpoints, learn: terminal.learn }), dial }
  const kafka = openKafka({ ...settingsOfKafka, requestTimeout: timeout })
  const patient = openKafka({ ...settingsOfKafka, requestTimeout: PATIENCE * timeout })
  const coordination =
    zookeeper.length === 0
      ? null
      : (await import('../../adapters/zookeeper/open-zookeeper.ts')).openZooKeeper({ servers: zookeeper, dial, timeout, ...settings.zookeeperAccess })
  const connect = openConnect({ dial, ca: settings.connect?.ca ?? null, auth: settings.connect?.auth ?? null, timeout })
  const { ca, auth } = settings.schemaRegistry
  const registry = openSchemaRegistry({ dial, ca, auth, timeout })
  const ports: ReadPorts = {
    clock,
    platform: settings.platform.kind === 'none' ? (await import('./no-platform.ts')).seenByKafka(platform, kafka) : platform,
    kafka: kafkaReader(kafka),
    backup: backupReader(patient),
    coordination,
    connect: settings.connect?.urls.length === 0 ? null : connect,
    registry: registryReader(registry),
    files: fileReader(),
  }
  const close = async (): Promise<void> => {
    await Promise.allSettled([kafka.close(), patient.close(), coordination?.close(), platform.close()])
  }
  const looking = {
    endpoints,
    zookeeper,
    ...(settings.connect === null ? {} : { connect: settings.connect.urls }),
    registry: settings.schemaRegistry,
    fixed: chosenLimit !== undefined,
  }
  // The first survey gets less time: the search for addresses is part of the same wait.
  const firstDeadline = within - Math.max(0, clock.monotonic() - began - DISCOVERY.usual)
  const observe: Observe = observer(ports, { ...looking, deadline: within, firstDeadline })
  const write =
    half === 'read'
      ? null
      : {
          platform: platformWriter(opened),
          kafka: kafkaWriter(kafka),
          probe: kafkaProbe(kafka),
          restore: restoreWriter(patient),
          registry: registryWriter(registry),
          services: openServices({ dial, ca: null, auth: null, timeout }),
        }
  return { ...chosen, ports, observe, write, endpoints, within, ...(chosenLimit === undefined ? {} : { timeout: chosenLimit }), lock, close }
}
