// The kubelet's final status of a command in a pod.
import { describe, expect, it } from 'vitest'
import { parseExecExitCode } from '../../../../../src/adapters/kubernetes/network/exec.ts'

const failure = (reason: string, causes: readonly object[], message = 'it failed') =>
  JSON.stringify({ kind: 'Status', status: 'Failure', reason, message, details: { causes } })

describe('the status of a command', () => {
  it('is an exit code only if the kubelet gives one', () => {
    expect(parseExecExitCode('kafka-0', '{"status":"Success"}')).toBe(0)
    expect(parseExecExitCode('kafka-0', failure('NonZeroExitCode', [{ reason: 'ExitCode', message: '137' }]))).toBe(137)
  })

  it.each([
    ['a reason of its own', failure('InternalError', [{ message: '7' }], 'no such container')],
    ['no number', failure('NonZeroExitCode', [{ reason: 'ExitCode', message: 'seven' }])],
    ['no cause', failure('NonZeroExitCode', [])],
    ['no status', '{}'],
    ['no object', 'null'],
    ['no JSON', 'upstream connect error'],
  ])('means that the command did not run, with %s', (_, text) => {
    expect(() => parseExecExitCode('kafka-0', text)).toThrow(
      expect.objectContaining({ code: 'exec-failed', message: expect.stringContaining('kafka-0') }),
    )
  })
})
