// The printed commands of Kafka's tools log in at the same listeners as kdr, and only there.
import { expect, it } from 'vitest'
import { withCommandConfig } from '../../../../src/cli/wiring/compose-world.ts'
import type { PlatformCommands } from '../../../../src/ports/platform.ts'

const commands = {
  kafka: (tool: string, args: readonly string[]) => [tool, '--bootstrap-server', 'kafka1:9093', ...args].join(' '),
} as PlatformCommands
const sasl = { mechanism: 'plain', username: 'kdr', password: 'x' } as const

it.each([
  ['a login', { sasl, tls: null, bootstrap: [] }, 'kafka-acls', '--command-config client.properties'],
  [
    'a tool with another option',
    { sasl, tls: null, bootstrap: ['kafka9:9093'] },
    'kafka-leader-election',
    '--admin.config client.properties',
  ],
])('names the file with the login: %s', (_, secured, tool, wanted) => {
  expect(withCommandConfig(commands, secured).kafka(tool, ['--list'])).toBe(
    `${tool} --bootstrap-server kafka1:9093 ${wanted} --list`,
  )
})

it.each([
  ['no login', { sasl: null, tls: null, bootstrap: [] }, 'kafka-acls'],
  ["the brokers' own listener", { sasl, tls: null, bootstrap: ['kafka1:9094'] }, 'kafka-acls'],
  ['a tool that asks no broker', { sasl, tls: null, bootstrap: [] }, 'zookeeper-shell'],
])('does not change the command: %s', (_, secured, tool) => {
  expect(withCommandConfig(commands, secured).kafka(tool, [])).toBe(commands.kafka(tool, []))
})
