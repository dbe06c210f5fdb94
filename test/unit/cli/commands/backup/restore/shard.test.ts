// What a kdr that only loads a shard says when it is interrupted.
import { EventEmitter } from 'node:events'
import { expect, it } from 'vitest'
import { createLoadProgressReporter } from '../../../../../../src/cli/commands/backup/restore/shard.ts'
import { listenForSignals, signalError } from '../../../../../../src/cli/signals.ts'
import type { Terminal } from '../../../../../../src/cli/terminal.ts'

it('a restore worker reports Ctrl-C as "stopped part-way" instead of "interrupted" once it has written records', () => {
  const interruption = listenForSignals(new EventEmitter() as NodeJS.Process, () => {})
  const heard = createLoadProgressReporter(
    { terminal: { format: 'text' } as Terminal, interruption, env: {} },
    { now: () => 0, monotonic: () => 0 },
  )
  heard({ detail: 'waiting for broker 1', measure: { done: 0, total: 10, unit: 'records' } })
  expect(signalError('SIGINT', interruption.acted()).exit).toBe('interrupted')
  heard({ detail: '1 MB/s', measure: { done: 5, total: 10, unit: 'records' } })
  expect(signalError('SIGINT', interruption.acted()).exit).toBe('stopped')
})

it('limits the progress lines that a restore pod writes to its log', () => {
  const lines: unknown[] = []
  const terminal = { format: 'ndjson', json: (line: unknown) => void lines.push(line) } as unknown as Terminal
  const interruption = listenForSignals(new EventEmitter() as NodeJS.Process, () => {})
  let at = 0
  const heard = createLoadProgressReporter(
    { terminal, interruption, env: { KDR_JOB: 'one' } },
    { now: () => at, monotonic: () => at },
  )
  for (; at < 10_000; at += 10) heard({ detail: '1 MB/s', measure: { done: at, total: 10_000, unit: 'records' } })
  expect(lines).toHaveLength(2)
})
