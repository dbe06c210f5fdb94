import { shellQuote } from '../../model/escaping.ts'
import { findToolImage, KAFKA_TOOL_ENV_PREFIX, pipeToolInput } from '../../model/kafka-tools.ts'
import type { PlatformCommands } from '../../ports/platform.ts'
import { isLoopbackAddress, listNodeAddresses } from '../nodes/environment.ts'
import { resolveToolPath } from '../nodes/images.ts'
import { addServerArgs, toGraceSeconds } from '../system/platforms.ts'
import { COMPOSE_PROJECT_LABEL, findMissingNetworks } from './containers.ts'
import { listServiceAddresses } from './nodes.ts'

import { createDockerFormatter, type DockerSettings, type LastContainerList } from './project.ts'

export const buildDockerCommands = (
  { project, host, context }: DockerSettings,
  last: () => LastContainerList,
): PlatformCommands => {
  const formatDocker = createDockerFormatter({ host, context })

  const composeUp = (service: string) =>
    `${last().snapshot?.commands.compose} up -d --no-deps --no-recreate ${shellQuote(service)}`

  const stop = (nodeName: string, grace: number) =>
    formatDocker('stop', '--time', String(toGraceSeconds(grace)), nodeName)

  const start = (nodeName: string) => {
    const absent = last().absent.find(({ name }) => name === nodeName)
    return absent === undefined ? formatDocker('start', nodeName) : composeUp(absent.service)
  }

  const listRunning = (role: 'broker' | 'zookeeper') =>
    last().all.filter(({ roles, status }) => roles.includes(role) && status === 'running')
  return {
    list: () => formatDocker('ps', '--all', '--filter', `label=${COMPOSE_PROJECT_LABEL}=${project}`),
    logs: (nodeName) => formatDocker('logs', '--tail', '200', nodeName),
    stop,
    start,
    restart: (nodeName, grace) => `${stop(nodeName, grace)} && ${start(nodeName)}`,
    exec: (nodeName, argv) => formatDocker('exec', nodeName, ...argv),
    cli: (args) => `${formatDocker()} ${args}`,
    reconnect: (nodeName) => {
      const { all } = last()
      const container = all.find(({ name }) => name === nodeName)
      const missing = container === undefined ? [] : findMissingNetworks(container, all)
      const aliases = ['--alias', container?.service ?? nodeName, '--alias', nodeName]
      return (missing.length > 0 ? missing : [`${project}_default`])
        .map((network) => formatDocker('network', 'connect', ...aliases, network, nodeName))
        .join('; ')
    },
    // The images' own entrypoints format an empty disk.
    format: () => null,
    kafka: (tool, args, input, node) => {
      const [broker] = listRunning('broker')
      const { snapshot } = last()
      const addresses = snapshot && broker ? listServiceAddresses(snapshot, broker) : []
      // The tool runs in the container, where a loopback address reaches no other broker.
      const bootstrap =
        addresses.find((each) => !isLoopbackAddress(each)) ?? addresses[0] ?? `${broker?.service ?? '<broker>'}:9092`
      const zookeeper = listRunning('zookeeper').flatMap(({ env, roles, service }) =>
        listNodeAddresses(env, roles, service),
      )
      const name = node ?? broker?.name ?? 'BROKER'
      const container = last().all.find((each) => each.name === name) ?? broker
      const config = container?.inspected.Config
      const image = findToolImage(config?.Image ?? '')
      const command = [
        resolveToolPath(tool, { image: config?.Image, command: config?.Cmd, env: container?.env }),
        ...addServerArgs(tool, args, bootstrap, zookeeper.join(',')),
      ]
      const exec = formatDocker(
        image ? 'run' : 'exec',
        ...(input === undefined ? [] : ['-i']),
        ...(image ? ['--rm', '--network', `container:${name}`, '--volumes-from', `${name}:ro`, image] : [name]),
        ...KAFKA_TOOL_ENV_PREFIX,
      )
      return pipeToolInput(`${exec} ${command.map(shellQuote).join(' ')}`, input)
    },
  }
}
