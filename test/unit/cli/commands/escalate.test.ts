// kdr contacts and kdr escalate: who is called, what they get, and what a person sees if it does not arrive.
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import path from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { createKdrRunner, type KdrRunner } from '../../../helpers/kdr.ts'
import { getPort, listenOnLoopback } from '../../../helpers/local-server.ts'

const heard: { readonly url: string | undefined; readonly body: string }[] = []
const server = createServer(async (request, response) => {
  const chunks: Buffer[] = []
  for await (const chunk of request) chunks.push(chunk as Buffer)
  heard.push({ url: request.url, body: Buffer.concat(chunks).toString('utf8') })
  const isFirst = heard.filter(({ url }) => url === request.url).length === 1
  if (request.url === '/v2/enqueue' && isFirst) response.writeHead(429, { 'retry-after': '1' }).end()
  else response.writeHead(request.url === '/broken' ? 404 : 204).end()
})
let kdr: KdrRunner

beforeAll(async () => {
  kdr = createKdrRunner()
  const url = `http://127.0.0.1:${await listenOnLoopback(server)}`
  const levels = [
    {
      role: 'On call',
      contacts: ['a@example.com'],
      notify: [{ webhook: `${url}/works` }, { webhook: `${url}/broken` }],
    },
    { role: 'Boss', contacts: ['+49 30 1234567'] },
  ]
  writeFileSync(path.join(kdr.home, 'kdr.yaml'), JSON.stringify({ escalation: { levels } }))
  const pagers = ['On call', 'Boss'].map((role) => ({
    role,
    contacts: ['a@example.com'],
    notify: [{ pagerduty: { env: 'PAGER' }, url }],
  }))
  writeFileSync(path.join(kdr.home, 'pagers.yaml'), JSON.stringify({ escalation: { levels: pagers } }))
})
afterAll(() => {
  server.close()
  kdr.remove()
})

it('kdr contacts lists the contacts of each escalation level, and says when kdr notifies them', async () => {
  const { code, out } = await kdr(['contacts'])
  expect(code).toBe(0)
  expect(out).toMatch(
    /1\. On call\n +a@example\.com\n +kdr calls at 50 % of the time target: .*\n[\s\S]*2\. Boss\n +\+49 30 1234567\n +kdr does not call them/,
  )
})

it('kdr escalate --dry-run sends nothing, and shows what it would send', async () => {
  const { code, out } = await kdr(['escalate', '--dry-run', 'Please join'])
  expect([code, heard]).toEqual([0, []])
  expect(out).toMatch(/^On call, .*would get "Please join"/m)
})

it('kdr escalate --test sends a message to each webhook, and reports which deliveries have failed', async () => {
  const { code, out } = await kdr(['escalate', '--test'])
  expect(code).toBe(1)
  expect(heard.map(({ url }) => url).sort()).toEqual(['/broken', '/works'])
  for (const { body } of heard) expect(JSON.parse(body)).toMatchObject({ schema: 'kdr/page/1', cause: 'test' })
  expect(out).toMatch(/: delivered$[\s\S]*NOT delivered: .*404/m)
  expect((await kdr(['runs', 'show'])).out).toMatch(/1 of 2 messages delivered/)
})

it('kdr escalate opens a separate PagerDuty alert for each message and level, and resolves only the test alerts', async () => {
  heard.length = 0
  const escalate = (...args: readonly string[]) =>
    kdr(['escalate', '--config', 'pagers.yaml', ...args], { PAGER: 'R0UTE' })
  expect(await escalate('--test', '--role', 'all')).toMatchObject({
    code: 0,
    out: expect.stringContaining('Boss, PagerDuty: delivered, and its alert is resolved'),
  })
  for (const text of ['Please join', 'Please join now']) expect((await escalate(text)).code).toBe(0)
  const actions = new Map<string, string[]>()
  for (const { body } of heard.slice(1)) {
    const { dedup_key: key, event_action: action } = JSON.parse(body)
    actions.set(key, [...(actions.get(key) ?? []), action])
  }
  expect([...actions.values()]).toEqual([['trigger', 'resolve'], ['trigger', 'resolve'], ['trigger'], ['trigger']])
  const { out } = await kdr(['runs', 'list'])
  expect(out).toMatch(/escalate .* test delivered$/m)
  expect(out + (await kdr(['runs', 'list', '--output', 'json'])).out).not.toContain('recovered')
}, 60_000)

it('kdr escalate --test notifies Microsoft Teams and Jira Service Management, and closes the Jira alert again', async () => {
  const url = `http://127.0.0.1:${getPort(server)}`
  const notify = [{ teams: { env: 'TEAMS' } }, { jira: { env: 'JIRA' }, url: `${url}/jsm/ops/integration/v2/alerts` }]
  writeFileSync(path.join(kdr.home, 'jira.yaml'), JSON.stringify({ escalation: { levels: [{ role: 'A', notify }] } }))
  heard.length = 0
  const { code, out } = await kdr(['escalate', '--test', '--config', 'jira.yaml'], {
    TEAMS: `${url}/flow`,
    JIRA: 'k3y-of-jira',
  })
  expect(code, out).toBe(0)
  expect(out).toMatch(/Microsoft Teams: delivered\n.*Jira Service Management: delivered, and its alert is resolved/)
  expect(heard.map((request) => request.url).sort()).toEqual([
    '/flow',
    '/jsm/ops/integration/v2/alerts',
    expect.stringMatching(/^\/jsm\/ops\/integration\/v2\/alerts\/kdr-.*\/close\?identifierType=alias$/),
  ])
})
