// The summary of CI shows only the beginning of a failure, so that must say how kdr ended.
import { expect, it } from 'vitest'
import { expectExit } from '../real/kdr-run.ts'

const EARLIER_EVENTS = `${JSON.stringify({ type: 'step.started', title: 'x'.repeat(1000) })}\n`.repeat(5)

it('returns the result from expectExit if it has one of the expected exit codes or signals', () => {
  const result = { code: 6, out: '', err: '' }
  expect(expectExit(result, [4, 6])).toBe(result)
  expect(() => expectExit({ ...result, code: null, signal: 'SIGKILL' }, 'SIGKILL')).not.toThrow()
  expect(() => expectExit({ ...result, code: null }, 0)).toThrow('ended with')
})

it('the error of the test helper expectExit begins with the reason why the run failed and the last lines of stderr', () => {
  const finished = JSON.stringify({
    type: 'run.finished',
    outcome: 'failed',
    why: 'broker "2" did not start',
    hint: null,
  })
  const result = { code: 6, out: `${EARLIER_EVENTS}${finished}\n`, err: `${'progress\n'.repeat(200)}last error\n` }
  expect(() => expectExit(result, 0)).toThrow(
    /^kdr ended with 6, not 0\. stdout ends: broker .{5} did not start \| .{0,330}last error\n/,
  )
})

it('the error of the test helper expectExit begins with the last lines of the terminal screen', () => {
  expect(() => expectExit({ code: 3, screen: `${'line\n'.repeat(500)}Do it now?` }, 0)).toThrow(/^.{0,390}Do it now\?/)
})
