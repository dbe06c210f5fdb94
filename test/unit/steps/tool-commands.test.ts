// The commands that kdr prints can be pasted into a shell as they are: they never name a file that does not exist.
import { execFileSync } from 'node:child_process'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { withCommandConfig, withInputFiles } from '../../../src/cli/wiring/compose-world.ts'
import { completeToolArgs, type KafkaToolInput, pipeToolInput } from '../../../src/model/kafka-tools.ts'
import type { PlatformCommands } from '../../../src/ports/platform.ts'
import { formatReassignCommand, formatResetOffsetsCommand } from '../../../src/steps/tool-commands.ts'
import { createSuiteFolder } from '../../helpers/temp-folder.ts'

const folder = createSuiteFolder('typed')

/** `cat` stands for the tool: it prints what that would read. */
const commands = {
  kafka: (_: string, __: readonly string[], input?: KafkaToolInput) => pipeToolInput('cat /dev/stdin', input),
} as PlatformCommands
const move = (partition: number) => ({ topic: "it's", partition, replicas: [2, 3] })
const printed = (command: string): string => execFileSync('sh', ['-c', command], { encoding: 'utf8' })

it('pipes the partitions as JSON into a printed reassignment command', () => {
  expect(JSON.parse(printed(formatReassignCommand(commands, [move(0), move(1)])))).toEqual({
    version: 1,
    partitions: [move(0), move(1)],
  })
})

it('prints one reset-offsets command for all partitions of a group that share an offset', () => {
  const echo = { kafka: (_: string, args: readonly string[]) => `echo ${args.join(' ')}` } as PlatformCommands
  const offsets = [40n, 41n, 40n].map((offset, partition) => ({ topic: 'orders', partition, offset }))
  expect(printed(formatResetOffsetsCommand(echo, { group: 'billing', offsets })).split('\n')).toEqual([
    '--reset-offsets --group billing --topic orders:0,2 --to-offset 40 --execute',
    '--reset-offsets --group billing --topic orders:1 --to-offset 41 --execute',
    '',
  ])
})

it('writes the partitions of a printed command into a file if they are too long for a terminal', () => {
  const moves = Array.from({ length: 500 }, (_, at) => move(at))
  const command = formatReassignCommand(withInputFiles(commands, join(folder, 'commands')), moves)
  expect(command.length).toBeLessThan(200)
  expect(JSON.parse(printed(command))).toEqual({ version: 1, partitions: moves })
  expect(readdirSync(join(folder, 'commands'))).toHaveLength(1)
})

it('keeps a long list of partitions in the printed command if the file cannot be written', () => {
  const moves = Array.from({ length: 500 }, (_, at) => move(at))
  expect(JSON.parse(printed(formatReassignCommand(withInputFiles(commands, '/dev/null/commands'), moves)))).toEqual({
    version: 1,
    partitions: moves,
  })
})

it('still pipes the partitions into a printed command that also has --command-config', () => {
  const secured = { tls: null, sasl: { mechanism: 'plain' }, bootstrap: [] } as unknown as Parameters<
    typeof withCommandConfig
  >[1]
  const tool = {
    kafka: (name: string, args: readonly string[], input?: KafkaToolInput) =>
      pipeToolInput([name, ...args].join(' '), input),
  } as PlatformCommands
  expect(formatReassignCommand(withCommandConfig(tool, secured), [move(0)])).toMatch(
    /^echo .* \| kafka-reassign-partitions --command-config client.properties .*\/dev\/stdin$/,
  )
})

it('adds --bootstrap-server to every printed Kafka tool that needs it', () => {
  for (const tool of ['kafka-reassign-partitions', 'kafka-transactions', 'kafka-topics'])
    expect(completeToolArgs(tool, [], 'a:1')).toEqual(['--bootstrap-server', 'a:1'])
})
