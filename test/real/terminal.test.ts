// At a real terminal: Enter, n and Ctrl-D decline, Ctrl-C stops, only y goes on; a pipe or CI never asks.
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type KdrSandbox, type LabClients, startProcessLab, stopProcessLab } from './harness.ts'
import { expectExit } from './kdr-run.ts'
import { KDR_COMMAND, runInTerminal } from './pseudo-terminal.ts'

describe('the interactive flow at a terminal', () => {
  const name = 'tty'
  let sandbox: KdrSandbox
  let clients: LabClients

  beforeAll(async () => {
    ;({ sandbox, clients } = await startProcessLab(name, '3.9'))
    await sandbox.kdr(['lab', 'break', 'kill-broker', '--broker', 'kafka2', '--name', name])
  })
  afterAll(() => stopProcessLab({ sandbox, name, clients }))

  const typing = (
    line: string,
    keys: Parameters<typeof runInTerminal>[2],
    env: Readonly<Record<string, string>> = {},
  ) => runInTerminal(sandbox.home, line, keys, env)

  const recover = `${KDR_COMMAND} recover single-broker --cluster ${name}`
  const QUESTION = 'Do it now?'

  it.each([
    ['Enter', '\r'],
    ['n', 'n\r'],
    ['Ctrl-D', '\u0004'],
  ])('treats %s at an approval prompt as no, changes nothing, and exits with 3', async (_, typed) => {
    const before = await clients.uids()
    const { code, screen } = await typing(recover, [[QUESTION, typed]])
    expectExit({ code, screen }, 3)
    expect(await clients.uids()).toEqual(before)
  })

  it('does not accept an unknown answer as yes', async () => {
    const before = await clients.uids()
    const { code, screen } = await typing(recover, [
      [QUESTION, 'maybe\r'],
      ['y: yes', '\u0004'],
    ])
    expectExit({ code, screen }, 3)
    expect(await clients.uids()).toEqual(before)
  })

  it('ignores keys that were typed before the approval prompt was on the screen', async () => {
    const before = await clients.uids()
    const { code, screen } = await typing(recover, [
      ['(RTO ', 'y\r'],
      [QUESTION, 'n\r'],
    ])
    expectExit({ code, screen }, 3)
    expect(await clients.uids()).toEqual(before)
  })

  it.each([
    ['output into a pipe', `bash -c 'set -o pipefail; ${recover} | cat'`, {}],
    ['CI=1', recover, { CI: '1' }],
    ['closed standard input', `bash -c '${recover} < /dev/null'`, {}],
  ])('shows no approval prompt, changes nothing and exits with 4, given %s', async (_, line, env) => {
    const before = await clients.uids()
    const { code, screen } = await typing(line, [], env)
    expectExit({ code, screen }, 4)
    expect(screen).not.toContain(QUESTION)
    expect(await clients.uids()).toEqual(before)
  })

  it('changes nothing and exits with 130 after Ctrl-C at the approval prompt', async () => {
    const before = await clients.uids()
    const { code, screen } = await typing(recover, [[QUESTION, '\u0003']])
    expectExit({ code, screen }, 130)
    expect(await clients.uids()).toEqual(before)
  })

  it('says how to resume after Ctrl-C during a wait (exit 6), and recovers on resume', async () => {
    const { code, screen } = await typing(recover, [
      [QUESTION, 'y\r'],
      [/waiting for kafka2 to register|kafka2 (runs|is loading)/, '\u0003'],
    ])
    expectExit({ code, screen }, 6)
    expect(screen).toContain('kdr runs resume')
    const resumed = await typing(`${KDR_COMMAND} runs resume`, [
      [QUESTION, 'y\r'],
      [QUESTION, 'y\r'],
    ])
    expectExit(resumed, 0)
  })
})
