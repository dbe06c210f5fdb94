// How kdr logs in to ZooKeeper: not at all, as a user of the scheme `digest`, or by SASL with DIGEST-MD5 (RFC 2831).
// Servers require DIGEST-MD5 where their JAAS section `Server` lists users.
import { createHash, randomBytes } from 'node:crypto'
import { errorMessage, KdrError } from '../../errors.ts'
import {
  encodeAddAuthRequest,
  encodeZkSaslRequest,
  type JuteReader,
  ZK_AUTH_FAILED,
  ZK_ERROR_NAMES,
  type ZkPipeline,
} from './protocol.ts'

interface ZooKeeperCredentials {
  readonly username: string
  readonly password: string
}

/** The digest-uri that every ZooKeeper server expects (SaslServer of ZooKeeperServer). */
const DIGEST_URI = 'zookeeper/zk-sasl-md5'
const NONCE_COUNT = '00000001'

/**
 * Encodes a name or password for hashing. A text that fits into Latin-1 is hashed as Latin-1, whatever charset was
 * agreed on (RFC 2831, 2.1.2.1).
 */
const encodeCredential = (text: string): Buffer =>
  Buffer.from(text, [...text].every((char) => char.charCodeAt(0) < 256) ? 'latin1' : 'utf8')

const md5 = (...parts: readonly (string | Buffer)[]): Buffer => {
  const hash = createHash('md5')
  for (const part of parts) hash.update(part)
  return hash.digest()
}

const quote = (text: string): string => `"${text.replace(/["\\]/g, '\\$&')}"`

const parseDigestFields = (challenge: string): ReadonlyMap<string, string> =>
  new Map(
    [...challenge.matchAll(/([\w-]+)=(?:"((?:[^"\\]|\\.)*)"|([^,]*))/g)].map(
      ([, key = '', text, bare = '']): [string, string] => [
        key,
        text === undefined ? bare : text.replace(/\\(.)/g, '$1'),
      ],
    ),
  )

interface DigestResponse {
  readonly response: string
  /** Returns whether the server's last message proves that it knows the password too. */
  readonly verifyServer: (last: string) => boolean
}

/** Computes the response to a server's challenge. Throws if the text is not a DIGEST-MD5 challenge. */
const answerDigestChallenge = (challenge: string, { username, password }: ZooKeeperCredentials): DigestResponse => {
  const cnonce = randomBytes(18).toString('base64')
  const fields = parseDigestFields(challenge)
  const nonce = fields.get('nonce')
  if (nonce === undefined) throw new Error('its challenge is not that of DIGEST-MD5')

  const realm = fields.get('realm') ?? ''
  const secret = md5(
    md5(encodeCredential(username), ':', encodeCredential(realm), ':', encodeCredential(password)),
    `:${nonce}:${cnonce}`,
  ).toString('hex')
  const proof = (verb: string) => {
    const requestHash = md5(`${verb}:${DIGEST_URI}`).toString('hex')
    return md5(`${secret}:${nonce}:${NONCE_COUNT}:${cnonce}:auth:${requestHash}`).toString('hex')
  }

  const response = [
    'charset=utf-8',
    `username=${quote(username)}`,
    `realm=${quote(realm)}`,
    `nonce=${quote(nonce)}`,
    `nc=${NONCE_COUNT}`,
    `cnonce=${quote(cnonce)}`,
    `digest-uri=${quote(DIGEST_URI)}`,
    'maxbuf=65536',
    `response=${proof('AUTHENTICATE')}`,
    'qop=auth',
  ].join(',')
  return { response, verifyServer: (last) => parseDigestFields(last).get('rspauth') === proof('') }
}

export interface ZooKeeperLogin {
  /** A user of the servers' JAAS section, with DigestLoginModule. */
  readonly sasl: ZooKeeperCredentials | null
  /** The user of `addauth digest user:password`. */
  readonly digest: ZooKeeperCredentials | null
}

export const ANONYMOUS_ZK_LOGIN: ZooKeeperLogin = { sasl: null, digest: null }

export const ZK_LOGIN_ERROR_CODE = 'zookeeper-login'

const loginRefusedError = (server: string, why: string): KdrError =>
  new KdrError(`ZooKeeper ${server} refused the login: ${why}`, {
    code: ZK_LOGIN_ERROR_CODE,
    exit: 'usage',
    hint:
      'check zookeeper.sasl and zookeeper.digest of the configuration: user, password and mechanism (DIGEST-MD5; ' +
      'Kerberos is not supported)',
  })

const sendLoginRequest = (
  server: string,
  pipeline: ZkPipeline,
  build: (xid: number) => Buffer,
  parse = (_: JuteReader) => '',
): Promise<string> =>
  new Promise((resolve, reject) => {
    const settle = (error: number, reader: JuteReader) => {
      if (error === 0) resolve(parse(reader))
      else
        reject(
          loginRefusedError(
            server,
            error === ZK_AUTH_FAILED ? 'wrong user or password' : (ZK_ERROR_NAMES[error] ?? `error ${error}`),
          ),
        )
    }
    pipeline.send(build, settle, reject)
  })

const readSaslToken = (reader: JuteReader): string => reader.buffer().toString('utf8')

const logInBySasl = async (server: string, pipeline: ZkPipeline, credentials: ZooKeeperCredentials): Promise<void> => {
  const exchange = (token: string) =>
    sendLoginRequest(server, pipeline, (xid) => encodeZkSaslRequest(xid, token), readSaslToken)
  // In DIGEST-MD5 the server speaks first, so an empty token asks for its challenge.
  const challenge = await exchange('')
  const { response, verifyServer } = await Promise.resolve()
    .then(() => answerDigestChallenge(challenge, credentials))
    .catch((error: unknown) => Promise.reject(loginRefusedError(server, errorMessage(error))))
  if (!verifyServer(await exchange(response)))
    throw loginRefusedError(server, 'it has not proved that it knows the password, too')
}

/** Logs in on a new session, before any read. Throws `zookeeper-login`, or the error that ended the connection. */
export const logInToZooKeeper = async (
  server: string,
  pipeline: ZkPipeline,
  { sasl, digest }: ZooKeeperLogin,
): Promise<void> => {
  if (sasl !== null) await logInBySasl(server, pipeline, sasl)
  if (digest !== null)
    await sendLoginRequest(server, pipeline, (xid) =>
      encodeAddAuthRequest(xid, 'digest', `${digest.username}:${digest.password}`),
    )
}
