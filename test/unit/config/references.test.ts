// Certificates and keys that no connection could use.
import { execFileSync } from 'node:child_process'
import { createPrivateKey, generateKeyPairSync } from 'node:crypto'
import { expect, it } from 'vitest'
import { validateTlsPem } from '../../../src/config/references.ts'

const both = execFileSync(
  'openssl',
  [
    'req',
    '-x509',
    '-newkey',
    'ec',
    '-pkeyopt',
    'ec_paramgen_curve:P-256',
    '-nodes',
    '-subj',
    '/CN=kdr',
    '-keyout',
    '-',
  ],
  {
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'ignore'],
  },
)
const encrypted = String(
  createPrivateKey(both).export({ type: 'pkcs8', format: 'pem', cipher: 'aes-256-cbc', passphrase: 'secret' }),
)
const other = String(
  generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey.export({ type: 'pkcs8', format: 'pem' }),
)

it('accepts a certificate with its key, also in one file', () => {
  expect(() => validateTlsPem('tls', { ca: both, cert: both, key: both })).not.toThrow()
})

it.each([
  ['a Java keystore', { ca: '\ufffd\ufffd\ufffd\ufffd\u0000\u0000\u0000\u0002' }, 'tls.ca is not a PEM certificate'],
  ['an encrypted key', { cert: both, key: encrypted }, 'tls.key is encrypted'],
  ['the key of another certificate', { cert: both, key: other }, 'tls.key does not belong to tls.cert'],
  ['a key that is none', { cert: both, key: 'key' }, 'tls.key is not a PEM private key'],
])('refuses %s', (_, pem, words) => expect(() => validateTlsPem('tls', pem)).toThrow(words))
