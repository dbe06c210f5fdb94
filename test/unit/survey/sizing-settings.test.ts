// An exit for lack of a resource names the node's own settings that need unusually much of it.
import { expect, it } from 'vitest'
import { findExitErrors } from '../../../src/survey/log-signals.ts'

const USUAL = { 'num.io.threads': 8, 'socket.request.max.bytes': 104_857_600, 'log.segment.bytes': 1_073_741_824 }

const listSubjects = (error: string, own: Readonly<Record<string, number>>, isLogged = true) => {
  const settings = { ...USUAL, ...own }
  const lines = [
    '[2026-01-15 03:00:00,000] INFO KafkaConfig values: ',
    ...(isLogged ? Object.entries(settings).map(([key, value]) => `\t${key} = ${value}`) : []),
    '[2026-01-15 03:00:01,000] INFO Loaded 14 logs in 51ms (kafka.log.LogManager)',
    `Terminating due to ${error}`,
  ]
  return findExitErrors(lines, Object.keys(settings)).errorSubjects
}

const HEAP = 'java.lang.OutOfMemoryError: Java heap space'
const NO_THREAD = 'java.lang.OutOfMemoryError: unable to create native thread'

it.each([
  [HEAP, 'memory', 'log.cleaner.dedupe.buffer.size', 2_000_000_000],
  ['java.lang.OutOfMemoryError: Direct buffer memory', 'memory', 'replica.fetch.max.bytes', 1_000_000_000],
  [NO_THREAD, 'threads', 'num.network.threads', 20_000],
  ['java.io.IOException: Too many open files', 'open files', 'log.segment.bytes', 1024],
])('names for "%s" the setting that raises the need for %s', (error, resource, key, value) => {
  expect(listSubjects(error, { [key]: value })).toEqual([`its need for ${resource}, raised by ${key}=${value}`])
})

it('names no setting that is ordinary, sizes another resource, or has no logged value', () => {
  const buffer = { 'log.cleaner.dedupe.buffer.size': 2_000_000_000 }
  expect(listSubjects(HEAP, {})).toBeUndefined()
  expect(listSubjects(NO_THREAD, buffer)).toBeUndefined()
  expect(listSubjects(HEAP, buffer, false)).toBeUndefined()
})
