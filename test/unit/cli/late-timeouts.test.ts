// A real process, because only Node itself decides what an unhandled rejection does.
import { spawnSync } from 'node:child_process'
import { expect, it } from 'vitest'
import { surviveLateTimeouts } from '../../../src/cli/late-timeouts.ts'

/** Rejects a promise with `reason`, and waits for that promise only later. */
const rejectUnhandled = (reason: string) => {
  const program = `
    (${surviveLateTimeouts})(process)
    const read = Promise.reject(${reason})
    setTimeout(() => read.catch(({ message }) => console.log(message)), 20)`
  return spawnSync(process.execPath, ['-e', program], { encoding: 'utf8' })
}

it('the kdr process survives a timeout error that nothing has awaited yet, and delivers it to the code that awaits it later', () => {
  const result = rejectUnhandled("new DOMException('no answer', 'TimeoutError')")
  expect(result).toMatchObject({ status: 0, stdout: 'no answer\n', stderr: '' })
})

it('the kdr process exits with 1 on an unhandled rejection that is not a timeout', () => {
  expect(rejectUnhandled("new TypeError('a bug')")).toMatchObject({
    status: 1,
    stdout: '',
    stderr: expect.stringContaining('TypeError: a bug'),
  })
})
