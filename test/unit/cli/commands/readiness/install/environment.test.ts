// The files of kdr readiness install work as printed, whatever else is in the operator's environment.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { afterAll, expect, it } from 'vitest'
import { parseAllDocuments } from 'yaml'
import { parseConfig } from '../../../../../../src/config/parse.ts'
import { createKdrRunner } from '../../../../../helpers/kdr.ts'

const kdr = createKdrRunner()
afterAll(() => kdr.remove())
const sasl = {
  mechanism: 'oauthbearer',
  tokenUrl: 'https://login.invalid/token',
  clientId: 'kdr',
  clientSecret: { env: 'LOGIN' },
}
writeFileSync(
  join(kdr.home, 'kdr.yaml'),
  JSON.stringify({
    backup: { store: 'az://backups/prod', retryTimeout: '30m', protect: { every: '20s' } },
    clusters: { tokens: { kafka: { sasl }, platform: { kubernetes: { namespace: 'streaming' } } } },
  }),
)
const FOR_KUBERNETES = '--run-as 10001 --cpu-limit 1 --mesh skip'

const install = async (flags: string, env = {}): Promise<string> => {
  const { code, out, err } = await kdr(['readiness', 'install', 'protect', ...flags.split(' ')], {
    LOGIN: 'x7Kq2p',
    ...env,
  })
  expect(code, err).toBe(0)
  expect(out).not.toMatch(/redacted|x7Kq2p/)
  return out
}

it.each([FOR_KUBERNETES, '--for systemd'])(
  'kdr readiness install prints the same files whichever unrelated secrets are in the environment: %s',
  async (flags) => {
    const plain = await install(flags)
    const values = fc.array(fc.constantFrom(...plain.split(/\s+/), ...plain.split('\n')), { minLength: 50 })
    const property = fc.property(values, async (all) => {
      const env = Object.fromEntries(['prod', ...all].map((value, at) => [`APP${at}_TOKEN`, value]))
      expect(await install(flags, env)).toBe(plain)
    })
    await fc.assert(property, { numRuns: 2, endOnFailure: true })
  },
)

it('kdr readiness install copies the configured durations, and the Azure storage account from the environment, into the configuration of its pods', async () => {
  const documents = parseAllDocuments(await install(FOR_KUBERNETES, { AZURE_STORAGE_ACCOUNT: 'acme' }))
  const text = documents.map((each) => each.toJS().data?.['config.yaml']).find(Boolean)
  expect(parseConfig(text, 'config.yaml', () => {}).clusters?.['tokens']?.backup).toMatchObject({
    retryTimeout: 1_800_000,
    protect: { every: 20_000 },
    azure: { account: 'acme' },
  })
})
