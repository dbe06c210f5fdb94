// Finds the roles and listeners of Kafka nodes whose environment variables do not have them, because a file or a start
// script sets them. Labels and port names would only allow a guess. kdr reads the settings file of the running process,
// or else the settings that Kafka logs at its start.
import type { V1Container, V1Pod } from '@kubernetes/client-node'
import { compact } from '../../../collections.ts'
import { KIB, type Millis, seconds } from '../../../units.ts'
import { getKafkaVariable, hasKafkaRole, type NodeEnvironment } from '../../nodes/environment.ts'
import { identifyNode, type ProcessEvidence } from '../../nodes/identify.ts'
import { parseSettingLines, toKafkaVariable } from '../../nodes/properties.ts'
import { UNKNOWN_TEXT } from '../../nodes/start-command.ts'
import { systemClock } from '../../system/clock.ts'
import type { KubeClient } from '../client.ts'
import { execInPod } from '../network/exec.ts'
import type { KubeManifest } from '../objects.ts'
import { findByName, getResource, listVisibleObjects } from '../resources.ts'
import { listRoster } from './missing-sets.ts'
import { findKubeletProblem } from './placement.ts'
import { getMainContainer, getPodIncarnation, getPodName, readPodLog } from './pods.ts'
import {
  type ExpectedPod,
  getPodTemplate,
  identifyPod,
  matchesObjectSelector,
  type RoleSelectors,
  toVariables,
} from './roster.ts'
import type { KubeSnapshot } from './snapshot.ts'
import { identifyManifests, identifyWorkloads } from './unlabelled.ts'

/** The only settings that kdr reads out of the pod, because the rest of the file may have passwords. */
const KEYS = [
  'process.roles',
  'listeners',
  'listener.security.protocol.map',
  'controller.listener.names',
  'controller.quorum.voters',
  'zookeeper.connect',
]
const KEY_SOURCE = `(${KEYS.join('|')}) *=`

/**
 * Prints those settings of the running Kafka process. On its command line, the file follows `kafka.Kafka`, and each
 * `--override` follows the file.
 */
const SETTINGS_SCRIPT = `
for p in /proc/[0-9]*; do
  tr '\\0' '\\n' < "$p/cmdline" | sed -n '/kafka[.]Kafka$/,$p' | grep -vxE 'start|--config' | { read -r _ && read -r file && cd "$p/cwd" && cat "$file" && echo && cat; } && break
done 2>/dev/null | grep -E '^ *${KEY_SOURCE}'`

/** How long kdr waits before it tries again to read the settings of a pod. */
const RETRY_MS = seconds(30)
const SETTINGS_LOG_HEAD_BYTES = 64 * KIB

const SHARED_SETTINGS = KEYS.map(toKafkaVariable)

/** Picks the settings that are the same for every pod of a workload, without those whose value kdr does not know. */
const pickSharedSettings = (settings: NodeEnvironment): NodeEnvironment =>
  new Map([...settings].filter(([name, value]) => SHARED_SETTINGS.includes(name) && value !== UNKNOWN_TEXT))

/** Returns whether these settings show a node's roles: by process.roles, or by zookeeper.connect for a broker. */
const showsRoles = (env: NodeEnvironment): boolean =>
  ['PROCESS_ROLES', 'ZOOKEEPER_CONNECT'].some((key) => getKafkaVariable(env, key))

/**
 * Parses a node's settings from the lines of a properties file or a log. Returns null if they do not show its roles.
 */
export const parseOwnSettings = (lines: readonly string[], source = 'its process'): ProcessEvidence | null => {
  const settings = pickSharedSettings(parseSettingLines(lines))
  return showsRoles(settings) ? { program: 'kafka', settings, isComplete: false, by: source } : null
}

/**
 * Returns the ports that Kafka's listeners use. Those that the container declares come first, with their names. If the
 * settings name no listener, it returns the container's ports.
 */
const listOwnPorts = ({ ports = [] }: V1Container, settings: NodeEnvironment) => {
  const controllerListeners = settings.get('KAFKA_CONTROLLER_LISTENER_NAMES')?.split(',') ?? []
  const listenerPorts = Array.from(
    (settings.get('KAFKA_LISTENERS') ?? '').matchAll(/([\w-]+):\/\/[^,]*:(\d+)/g),
    ([, name = '', port]) => ({
      containerPort: Number(port),
      ...(controllerListeners.includes(name) && { name: 'controller' }),
    }),
  )
  const declared = ports.flatMap((port) =>
    listenerPorts.filter((each) => each.containerPort === port.containerPort).map((each) => ({ ...port, ...each })),
  )
  const undeclared = listenerPorts.filter((each) => ports.every((port) => port.containerPort !== each.containerPort))
  return listenerPorts.length === 0 ? ports : [...declared, ...undeclared]
}

/**
 * Returns the settings of a node's siblings in its StatefulSet, for a node whose own could not be read. Returns
 * undefined if the siblings' roles differ, or if they are controllers whose voters do not include this node.
 */
const findPeerSettings = (
  { name, statefulSet }: ExpectedPod,
  roster: readonly ExpectedPod[],
  settingsByPod: ReadonlyMap<string, ProcessEvidence>,
) => {
  const peers = compact(
    roster.map((peer) => statefulSet !== null && peer.statefulSet === statefulSet && settingsByPod.get(peer.name)),
  )
  const [roles, voters] = ['process.roles', 'controller.quorum.voters'].map((key) =>
    peers[0]?.settings.get(toKafkaVariable(key)),
  )
  const lacksVote = roles?.includes('controller') && voters?.split(/[@.:]/).includes(name) === false
  if (lacksVote || peers.some((peer) => peer.settings.get('KAFKA_PROCESS_ROLES') !== roles)) return undefined
  return peers[0] && { ...peers[0], by: 'the other pods of its StatefulSet' }
}

/**
 * Returns the roster, the list of expected pods, with the roles and ports from the settings that kdr has read in each
 * pod. The settings are added to the entry's `container` as variables, where the rest of kdr looks for them.
 */
export const applyOwnSettings = (
  roster: readonly ExpectedPod[],
  settingsByPod: ReadonlyMap<string, ProcessEvidence>,
  selectors: RoleSelectors,
): readonly ExpectedPod[] =>
  roster.map((entry) => {
    const process = settingsByPod.get(entry.name) ?? findPeerSettings(entry, roster, settingsByPod)
    const declared = entry.container
    const variables = toVariables(declared)
    const identity = process
      ? identifyNode({ process, variables, labelledRoles: entry.roles })
      : identifyPod((entry.pod ?? getPodTemplate(entry))?.metadata?.labels ?? {}, declared, selectors)
    if (identity === null || declared === undefined) return entry

    const { roles: rolesSource = '', listeners = 'its ports' } = identity.sources
    const settings = process?.settings ?? pickSharedSettings(identity.env)
    // The container's own variables already say everything, so it stays as it is.
    if (!process && [...settings].every(([name, value]) => variables.get(name) === value))
      return {
        ...entry,
        identification: { sources: { roles: entry.strimzi ? 'its operator' : rolesSource, listeners: 'its ports' } },
      }

    const container = {
      ...declared,
      env: [...Array.from(settings, ([name, value]) => ({ name, value })), ...(declared.env ?? [])],
      ports: listOwnPorts(declared, settings),
    }
    return {
      ...entry,
      container,
      declared,
      roles: identity.roles.toSorted(),
      identification: { sources: { roles: rolesSource, listeners } },
    }
  })

/**
 * Returns whether only its labels give a Kafka node its roles. Strimzi's labels do not count, because they are exact.
 */
const hasGuessedRoles = ({ roles, container, pod }: ExpectedPod): boolean =>
  hasKafkaRole(roles) && pod?.metadata?.labels?.['strimzi.io/kind'] === undefined && !showsRoles(toVariables(container))

/** Reads a pod's settings from its running process, or else from its log. Returns null if neither has them. */
const readOwnSettings = async (
  client: KubeClient,
  pod: V1Pod,
  signal: AbortSignal,
): Promise<ProcessEvidence | null> => {
  const result =
    getPodIncarnation(pod) === null
      ? null
      : await execInPod(
          client,
          getPodName(pod),
          getMainContainer(pod)?.name ?? '',
          ['sh', '-c', SETTINGS_SCRIPT],
          signal,
        ).catch(() => null)

  return (
    parseOwnSettings(result?.stdout.split('\n') ?? []) ??
    parseOwnSettings(
      await readPodLog(client, pod, { previous: false, part: { head: SETTINGS_LOG_HEAD_BYTES } }, signal).catch(
        () => [],
      ),
      'the log of its start',
    )
  )
}

/**
 * Returns a function that lists the expected pods with the roles and listeners from their own settings. It tries each
 * pod until it has read these once. A failed read is not an error.
 */
export const createRosterReader = (client: KubeClient, timeoutMs: Millis) => {
  const settingsByPod = new Map<string, ProcessEvidence>()
  const retryAt = new Map<string, number>()
  let hasReadManifests = false
  const withTimeout = (signal: AbortSignal) => AbortSignal.any([signal, systemClock.deadline(timeoutMs)])

  const readSettingsOnce = async (pod: V1Pod, signal: AbortSignal): Promise<ProcessEvidence | null> => {
    const name = getPodName(pod)
    if (settingsByPod.has(name) || performance.now() < (retryAt.get(name) ?? 0)) return settingsByPod.get(name) ?? null
    retryAt.set(name, performance.now() + RETRY_MS)
    const process = await readOwnSettings(client, pod, withTimeout(signal))
    if (process !== null) settingsByPod.set(name, process)
    return process
  }

  const readRoster = async (snapshot: KubeSnapshot, selectors: RoleSelectors, signal: AbortSignal) => {
    const roster = listRoster(snapshot, selectors, client.namespace)
    const toRead = roster.filter((entry) => hasGuessedRoles(entry) && findKubeletProblem(entry, snapshot) === null)
    await Promise.all(toRead.map(({ pod }) => pod && readSettingsOnce(pod, signal)))
    return applyOwnSettings(roster, settingsByPod, selectors)
  }

  return async (snapshot: KubeSnapshot, selectors: RoleSelectors, signal: AbortSignal) => {
    const roster = await readRoster(snapshot, selectors, signal)
    if (snapshot.strimzi !== undefined) return roster

    // The labels may have missed brokers or the quorum. If kdr finds any among the other workloads, it reads again.
    const workloads = [...listVisibleObjects(snapshot.statefulSets), ...listVisibleObjects(snapshot.deployments)]
    const brokers = roster
      .filter(({ roles }) => roles.includes('broker'))
      .map(({ container }) => toVariables(container))
    const hasFoundMore = await identifyWorkloads(selectors, workloads, brokers, {
      configMap: (name) => getResource(client, 'configmaps', name, withTimeout(signal)).catch(() => null),
      process: async ({ spec }) => {
        const pods = snapshot.pods.filter(({ metadata }) =>
          matchesObjectSelector(spec?.selector, metadata?.labels ?? {}),
        )
        return (await Promise.all(pods.map((pod) => readSettingsOnce(pod, signal)))).find(Boolean) ?? null
      },
    })
    // The same holds for the StatefulSets that only the deployment still has.
    const identifiedBefore = selectors.identified.length
    const isMissing = ({ kind, metadata }: KubeManifest) =>
      kind === 'StatefulSet' && findByName(snapshot.statefulSets, metadata.name) === undefined
    if (!hasReadManifests && snapshot.statefulSets.known && selectors.readManifests().some(isMissing)) {
      await identifyManifests(selectors, selectors.readManifests(), client.namespace)
      hasReadManifests = true
    }
    const isRosterOld = hasFoundMore || selectors.identified.length > identifiedBefore
    return isRosterOld ? readRoster(snapshot, selectors, signal) : roster
  }
}
