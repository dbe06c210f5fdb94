// The built kdr follows the settings of the AWS CLI. One loopback server with a private certificate plays S3 and SSO.
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:https'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { createKdrRunner } from '../../../helpers/kdr.ts'
import { listenDuringTest } from '../../../helpers/local-server.ts'
import { createSuiteFolder } from '../../../helpers/temp-folder.ts'

const home = createSuiteFolder('aws')
const kdr = createKdrRunner(home)
const args = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=s3 -keyout key -out cert'
execFileSync('openssl', [...args.split(' '), '-addext', 'subjectAltName=DNS:localhost'], { cwd: home, stdio: 'pipe' })
const AWS_CA_BUNDLE = join(home, 'cert')
mkdirSync(join(home, '.aws/sso/cache'), { recursive: true })

const KEYS = 'aws_access_key_id = PROFILEKEY\naws_secret_access_key = pr0file-s3cret\n'
const SSO = `sso_session = corp
sso_account_id = 1
sso_role_name = ops
[sso-session corp]
sso_start_url = URL
sso_region = eu-west-1
`

const logIn = (expiresAt: string) =>
  writeFileSync(
    join(home, `.aws/sso/cache/${createHash('sha1').update('corp').digest('hex')}.json`),
    JSON.stringify({ accessToken: 'sso-t0ken', expiresAt }),
  )

/** Lists the backups with the profile `prod`. `signers` has the bucket, key and region of the requests to S3. */
const list = async (profile: string, env: Readonly<Record<string, string>> = { AWS_CA_BUNDLE }) => {
  const signers = new Set<string>()
  const tls = { key: readFileSync(join(home, 'key')), cert: readFileSync(AWS_CA_BUNDLE) }
  const server = createServer(tls, ({ url = '', headers }, response) => {
    const roleCredentials = { accessKeyId: 'SSOKEY', secretAccessKey: 's', sessionToken: 't', expiration: 2 ** 42 }
    if (url.startsWith('/federation')) return response.end(JSON.stringify({ roleCredentials }))
    const [, key, region] = /Credential=(\w+)\/\d+\/([\w-]+)/.exec(headers.authorization ?? '') ?? []
    signers.add(`${url.split('/')[1]} ${key} ${region}`)
    return response.end('<ListBucketResult></ListBucketResult>')
  })
  const url = `https://localhost:${await listenDuringTest(server)}`
  writeFileSync(join(home, '.aws/config'), `[profile prod]\nregion = eu-north-1\n${profile.replaceAll('URL', url)}`)
  // The proxy keeps a request on this machine if kdr misses the endpoint.
  const fixed = {
    AWS_PROFILE: 'prod',
    AWS_EC2_METADATA_DISABLED: 'true',
    AWS_ENDPOINT_URL_SSO: url,
    AWS_ENDPOINT_URL_SSO_OIDC: url,
    HTTPS_PROXY: url,
  }
  const { err } = await kdr(['backup', 'list', '--store', 's3://backups'], { ...fixed, ...env })
  return { signers: [...signers], err: err.replace(/\s+/g, ' ') }
}

it("uses AWS_CA_BUNDLE, AWS_DEFAULT_REGION and the profile's endpoint, and prefers the profile to access keys", async () => {
  const keys = { AWS_ACCESS_KEY_ID: 'ENVKEY', AWS_SECRET_ACCESS_KEY: 'env-s3cret' }
  const { signers, err } = await list(`endpoint_url = URL\n${KEYS}`, {
    AWS_CA_BUNDLE,
    AWS_DEFAULT_REGION: 'ap-south-1',
    ...keys,
  })
  expect(signers).toEqual(['backups PROFILEKEY ap-south-1'])
  expect(err).not.toContain('WARNING')
})

it('uses ca_bundle, also for SSO, and the endpoint of a services section', async () => {
  logIn('2100-01-01T00:00:00Z')
  const profile = `ca_bundle = ${AWS_CA_BUNDLE}\nservices = own\n${SSO}[services own]\ns3 =\n  endpoint_url = URL\n`
  expect((await list(profile, {})).signers).toEqual(['backups SSOKEY eu-north-1'])
})

it.each([
  [
    'an expired SSO session',
    SSO,
    /could not log in to AWS \(the SSO session has expired.*aws sso login --profile prod/,
  ],
  [
    'a role on an expired session',
    `role_arn = r\nsource_profile = base\n[profile base]\n${SSO}`,
    /aws sso login --profile base/,
  ],
  [
    'MFA',
    `role_arn = r\nmfa_serial = m\nsource_profile = base\n[profile base]\n${KEYS}`,
    /export-credentials --profile prod/,
  ],
  ['a profile without credentials', '', /only after unset AWS_PROFILE/],
  ['a missing bundle', `ca_bundle = gone\n${KEYS}`, /cannot read the CA bundle gone/],
  ['an unknown authority', KEYS, /S3 at https:\/\/localhost.*AWS_CA_BUNDLE/],
])('says what to do about %s', async (_, profile, advice) => {
  logIn('2020-01-01T00:00:00Z')
  expect(await list(`endpoint_url = URL\n${profile}`, {})).toEqual({ signers: [], err: expect.stringMatching(advice) })
})
