// What the secured node needs for Kerberos and OAuth: a real KDC, and a token server that signs JWTs.
import { execFileSync, spawn } from 'node:child_process'
import { generateKeyPairSync, sign } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { loadKerberos } from '../../src/adapters/kafka/connection/kerberos.ts'
import { findProgram } from '../../src/adapters/system/programs.ts'
import type { KeyFiles } from '../helpers/key-files.ts'
import { findFreePorts } from '../real/harness.ts'
import { LOGIN_PASSWORD, type NodeExtension } from './secured-node.ts'

const PATH = `${process.env['PATH']}:/usr/sbin`
export const KERBEROS_MODULE = 'com.sun.security.auth.module.Krb5LoginModule'
export const OAUTH_MODULE = 'org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule'

export const hasKerberosPackage = (): boolean => {
  try {
    return Boolean(loadKerberos())
  } catch {
    return false
  }
}

/** Why Kerberos cannot be tested on this machine; null: it can. */
export const findKerberosObstacle = (): string | null => {
  const missing = ['krb5kdc', 'kadmin.local', 'kinit'].find((name) => findProgram(name, PATH.split(':')) === null)
  if (missing !== undefined) return `${missing} is not installed`
  return hasKerberosPackage() ? null : 'the optional package kerberos is not built'
}

/** The variables for the KDC of `withKdc`, and for a ticket cache of this name. */
export const kerberosEnv = ({ file }: KeyFiles, cache: string) => ({
  KRB5_CONFIG: file('krb5.conf'),
  KRB5CCNAME: `FILE:${file(cache)}`,
})

/** Puts a ticket of kdr into the cache. */
export const runKinit = (keys: KeyFiles, cache: string): void =>
  void execFileSync('kinit', ['-kt', keys.file('kdr.keytab'), 'kdr'], { env: { PATH, ...kerberosEnv(keys, cache) } })

/**
 * The listeners KERBEROS, with sessions of 4 s, and KERBEROSTLS. Writes `krb5.conf`, `kdr.keytab`, and `brief.keytab`
 * for kdr/brief, whose tickets last 10 s.
 */
export const withKdc: NodeExtension = async ({ file, write }) => {
  const kdc = `127.0.0.1:${(await findFreePorts(1))[0]}`
  const client = ['default_realm=KDR.TEST', 'dns_lookup_kdc=false', 'dns_canonicalize_hostname=false', 'rdns=false']
  const database = [`database_name=${file('principals')}`, `key_stash_file=${file('stash')}`]
  const realm = (lines: readonly string[]) => ['[realms]', 'KDR.TEST = {', ...lines, '}\n']
  const env = {
    PATH,
    KRB5_CONFIG: write(
      'krb5.conf',
      ['[libdefaults]', ...client, 'udp_preference_limit=1', ...realm([`kdc=${kdc}`])].join('\n'),
    ),
    KRB5_KDC_PROFILE: write(
      'kdc.conf',
      ['[kdcdefaults]', `kdc_listen=${kdc}`, `kdc_tcp_listen=${kdc}`, ...realm(database)].join('\n'),
    ),
  }
  execFileSync('kdb5_util', ['create', '-s', '-P', LOGIN_PASSWORD], { env, stdio: 'pipe' })
  const commands = Object.entries({ broker: 'kafka/localhost', kdr: 'kdr', brief: 'kdr/brief' }).flatMap(
    ([name, principal]) => [
      `addprinc -randkey ${name === 'brief' ? '-maxlife 10s ' : ''}${principal}`,
      `ktadd -k ${file(`${name}.keytab`)} ${principal}`,
    ],
  )
  execFileSync('kadmin.local', { env, input: `${commands.join('\n')}\n`, stdio: 'pipe' })
  const server = spawn('krb5kdc', ['-n'], { env, stdio: 'ignore' })
  const ended = once(server, 'close')
  const login = `useKeyTab=true storeKey=true keyTab="${file('broker.keytab')}" principal="kafka/localhost@KDR.TEST"`
  return {
    listeners: { KERBEROS: 'SASL_PLAINTEXT', KERBEROSTLS: 'SASL_SSL' },
    properties: [
      'sasl.kerberos.service.name=kafka',
      'listener.name.kerberos.gssapi.connections.max.reauth.ms=4000',
      ...['kerberos', 'kerberostls'].flatMap((listener) => [
        `listener.name.${listener}.sasl.enabled.mechanisms=GSSAPI`,
        `listener.name.${listener}.gssapi.sasl.jaas.config=${KERBEROS_MODULE} required ${login};`,
      ]),
    ],
    javaOptions: [`-Djava.security.krb5.conf=${env.KRB5_CONFIG}`],
    stop: () => server.kill('SIGKILL') && ended,
  }
}

/** URL-encoding would change it. */
export const CLIENT_SECRET = `${LOGIN_PASSWORD}+&`
const TOKEN_SECONDS = 10

/** The times of each client's requests. */
export const tokenRequests = new Map<string, number[]>()

/** Until when the server fails all requests of a client. */
export const tokenOutages = new Map<string, number>()

/**
 * The listener OAUTH. Its tokens last 10 s, and their server fails every third request of a client. The client
 * `changing` gets tokens for two principals in turn. Writes `token.url`. The server has the broker's certificate.
 */
export const withTokenServer: NodeExtension = async ({ read, write }) => {
  const { publicKey, privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 })
  const jwks = `file:${write('jwks.json', JSON.stringify({ keys: [{ ...publicKey.export({ format: 'jwk' }), kid: '1' }] }))}`
  const issue = (sub: string): string => {
    const iat = Math.floor(Date.now() / 1000)
    const parts = [
      { alg: 'RS256', kid: '1' },
      { sub, iat, exp: iat + TOKEN_SECONDS, iss: 'test', aud: 'kafka' },
    ]
    const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.')
    return `${signed}.${sign('sha256', Buffer.from(signed), privateKey).toString('base64url')}`
  }
  const server = createServer({ key: read('broker.key'), cert: read('broker.chain.pem') }, (request, response) => {
    const [client = '', secret] = atob(request.headers.authorization?.slice('Basic '.length) ?? '').split(':')
    const times = [...(tokenRequests.get(client) ?? []), Date.now()]
    tokenRequests.set(client, times)
    const subject = client === 'changing' && times.length % 3 === 2 ? 'CN=kdr' : 'kdr'
    if (secret !== CLIENT_SECRET) response.writeHead(401).end('{"error":"invalid_client"}')
    else if (times.length % 3 === 0 || Date.now() < (tokenOutages.get(client) ?? 0)) response.writeHead(503).end('busy')
    else response.end(JSON.stringify({ access_token: issue(subject), expires_in: TOKEN_SECONDS }))
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  write('token.url', `https://localhost:${(server.address() as AddressInfo).port}/token`)
  const settings = [
    `sasl.jaas.config=${OAUTH_MODULE} required unsecuredLoginStringClaim_sub="broker";`,
    'sasl.server.callback.handler.class=org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler',
    'connections.max.reauth.ms=3600000',
  ]
  return {
    listeners: { OAUTH: 'SASL_PLAINTEXT' },
    properties: [
      'listener.name.oauth.sasl.enabled.mechanisms=OAUTHBEARER',
      ...settings.map((setting) => `listener.name.oauth.oauthbearer.${setting}`),
      `sasl.oauthbearer.jwks.endpoint.url=${jwks}`,
      'sasl.oauthbearer.clock.skew.seconds=0',
      'sasl.oauthbearer.expected.issuer=test',
      'sasl.oauthbearer.expected.audience=kafka',
    ],
    javaOptions: [`-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=${jwks}`],
    stop: () => server.close(),
  }
}
