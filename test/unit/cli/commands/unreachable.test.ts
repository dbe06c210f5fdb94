// What commands say about an address where no broker answers, and how a waiting command ends at SIGTERM.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { findClosedAddress } from '../../../helpers/closed-address.ts'
import { createKdrRunner } from '../../../helpers/kdr.ts'
import { listenDuringTest } from '../../../helpers/local-server.ts'
import { expectExit, flattenOutput } from '../../../real/kdr-run.ts'

const kdr = createKdrRunner()
afterAll(() => kdr.remove())

it.each([
  ['doctor', 1, /kdr (diagnose|doctor)|grant /],
  ['diagnose', 7, /kdr doctor/],
  ['verify', 7, /kdr (verify|diagnose|doctor)/],
  ['readiness', 7, /kdr (readiness|diagnose|doctor)/],
  ['assess', 7, /kdr (assess|diagnose|doctor)/],
  ['schemas export', 7, /kdr (schemas|diagnose|doctor)/],
])(
  'reports a refused connection once in kdr %s, and does not advise a command that would fail in the same way',
  async (command, code, circle) => {
    const output = flattenOutput(
      expectExit(await kdr([...command.split(' '), '--bootstrap', await findClosedAddress()]), code),
    )
    expect(output.match(/ECONNREFUSED/g)).toHaveLength(1)
    expect(output).not.toMatch(circle)
  },
)

it('kdr prints a JSON error when it receives SIGTERM with --output json', async () => {
  const silent = createServer((socket) => socket.on('error', () => {}))
  const address = `127.0.0.1:${await listenDuringTest(silent)}`
  const args = ['assess', '--bootstrap', address, '--timeout', '1m', '--output', 'json']
  const bin = join(import.meta.dirname, '../../../../bin/kdr.js')
  const child = spawn(process.execPath, [bin, ...args], { cwd: kdr.home, env: { HOME: kdr.home } })
  const chunks = child.stderr.toArray()
  await once(silent, 'connection')
  child.kill('SIGTERM')

  expect(await once(child, 'close')).toEqual([143, null])
  expect(JSON.parse((await chunks).join(''))).toMatchObject({
    schema: 'kdr/error/1',
    code: 'interrupted',
    exitCode: 143,
  })
})
