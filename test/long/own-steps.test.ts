// A command, a request and a manual step of the team's own in a real recovery, with a kill -9 in the middle of one.
import { once } from 'node:events'
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import path from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { readProcessStart } from '../../src/adapters/system/actor.ts'
import { getSandboxLabs, type ProcessLab, startProcessLab, stopProcessLab } from '../real/harness.ts'
import { expectExit, flattenOutput, grantRecovery } from '../real/kdr-run.ts'
import { KDR_COMMAND, runInTerminal } from '../real/pseudo-terminal.ts'

const SECRET = 'hook-a81f3c55d2'

const renderConfig = (state: string): string => `
clusters:
  prod:
    platform: { process: { state: ${state} } }
    stability: { interval: 1s }
steps:
  - { title: Silence the alerts, before: run, effect: notify, command: [./log.sh], env: { KEY: { env: HOOK } } }
  - title: Post to the channel
    before: run
    effect: notify
    http: { url: { env: CHANNEL }, body: { text: '{{scenario}} on {{cluster}}: broker {{brokers}}' } }
  - { title: Hang, before: restore, effect: notify, timeout: 1s, command: [sleep, '600'] }
  - { title: Tell the desk, before: start-broker, effect: notify, manual: 'Say that broker {{brokers}} comes back.' }
  - { title: Switch DNS, after: restore, effect: change, command: [./switch-dns.sh] }
  - { title: End the silence, after: run, when: always, effect: notify, command: [./log.sh] }
`

const SCRIPTS = {
  'log.sh': 'echo "$KDR_STEP $KDR_OUTCOME" >> log; echo "with $KEY"',
  // The first call kills the kdr that has started it, and stays.
  'switch-dns.sh': './log.sh; [ -e pid ] && exit; echo $$ > pid; sleep 1; kill -9 $PPID; exec sleep 600',
}

const posts: string[] = []
const channel = createServer(async (request, response) => {
  posts.push(`${request.url} ${Buffer.concat(await request.toArray())}`)
  response.end(`posted to ${request.url}`)
})

let lab: ProcessLab
let env: Record<string, string>
const inHome = (name: string): string => path.join(lab.sandbox.home, name)
const readLog = (): readonly string[] => readFileSync(inHome('log'), 'utf8').trim().split(/ *\n/)

beforeAll(async () => {
  lab = await startProcessLab('own', '4')
  await once(channel.listen(0, '127.0.0.1'), 'listening')
  const { port } = channel.address() as AddressInfo
  env = { KDR_CONFIG: inHome('kdr.yaml'), HOOK: SECRET, CHANNEL: `http://127.0.0.1:${port}/${SECRET}` }
  writeFileSync(inHome('kdr.yaml'), renderConfig(path.join(getSandboxLabs(lab.sandbox), lab.name, 'lab.json')))
  for (const [name, text] of Object.entries(SCRIPTS))
    writeFileSync(inHome(name), `#!/bin/sh\n${text}\n`, { mode: 0o755 })
  writeFileSync(inHome('log'), '')
})
afterAll(async () => {
  channel.close()
  await stopProcessLab(lab)
})

it('a recovery runs each kind of user-defined step, and after kdr is killed repeats such a step only if the operator asks for it', async () => {
  const { sandbox, name, clients } = lab
  const kdr = (...args: readonly string[]) => sandbox.kdr(args, { env })
  const recover = ['recover', 'single-broker', '--cluster', 'prod']
  await sandbox.kdr(['lab', 'break', 'kill-broker', '--broker', '2', '--name', name])

  expect(flattenOutput(expectExit(await kdr(...recover, '--dry-run'), 0))).toContain('Switch DNS')
  const refused = expectExit(await kdr(...recover, ...grantRecovery('prod')), 4)
  expect(flattenOutput(refused)).toContain('--step tell-the-desk=done')
  expect([readLog(), posts]).toEqual([[''], []])

  const terminal = (line: string, keys: Parameters<typeof runInTerminal>[2]) =>
    runInTerminal(sandbox.home, `${KDR_COMMAND} ${line}`, keys, env)
  const killed = await terminal(recover.join(' '), [
    [/Say that broker 2 comes back[\s\S]*Type done when/, 'done\r'],
    ['Do it now?', 'a\r'],
  ])
  expect(killed.screen).toContain('no result within 1 s')
  expect(readLog(), killed.screen).toEqual(['silence-the-alerts', 'switch-dns'])
  expect(posts).toEqual([`/${SECRET} {"text":"single-broker on prod: broker 2"}`])
  const started = (await clients.uids())['kafka2']
  const orphan = Number(readFileSync(inHome('pid'), 'utf8'))

  const undecided = flattenOutput(expectExit(await kdr('runs', 'resume', ...grantRecovery('prod')), 7))
  expect(undecided).toContain(`its process ${orphan} still runs`)
  expect(undecided).toContain('--step switch-dns=done')

  const resumed = await terminal('runs resume', [
    // From the last choice, stop, down to the first one, retry.
    ['Switch DNS: what now?', '\u001b[B'],
    ['> retry', '\r'],
    ['Do it now?', 'y\r'],
    [/elect broker 2 .*\(change, on prod\)[\s\S]*Do it now/, 'y\r'],
  ])
  expect(expectExit(resumed, 0).screen).toContain('Left out: Hang')
  expect(readLog().slice(2)).toEqual(['end-the-silence unknown', 'switch-dns', 'end-the-silence recovered'])
  expect([posts.length, readProcessStart(orphan), (await clients.uids())['kafka2']]).toEqual([1, null, started])

  const runs = inHome('kdr/runs')
  const stored = readdirSync(runs, { recursive: true, encoding: 'utf8' })
    .map((file) => path.join(runs, file))
    .flatMap((file) => (statSync(file).isFile() ? [readFileSync(file, 'utf8')] : []))
  const report = expectExit(await kdr('runs', 'report'), 0).out
  expect(stored.join()).toContain('with ‹redacted›')
  expect([...stored, killed.screen, resumed.screen, undecided, report].join()).not.toContain(SECRET)
})
