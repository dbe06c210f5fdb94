// The hint of an error: only faults in kdr itself count as bugs in kdr.
import { readdirSync, readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { expect, it } from 'vitest'
import { printError, type Terminal } from '../../../src/cli/terminal.ts'

const thrownBy = (work: () => unknown): unknown => {
  try {
    return work()
  } catch (error) {
    return error
  }
}

it.each([
  ['a folder that is read as a file', thrownBy(() => readFileSync(tmpdir())), 'check this path or address'],
  ['a file that is read as a folder', thrownBy(() => readdirSync('/dev/null')), 'check this path or address'],
  [
    'a full disk',
    Object.assign(new Error('no space left on device'), { code: 'ENOSPC', syscall: 'write' }),
    'free space there',
  ],
  ['a timeout', new DOMException('no answer within 5000 ms', 'TimeoutError'), 'run the command again'],
  ['a programming error in kdr', thrownBy(() => (null as unknown as string).length), 'this is a bug in kdr'],
])('prints a fitting next step for %s', (_, error, next) => {
  const said: string[] = []
  const terminal = {
    format: 'text',
    verbose: false,
    err: (...lines: string[]) => void said.push(...lines),
  } as unknown as Terminal
  expect(printError(terminal, error, (text, indent) => [indent + String(text)])).toBe(1)
  expect(said.at(-1)).toContain(`next: ${next}`)
})
