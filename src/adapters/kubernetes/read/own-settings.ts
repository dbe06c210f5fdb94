// Asks Kafka nodes for their roles and listeners where their environment does not have them: a file or a start script
// sets them, and labels and port names are only a guess. Reads the file of the running process, else the settings that
// Kafka logs at its start.
import type { V1Container, V1Pod } from '@kubernetes/client-node'
import { compact } from '../../../collections.ts'
import { unfoldLogLine } from '../../../model/log-lines.ts'
import { KIB, type Millis, seconds } from '../../../units.ts'
import type { KubeClient } from '../client.ts'
import { execInPod } from '../network/exec.ts'
import { findKubeletProblem } from './placement.ts'
import { getPodIncarnation, readPodLog } from './pods.ts'
import { type ExpectedPod, getContainerEnv, getProcessRoles } from './roster.ts'
import type { KubeSnapshot } from './snapshot.ts'

/** Only these leave the pod: the file has passwords, too. */
const KEYS = [
  'process.roles',
  'listeners',
  'listener.security.protocol.map',
  'controller.listener.names',
  'controller.quorum.voters',
  'zookeeper.connect',
]
const KEY_SOURCE = `(${KEYS.join('|')}) *=`
const SETTING_PATTERN = new RegExp(String.raw`^\s*${KEY_SOURCE} *\[?(.*?)\]?\s*$`)

/** The file follows the main class, and each `--override` follows the file. */
const SETTINGS_SCRIPT = `
for p in /proc/[0-9]*; do
  tr '\\0' '\\n' < "$p/cmdline" | sed -n '/^kafka[.]Kafka$/,$p' | { read -r _ && read -r file && cd "$p/cwd" && cat "$file" && echo && cat; } && break
done 2>/dev/null | grep -E '^ *${KEY_SOURCE}'`

const RETRY_MS = seconds(30)
const LOG_HEAD_BYTES = 64 * KIB

type OwnSettings = ReadonlyMap<string, string>

/** From properties or from a log; null: they do not say what the node is. */
export const parseOwnSettings = (lines: readonly string[]): OwnSettings | null => {
  const found = compact(lines.flatMap(unfoldLogLine).map((line) => SETTING_PATTERN.exec(line)))
  const pairs = found.map(([, key = '', value = '']) => [key, value.replaceAll(/\\(?=[:=])|\s/g, '')] as const)
  // A value may go on in the next line, or come from a config provider.
  const settings = new Map(pairs.filter(([, value]) => !/^$|^null$|\\$|\$\{/.test(value)))
  return settings.has('process.roles') || settings.has('zookeeper.connect') ? settings : null
}

/** The ports that Kafka listens on, in the declared order and with the declared names. */
const listOwnPorts = ({ ports = [] }: V1Container, settings: OwnSettings) => {
  const controllers = settings.get('controller.listener.names')?.split(',') ?? []
  const own = Array.from(
    (settings.get('listeners') ?? '').matchAll(/([\w-]+):\/\/[^,]*:(\d+)/g),
    ([, name = '', port]) => ({
      containerPort: Number(port),
      ...(controllers.includes(name) && { name: 'controller' }),
    }),
  )
  const declared = ports.flatMap((port) =>
    own.filter((each) => each.containerPort === port.containerPort).map((each) => ({ ...port, ...each })),
  )
  const others = own.filter((each) => ports.every((port) => port.containerPort !== each.containerPort))
  return own.length === 0 ? ports : [...declared, ...others]
}

/** A node that cannot answer is like the others of its StatefulSet, unless they differ or their voters leave it out. */
const findPeerSettings = (
  { name, statefulSet }: ExpectedPod,
  roster: readonly ExpectedPod[],
  answers: ReadonlyMap<string, OwnSettings>,
) => {
  const peers = compact(
    roster.map((peer) => statefulSet !== null && peer.statefulSet === statefulSet && answers.get(peer.name)),
  )
  const [roles, voters] = ['process.roles', 'controller.quorum.voters'].map((key) => peers[0]?.get(key))
  const lacksVote = roles?.includes('controller') && voters?.split(/[@.:]/).includes(name) === false
  return lacksVote || peers.some((peer) => peer.get('process.roles') !== roles) ? undefined : peers[0]
}

export const applyOwnSettings = (
  roster: readonly ExpectedPod[],
  answers: ReadonlyMap<string, OwnSettings>,
): readonly ExpectedPod[] =>
  roster.map((entry) => {
    const settings = answers.get(entry.name) ?? findPeerSettings(entry, roster, answers)
    const declared = entry.container
    if (settings === undefined || declared === undefined) return entry
    const variables = Array.from(settings, ([key, value]) => ({
      name: `KAFKA_${key.toUpperCase().replaceAll('.', '_')}`,
      value,
    }))
    const container = {
      ...declared,
      env: [...variables, ...(declared.env ?? [])],
      ports: listOwnPorts(declared, settings),
    }
    const roles = getProcessRoles(container)
    return { ...entry, container, declared, roles: roles.length > 0 ? roles : entry.roles }
  })

const isGuessed = ({ roles, container, pod }: ExpectedPod): boolean =>
  (roles.includes('broker') || roles.includes('controller')) &&
  pod?.metadata?.labels?.['strimzi.io/kind'] === undefined &&
  getProcessRoles(container).length === 0 &&
  getContainerEnv(container, 'KAFKA_ZOOKEEPER_CONNECT', 'KAFKA_CFG_ZOOKEEPER_CONNECT') === undefined

/** Returns the roster with what its nodes say. Asks each node until it has answered once, and never rejects. */
export const createOwnSettingsReader = (client: KubeClient, timeoutMs: Millis) => {
  const answers = new Map<string, OwnSettings>()
  const retryAt = new Map<string, number>()
  const ask = async ({ name, container }: ExpectedPod, pod: V1Pod, signal: AbortSignal): Promise<void> => {
    retryAt.set(name, performance.now() + RETRY_MS)
    const result =
      getPodIncarnation(pod) === null
        ? null
        : await execInPod(client, name, container?.name ?? '', ['sh', '-c', SETTINGS_SCRIPT], signal).catch(() => null)
    const settings =
      parseOwnSettings(result?.stdout.split('\n') ?? []) ??
      parseOwnSettings(
        await readPodLog(client, pod, { previous: false, part: { head: LOG_HEAD_BYTES } }, signal).catch(() => []),
      )
    if (settings !== null) answers.set(name, settings)
  }
  return async (roster: readonly ExpectedPod[], snapshot: KubeSnapshot, signal: AbortSignal) => {
    const due = roster
      .filter(({ name }) => !answers.has(name) && performance.now() >= (retryAt.get(name) ?? 0))
      .filter((entry) => isGuessed(entry) && findKubeletProblem(entry, snapshot) === null)
    const timeout = AbortSignal.timeout(timeoutMs)
    await Promise.all(due.map((entry) => entry.pod && ask(entry, entry.pod, AbortSignal.any([signal, timeout]))))
    return applyOwnSettings(roster, answers)
  }
}
