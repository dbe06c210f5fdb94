// Commands print and store no secret that a server repeats or that the configuration has in an address.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { createKdrRunner } from '../../../helpers/kdr.ts'
import { getPort, listenOnLoopback } from '../../../helpers/local-server.ts'

const HOOK_KEY = 'Xq7tR2mPz9Lk4Vb8Jd3Wn6Ys'
const kdr = createKdrRunner()

/** Repeats the path in an error page. Below /long, the key lies across the place where kdr cuts an answer. */
const server = createServer(({ url = '' }, response) => {
  const padding = url.startsWith('/long') ? 'sorry '.repeat(43) : ''
  response.writeHead(404).end(`${padding}<pre>Cannot POST ${url.replaceAll('/', '&#x2F;')}</pre>`)
})

beforeAll(() => listenOnLoopback(server))
afterAll(() => {
  server.close()
  kdr.remove()
})

const writeConfig = (settings: object): void => writeFileSync(join(kdr.home, 'kdr.yaml'), JSON.stringify(settings))

const toEscalation = (webhook: unknown) => ({ levels: [{ role: 'On call', contacts: ['a'], notify: [{ webhook }] }] })

const readJournals = (): string =>
  readdirSync(kdr.home, { recursive: true, encoding: 'utf8' })
    .filter((name) => name.includes('journal'))
    .map((name) => readFileSync(join(kdr.home, name), 'utf8'))
    .join('')

it.each(['hooks', 'long'])('redacts the webhook path /%s/KEY when an error page repeats it', async (folder) => {
  writeConfig({ escalation: toEscalation({ env: 'HOOK' }) })
  const HOOK = `http://127.0.0.1:${getPort(server)}/${folder}/${HOOK_KEY}`

  const { out, err } = await kdr(['escalate', '--test'], { HOOK })

  for (const text of [out + err, readJournals()]) {
    expect(text).toContain('answered 404')
    expect(text).not.toContain(HOOK_KEY.slice(0, 4))
  }
})

it.each(['text', 'json'])('redacts secrets inside URLs in the %s output of kdr config show', async (format) => {
  writeConfig({
    backup: { store: 's3://KEY:wJal/rXUt@backups/prod' },
    clusters: { east: { kafka: { bootstrap: ['127.0.0.1:1'] }, backup: { store: 'az://east?sv=1&sig=rXUt' } } },
    escalation: toEscalation(`https://hooks.example/${HOOK_KEY}`),
  })

  const { out } = await kdr(['config', 'show', '--output', format])

  expect(out).toContain('s3://…@backups/prod')
  expect(out).toContain('https://hooks.example/‹redacted›')
  expect(out).not.toContain('rXUt')
})

it('the error about a secret written directly in an HTTP header of the configuration is not itself garbled by redaction', async () => {
  const http = { url: 'https://chat.example', headers: { 'x-api-key': 'hunter22' } }
  writeConfig({ steps: [{ title: 'Tell the team', after: 'run', effect: 'notify', http }] })

  const { out, err } = await kdr(['config', 'check'])

  expect((out + err).replaceAll(/\s+/g, ' ')).toContain('x-api-key, which must be a reference: write { env: NAME }')
})
