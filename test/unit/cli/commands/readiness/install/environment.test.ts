// The files of kdr readiness install work as printed, whatever else is in the operator's environment.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { afterAll, describe, expect, it } from 'vitest'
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

describe('the variables that say where an S3 bucket is', () => {
  const installForS3 = async (variables: Readonly<Record<string, string>>) => {
    const flags = ['--store', 's3://backups/prod', ...FOR_KUBERNETES.split(' ')]
    const { code, out, err } = await kdr(['readiness', 'install', 'protect', ...flags], {
      LOGIN: 'x7Kq2p',
      ...variables,
    })
    expect(code, err).toBe(0)
    const deployments = parseAllDocuments(out)
      .map((each) => each.toJS())
      .filter(({ kind }) => kind === 'Deployment')
    expect(deployments).toHaveLength(2)
    const pods = deployments.map(({ spec }) => spec.template.spec.containers[0].env)
    return { out, pods, err: err.replaceAll(/\s+/g, ' ') }
  }

  it('reach every printed pod, and the keys reach it only through the Secret', async () => {
    const { out, err, pods } = await installForS3({
      AWS_REGION: 'eu-north-1',
      AWS_ENDPOINT_URL: 'https://s3.invalid:9000',
      AWS_ACCESS_KEY_ID: 'AKIAQ7R2',
      AWS_SECRET_ACCESS_KEY: 'w9Zt4kLm',
    })
    for (const env of pods) {
      expect(env).toContainEqual({ name: 'AWS_REGION', value: 'eu-north-1' })
      expect(env).toContainEqual({ name: 'AWS_ENDPOINT_URL', value: 'https://s3.invalid:9000' })
    }
    expect(out + err).not.toMatch(/AKIAQ7R2|w9Zt4kLm/)
    expect(err).toContain('the pods get AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY only from the Secret kdr')
  })

  it('are left out if they are not set, so that a cloud role can set them', async () => {
    expect((await installForS3({})).out).not.toMatch(/AWS_REGION|AWS_ENDPOINT/)
  })

  it('come from the AWS profile if only that names the server', async () => {
    const profile = join(kdr.home, 'aws-config')
    writeFileSync(profile, '[default]\nregion = garage\nendpoint_url = https://s3.invalid\n')
    const [env] = (await installForS3({ AWS_CONFIG_FILE: profile })).pods
    expect(env).toContainEqual({ name: 'AWS_ENDPOINT_URL_S3', value: 'https://s3.invalid' })
    expect(env).toContainEqual({ name: 'AWS_REGION', value: 'garage' })
  })

  it('must be in the Secret if the address has a login', async () => {
    const { out, err, pods } = await installForS3({ AWS_ENDPOINT_URL: 'https://ann:p4ssW0rd@s3.invalid' })
    const secretKeyRef = { name: 'kdr', key: 'AWS_ENDPOINT_URL', optional: false }
    expect(pods[0]).toContainEqual({ name: 'AWS_ENDPOINT_URL', valueFrom: { secretKeyRef } })
    expect(out).toContain('--from-literal=AWS_ENDPOINT_URL""="$AWS_ENDPOINT_URL"')
    expect(out + err).not.toContain('p4ssW0rd')
  })

  it('are named in a warning if they cannot work in a pod', async () => {
    const { err } = await installForS3({
      AWS_ENDPOINT_URL: 'http://localhost:9000',
      AWS_PROFILE: 'ops',
      AWS_CA_BUNDLE: '/ca.pem',
    })
    expect(err).toContain('AWS_ENDPOINT_URL names this machine')
    expect(err).toContain('the pods do not get these variables of this machine: AWS_PROFILE, AWS_CA_BUNDLE')
  })
})
