// Workload identities of Azure and Google, against a token server of this test behind a private authority.

import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer, type Server } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { createKdrRunner } from '../helpers/kdr.ts'

const REFUSAL = 'AADSTS700213: no federated identity matches this service account'
const kdr = createKdrRunner()
const inHome = (name: string) => join(kdr.home, name)
let server: Server
let url: string

beforeAll(async () => {
  const request = 'req -x509 -newkey rsa:2048 -nodes -subj /CN=login -addext subjectAltName=IP:127.0.0.1'
  execFileSync('openssl', [...request.split(' '), '-keyout', inHome('key'), '-out', inHome('cert')], {
    stdio: 'ignore',
  })
  server = createServer(
    { key: readFileSync(inHome('key')), cert: readFileSync(inHome('cert')) },
    (incoming, response) => {
      const issuer = `${url}/adfs`
      const [status, body] = incoming.url?.endsWith('openid-configuration')
        ? [200, { issuer, token_endpoint: `${issuer}/token`, authorization_endpoint: issuer, jwks_uri: issuer }]
        : [400, { error: 'invalid_client', error_description: REFUSAL }]
      response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body))
    },
  )
  await once(server.listen(0, '127.0.0.1'), 'listening')
  url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`
  const backup = { azure: { account: 'acme', endpoint: `${url}/acme` }, gcs: { endpoint: url } }
  const federation = { type: 'external_account', audience: 'kdr', subject_token_type: 'jwt', token_url: url }
  writeFileSync(inHome('kdr.yaml'), JSON.stringify({ backup }))
  writeFileSync(inHome('google.json'), JSON.stringify({ ...federation, credential_source: { file: inHome('jwt') } }))
  writeFileSync(inHome('jwt'), 'jwt')
})
afterAll(() => {
  server?.close()
  kdr.remove()
})

/** With the tenant adfs and one kind of credential, Azure's library asks only this server. */
const list = (store: string, env = {}) =>
  kdr(['backup', 'list', '--store', store], {
    AZURE_TOKEN_CREDENTIALS: 'WorkloadIdentityCredential',
    AZURE_AUTHORITY_HOST: url,
    AZURE_TENANT_ID: 'adfs',
    AZURE_CLIENT_ID: 'kdr',
    AZURE_FEDERATED_TOKEN_FILE: inHome('jwt'),
    GOOGLE_APPLICATION_CREDENTIALS: inHome('google.json'),
    METADATA_SERVER_DETECTION: 'none',
    ...env,
  })

it.each(['az://backups', 'gs://backups'])(
  'kdr trusts the certificates in SSL_CERT_FILE when it logs in to the backup store %s, and reports why the token server refuses the login',
  async (store) => {
    expect((await list(store, { SSL_CERT_FILE: inHome('cert') })).err).toContain(REFUSAL)
  },
)

it("advises checking TLS if the certificate of Azure's token server is not trusted", async () => {
  expect((await list('az://backups')).err).toContain('check the network and TLS to Entra ID')
})
