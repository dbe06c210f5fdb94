// The module that runs other programs must hide execa's defaults: callers get the bytes, the environment and the errors
// of Node itself.
import { once } from 'node:events'
import { describe, expect, it } from 'vitest'
import {
  openProgramStream,
  runProgram,
  runProgramOrThrow,
  setLibraryVariable,
  startDetachedProgram,
  startProgram,
} from '../../../../src/adapters/system/programs.ts'

const MISSING = '/nonexistent/program'

describe('running a program to completion', () => {
  it('returns the exit code and the output, including the trailing newline', async () => {
    const result = await runProgram('sh', ['-c', 'cat; echo why >&2; exit 3'], { input: 'text\n' })
    expect(result).toEqual({
      code: 3,
      signal: null,
      error: null,
      stdout: Buffer.from('text\n'),
      stderr: 'why\n',
      overflowed: false,
    })
  })

  it('passes only the given environment', async () => {
    expect(await runProgramOrThrow('/usr/bin/env', [], { env: { ONLY: 'this' } })).toBe('ONLY=this\n')
  })

  it("fails with the same error messages as Node's child_process", async () => {
    await expect(runProgramOrThrow(MISSING, [])).rejects.toMatchObject({
      code: 'ENOENT',
      message: `spawn ${MISSING} ENOENT`,
    })
    await expect(runProgramOrThrow('sh', ['-c', 'echo no >&2; false'])).rejects.toThrow(
      'Command failed: sh -c echo no >&2; false\nno\n',
    )
  })

  it('kills a program that writes too much output or runs too long', async () => {
    expect(await runProgram('yes', [], { maxOutputBytes: 1000 })).toMatchObject({ overflowed: true })
    expect(await runProgram('sleep', ['30'], { timeout: 50 })).toMatchObject({ code: null, signal: 'SIGTERM' })
  })

  it('returns the partial output when aborted, even if the program ignores SIGTERM', async () => {
    const { code, stdout } = await runProgram('sh', ['-c', 'trap "" TERM; echo begun; exec sleep 4'], {
      signal: AbortSignal.timeout(1500),
    })
    expect([code, String(stdout)]).toEqual([null, 'begun\n'])
  })
})

describe('starting a long-running program', () => {
  it('buffers the output until it is read', async () => {
    const { child, exit } = await startProgram('sh', ['-c', 'echo early; read _; true'], { stdin: 'pipe' })
    await new Promise((resolve) => setTimeout(resolve, 100))
    expect(String((await once(child.stdout.resume(), 'data'))[0])).toBe('early\n')
    child.stdin.end()
    expect(await exit).toMatchObject({ code: 0 })
  })

  it('accepts writes to stdin before the program has started', async () => {
    const stream = openProgramStream('cat', [], () => {})
    stream.end('there and back')
    expect(String(Buffer.concat(await stream.toArray()))).toBe('there and back')
  })

  it('reports a program that could not be started', async () => {
    const stream = openProgramStream(MISSING, [], ({ child }, own) =>
      child.once('error', (error) => own.destroy(error)),
    )
    await expect(stream.toArray()).rejects.toMatchObject({ code: 'ENOENT' })
    expect(await startDetachedProgram(MISSING, [], { env: {}, cwd: '/' })).toMatchObject({ code: 'ENOENT' })
  })
})

it('an environment variable that kdr sets for one of its own libraries, such as Kerberos, is not passed on to child programs', async () => {
  setLibraryVariable('KRB5CCNAME', 'MEMORY:kdr')
  try {
    expect(process.env['KRB5CCNAME']).toBe('MEMORY:kdr')
    const { stdout } = await runProgram('env', [])
    expect(String(stdout)).toMatch(/^PATH=/m)
    expect(String(stdout)).not.toContain('MEMORY:kdr')
  } finally {
    setLibraryVariable('KRB5CCNAME', null)
  }
})
