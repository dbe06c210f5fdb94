// Builds the kubectl commands that kdr prints for the user.

import { compact } from '../../collections.ts'
import { shellQuote } from '../../model/escaping.ts'
import {
  completeToolArgs,
  findLoginOption,
  findToolImage,
  KAFKA_TOOL_ENV_PREFIX,
  pipeToolInput,
} from '../../model/kafka-tools.ts'
import { formatKubectlAt } from '../../model/location.ts'
import { GRACEFUL_STOP_MS, type PlatformCommands } from '../../ports/platform.ts'
import type { Millis } from '../../units.ts'
import { resolveToolPath } from '../nodes/images.ts'
import { buildLoginScript, buildPrintLoginCommand, type ToolLogin } from './access/secrets.ts'
import type { KubeClient } from './client.ts'

/** The annotation with the number of replicas that a workload had before kdr scaled it to 0. */
export const SAVED_REPLICAS_ANNOTATION = 'kdr.dev/replicas'

/** What a command needs to know of a node, as kdr last read it. */
export interface KubectlNode {
  readonly container: string | null
  readonly image: string
  readonly command?: readonly string[] | undefined
  readonly isBroker: boolean
  readonly running: boolean
  /** The address by which the container reaches itself. */
  readonly address: string | null
  /**
   * The scale that brings the pod back, if it is missing because its workload is scaled down. `first` is the ordinal
   * at which the StatefulSet must begin.
   */
  readonly scale: {
    readonly kind: 'statefulset' | 'deployment'
    readonly name: string
    readonly replicas: number
    readonly first: number
    readonly currentFirst: number
  } | null
  /** The command that starts the node, if kdr keeps it stopped by pausing a Kubernetes operator such as Strimzi. */
  readonly start?: string
}

/** Where a printed command must act. If `context` or `kubeconfig` is null, the command uses the user's default. */
export interface CommandTarget {
  readonly namespace: string
  readonly context: string | null
  readonly kubeconfig: string | null
}

export interface KubectlTarget extends CommandTarget {
  /** Returns the nodes as kdr last read them, by name. */
  getLastNodes(): ReadonlyMap<string, KubectlNode>
  getToolLogin?(): ToolLogin | null
}

/** Formats a kubectl command for this cluster. Use the scope `cluster` for an object that has no namespace. */
export type KubectlFormatter = (command: string, scope?: 'namespace' | 'cluster') => string

/** Lists the flags that select the Kubernetes cluster. For Helm, `contextFlag` must be `--kube-context`. */
export const listKubeContextFlags = (
  { context, kubeconfig }: Omit<CommandTarget, 'namespace'>,
  contextFlag = '--context',
): readonly string[] =>
  compact([
    context !== null && `${contextFlag} ${shellQuote(context)}`,
    kubeconfig !== null && `--kubeconfig ${shellQuote(kubeconfig)}`,
  ])

export const createKubectlFormatter =
  (target: CommandTarget): KubectlFormatter =>
  (command, scope = 'namespace') =>
    formatKubectlAt({ location: scope === 'cluster' ? { ...target, namespace: null } : target }, command)

export type ClientTarget = Pick<KubeClient, 'namespace' | 'context' | 'kubeconfig' | 'inCluster'>

/**
 * Returns where the commands for this client must act. It always names the context, because the current one may change
 * before the user types a command. A client inside a pod has no context.
 */
export const toCommandTarget = ({ namespace, context, kubeconfig, inCluster }: ClientTarget): CommandTarget => ({
  namespace,
  context: inCluster ? null : context,
  kubeconfig,
})

export const formatClientKubectl = (client: ClientTarget, ...args: Parameters<KubectlFormatter>): string =>
  createKubectlFormatter(toCommandTarget(client))(...args)

/** Where commands must act, and the function that formats kubectl commands for that place. */
export interface KubectlScope extends CommandTarget {
  readonly kubectl: KubectlFormatter
}

export const createKubectlScope = ({ namespace, context, kubeconfig }: CommandTarget): KubectlScope => ({
  namespace,
  context,
  kubeconfig,
  kubectl: createKubectlFormatter({ namespace, context, kubeconfig }),
})

export const getKubectlScope = (client: KubeClient): KubectlScope => createKubectlScope(toCommandTarget(client))

export const buildKubectlCommands = (kubectl: KubectlTarget): PlatformCommands => {
  const format = createKubectlFormatter(kubectl)
  const containerFlag = (node: KubectlNode | undefined): string => (node?.container ? ` -c ${node.container}` : '')
  const formatPodDeletion = (node: string, grace: Millis): string =>
    format(`delete pod ${node} --grace-period=${Math.ceil(Math.max(grace, GRACEFUL_STOP_MS) / 1000)}`)

  /** Chooses the broker in whose pod a Kafka tool runs, a running one if possible. `kafka-0` is only a placeholder. */
  const anyBroker = (): readonly [string, KubectlNode | undefined] => {
    const brokers = [...kubectl.getLastNodes()].filter(([, { isBroker }]) => isBroker)
    return brokers.find(([, { running }]) => running) ?? brokers[0] ?? ['kafka-0', undefined]
  }

  return {
    list: () => format('get pods -o wide'),
    logs: (node) => format(`logs ${node}${containerFlag(kubectl.getLastNodes().get(node))} --tail=200`),
    stop: formatPodDeletion,
    start: (node, startedBefore = []) => {
      const { scale, start } = kubectl.getLastNodes().get(node) ?? {}
      if (start !== undefined) return start
      if (!scale) return format(`delete pod ${node}  # its controller creates it again`)
      const { kind, name, currentFirst } = scale
      const earlier = startedBefore.flatMap((other) => kubectl.getLastNodes().get(other)?.scale ?? [])
      const ranges = [scale, ...earlier.filter((range) => range.name === name)]
      const first = Math.min(...ranges.map((range) => range.first))
      const replicas = Math.max(...ranges.map((range) => range.first + range.replicas)) - first
      if (first === currentFirst && (ranges[1] ?? scale).first === currentFirst)
        return format(`scale ${kind} ${name} --replicas=${replicas}`)
      return format(
        `patch ${kind} ${name} -p ${shellQuote(JSON.stringify({ spec: { ordinals: { start: first }, replicas } }))}`,
      )
    },
    restart: formatPodDeletion,
    exec: (node, argv) =>
      format(`exec ${node}${containerFlag(kubectl.getLastNodes().get(node))} -- ${argv.map(shellQuote).join(' ')}`),
    cli: (args) => format(args),
    deleteClaim: (claim) => format(`delete pvc ${claim}  # it is created again, empty`),
    reconnect: (node) => `# pod ${node} cannot lose its network by itself`,
    // The images' own entrypoints format an empty disk.
    format: () => null,
    hasKafkaLogin: () => Boolean(kubectl.getToolLogin?.()),
    kafka: (tool, args, input, node) => {
      const [brokerPod, broker] = anyBroker()
      const pod = node ?? brokerPod
      const host = kubectl.getLastNodes().get(pod)
      const image = findToolImage(host?.image ?? '')
      const place =
        image === null
          ? `${pod}${containerFlag(host)}`
          : `kafka-tools --rm --quiet --restart=Never --image=${shellQuote(image)} --command`
      const program = [...KAFKA_TOOL_ENV_PREFIX, resolveToolPath(tool, host)]
      const toolArgs = completeToolArgs(tool, args, broker?.address ?? 'kafka-service:9092')
      const exec = (hasStdin: boolean, argv: readonly string[]): string =>
        format(
          `${image ? 'run' : 'exec'} ${hasStdin || image ? '-i ' : ''}${place} -- ${argv.map(shellQuote).join(' ')}`,
        )

      const [login, option, hasInput] = [kubectl.getToolLogin?.(), findLoginOption(tool, args), input !== undefined]
      if (!login || option === null) return pipeToolInput(exec(hasInput, [...program, ...toolArgs]), input)

      // The tool needs a login. One command prints its client.properties from the Secrets, and is piped into the pod.
      const printLogin = buildPrintLoginCommand(login, format)
      const runTool = exec(true, ['sh', '-c', buildLoginScript(program.join(' '), option, hasInput), 'sh', ...toolArgs])
      return pipeToolInput(`${hasInput ? `{ ${printLogin}; cat; }` : printLogin} | ${runTool}`, input)
    },
  }
}
