// Own steps from the text of a configuration to real programs and a real HTTP server, and in the commands that show them.
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer, type IncomingHttpHeaders } from 'node:http'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { readProcessStart } from '../../../../../src/adapters/system/actor.ts'
import { openOwnStepExecutor } from '../../../../../src/adapters/system/own-steps.ts'
import { listPlaces, listRunbookOutlines } from '../../../../../src/cli/run/own-steps.ts'
import { loadConfig } from '../../../../../src/config/load.ts'
import { resolveOwnSteps } from '../../../../../src/config/own-steps.ts'
import { createRedactor } from '../../../../../src/engine/redact.ts'
import { OWN_STEP_FACTS, type OwnCall, type OwnStepFacts } from '../../../../../src/model/own-steps.ts'
import { findClosedAddress } from '../../../../helpers/closed-address.ts'
import { createKdrRunner } from '../../../../helpers/kdr.ts'
import { listenOnLoopback } from '../../../../helpers/local-server.ts'
import { NO_ABORT } from '../../../../helpers/no-abort.ts'

const kdr = createKdrRunner()
const file = join(kdr.home, 'kdr.yaml')
const ODD = 'a "b" $(touch hit); `c`\n&d'
const FACTS = {
  ...Object.fromEntries(OWN_STEP_FACTS.map((name) => [name, ''])),
  cluster: 'prod',
  detail: ODD,
} as OwnStepFacts

const requests: { method?: string | undefined; headers: IncomingHttpHeaders; body: string }[] = []
const server = createServer(async (request, response) => {
  const { method, headers, url = '' } = request
  requests.push({ method, headers, body: Buffer.concat(await request.toArray()).toString() })
  if (url === '/cut') request.socket.destroy()
  else response.writeHead(Number(url.slice(1, 4)) || 200).end(`${url} ${headers.authorization?.split(' ')[1]}`)
})
let origin = ''
beforeAll(async () => {
  origin = `http://127.0.0.1:${await listenOnLoopback(server)}`
})
afterAll(() => {
  server.close()
  kdr.remove()
})

const read = (action: string, env: Record<string, string> = {}) => {
  writeFileSync(file, `steps:\n  - title: Try it\n    before: run\n    effect: notify\n    ${action}\n`)
  const secrets: string[] = []
  const request = { file, env, cwd: '/', registerSecrets: (more: readonly string[]) => void secrets.push(...more) }
  return { steps: resolveOwnSteps(loadConfig(request), null, request), secrets }
}

const execute = async (action: string, env: Record<string, string> = {}, signal = NO_ABORT) => {
  const { steps, secrets } = read(action, env)
  const executor = openOwnStepExecutor({ PATH: process.env['PATH'] })
  const { prepare } = steps.map(({ action }) => action)[0] as OwnCall
  const call = prepare()
  executor.check(call)
  const result = await executor.execute(call, FACTS, { signal, onStart: () => {} })
  return { ...result, shown: createRedactor(secrets)(result.output) }
}

describe('a user-defined step that runs a command', () => {
  it("receives the run's details on stdin and in environment variables, and its arguments without shell expansion", async () => {
    writeFileSync(join(kdr.home, 'say'), '#!/bin/sh\ncat > input\nprintf "%s|" "$KDR_DETAIL" "$KEY" "$@"', {
      mode: 0o755,
    })
    const result = await execute("command: [./say, '', $KDR_CLUSTER, ' x']\n    env: { KEY: { env: K } }", {
      K: 'hunter2',
    })
    expect(result).toMatchObject({ state: 'done', output: `${ODD}|hunter2||$KDR_CLUSTER| x|` })
    expect(result.shown).not.toContain('hunter2')
    expect(JSON.parse(readFileSync(join(kdr.home, 'input'), 'utf8'))).toEqual({ schema: 'kdr/step/1', ...FACTS })
    expect(existsSync(join(kdr.home, 'hit'))).toBe(false)
  })

  it('leaves a service running that goes on writing, and keeps no half-written line of it', async () => {
    const service = 'until [ -e go ]; do sleep 0.1; done; printf ter2; seq 200000 && seq 200000 >&2 && touch finished'
    const script = `echo started; printf hun; (${service}) &`
    const result = await execute(`command: [sh, -c, '${script}']\n    env: { KEY: { env: K } }`, { K: 'hunter2' })
    expect(result).toMatchObject({ state: 'done', output: 'started\n' })

    writeFileSync(join(kdr.home, 'go'), '')
    await expect.poll(() => existsSync(join(kdr.home, 'finished')), { timeout: 30_000 }).toBe(true)
  })

  it('fails if the command exits with a non-zero code, or if the program does not exist', async () => {
    expect(await execute("command: [sh, -c, 'echo no >&2; exit 3']")).toMatchObject({ state: 'failed', output: 'no\n' })
    await expect(execute('command: say')).rejects.toThrow('is not in the PATH')
  })

  it('is killed at its timeout together with its child processes, even if they ignore SIGTERM', async () => {
    const limit = new AbortController()
    const pid = join(kdr.home, 'pid')
    const running = execute(
      `command: [sh, -c, '(trap "" TERM; sh -c ''echo $$ > pid; exec sleep 99'') & wait']`,
      {},
      limit.signal,
    )
    await expect.poll(() => existsSync(pid) && readFileSync(pid, 'utf8'), { timeout: 20_000 }).toMatch(/\d\n/)
    limit.abort()
    expect(await running).toMatchObject({ state: 'timeout' })
    await expect.poll(() => readProcessStart(Number(readFileSync(pid, 'utf8'))), { timeout: 20_000 }).toBeNull()
  })
})

describe('a user-defined step that sends an HTTP request', () => {
  it("sends the configured headers and secrets, and a body with the run's details filled in", async () => {
    const body = "{ text: '{{cluster}}: {{detail}}', x-empty: null, key: { env: K } }"
    const http = `http: { url: { env: U }, method: put, token: { env: T }, headers: { x-team: a }, body: ${body} }`
    const { state, shown } = await execute(http, { U: `${origin}/hooks/abc`, T: 'hunter2', K: 'swordfish' })
    expect([state, shown]).toEqual(['done', '‹redacted› ‹redacted›'])
    expect(requests.at(-1)).toMatchObject({
      method: 'PUT',
      headers: { authorization: 'Bearer hunter2', 'x-team': 'a', 'content-type': 'application/json' },
      body: JSON.stringify({ text: `prod: ${ODD}`, 'x-empty': null, key: 'swordfish' }),
    })
    await execute(`http: { url: '${origin}', body: '{"text": "{{detail}}"}' }`)
    expect(JSON.parse(requests.at(-1)?.body ?? '')).toEqual({ text: ODD })
  })

  it('counts as failed after a redirect, a 500 or a refused connection, but has an unknown outcome after a 504 or a dropped connection', async () => {
    const urls = [
      `${origin}/302`,
      `${origin}/500`,
      `http://${await findClosedAddress()}`,
      `${origin}/504`,
      `${origin}/cut`,
    ]
    const states = []
    for (const url of urls) states.push((await execute(`http: { url: '${url}' }`)).state)
    expect(states).toEqual(['failed', 'failed', 'failed', 'unknown', 'unknown'])
  })
})

it.each([
  ['command: ./switch dns', 'kdr uses no shell'],
  ['command: [sleep, 5]', 'in quotes'],
  ["command: [echo, '{{cluster}}']", 'read $KDR_CLUSTER'],
  ['command: [a]\n    manual: b', 'only one of them'],
  ['command: [a]\n    after: run', 'before or after'],
  ['command: [a]\n    when: always', 'after: run'],
  ["manual: 'on {{clustr}}'", 'did you mean cluster'],
  ['http: { url: "http://a", body: { text: {{cluster}} } }', 'put the text in quotes'],
  ['http: { url: "http://a", headers: { X-Api-Key: abcd } }', 'has a secret in the header'],
  ['manual: a\n  - { title: Try it, after: run, effect: read, manual: b }', 'an id of its own'],
])('rejects a user-defined step that is configured with %s', (action, message) =>
  expect(() => read(action)).toThrow(message),
)

it('no built-in step has the same id as a phase of its runbook, so "before:" and "after:" in a user-defined step are unambiguous', async () => {
  for (const { names, parts } of await listRunbookOutlines()) {
    const phases = ['run', ...parts.flatMap(({ kind, id }) => (kind === 'phase' ? [id] : []))]
    const places = listPlaces(parts).filter(({ id }) => phases.includes(id))
    expect(
      places.map(({ id }) => id),
      names[0],
    ).toEqual(phases.slice(1))
  }
})

describe('the commands that check and show user-defined steps', () => {
  const configure = (place: string) =>
    writeFileSync(file, `steps:\n  - { title: Drain it, effect: change, command: [./drain], ${place} }\n`)

  it('suggest the nearest step id for a typo in "before:", and warn of a missing program', async () => {
    configure('before: start-brokr')
    expect(await kdr(['config', 'check'], { COLUMNS: '300' })).toMatchObject({
      code: 2,
      err: expect.stringContaining('did you mean start-broker?'),
    })
    configure('before: start-broker, scenarios: [multi-broker, restore]')
    expect((await kdr(['config', 'check'])).err).toContain('steps.0.before: restore-backup has no phase')
    configure('before: start-broker')
    expect(await kdr(['config', 'check'])).toMatchObject({ code: 0, err: expect.stringContaining('would fail') })
  })

  it('include the user-defined steps of the only configured cluster pair in kdr show failover', async () => {
    const steps = [{ title: 'Switch DNS', after: 'redirect', effect: 'change', manual: 'Do it.' }]
    writeFileSync(file, JSON.stringify({ pairs: { shop: { clusters: { a: 'x', b: 'y' }, mirror: 'manual', steps } } }))
    expect((await kdr(['show', 'failover', '--offline'])).out).toMatch(/## \d\. Redirect the clients\n[^#]*Switch DNS/)
  })

  it('list a user-defined step at its configured position in kdr config steps and kdr show', async () => {
    configure('before: start-broker')
    expect((await kdr(['config', 'steps', 'multi-broker'])).out).toMatch(
      /\+ drain-it +Drain it \(repeated\)\n +start-broker /,
    )
    expect((await kdr(['show', 'single-broker', '--offline'])).out).toMatch(
      /\*\*Drain it\*\* \(change: asks y\/N[^*]*\.\/drain/,
    )
  })
})
