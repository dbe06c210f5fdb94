// Whether Node can use the certificates and the key of a configuration. It ignores a file of authorities that it cannot read, so only the first
// connection would fail, with an error about the server.
import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto'
import { usage } from '../errors.ts'
import type { Pem } from './references.ts'

const unusable = (path: string, why: string) => usage(`${path} ${why}`, 'give a PEM file', 'bad-config')

const certificateOf = (path: string, text: string): X509Certificate => {
  try {
    return new X509Certificate(text)
  } catch {
    throw unusable(path, 'is not a PEM certificate; export it from a Java keystore with keytool -exportcert -rfc')
  }
}

const keyOf = (path: string, text: string): KeyObject => {
  if (/BEGIN ENCRYPTED PRIVATE KEY|Proc-Type: 4,ENCRYPTED/.test(text))
    throw unusable(path, 'is encrypted, and the configuration has no setting for its passphrase')
  try {
    return createPrivateKey(text)
  } catch {
    throw unusable(path, 'is not a PEM private key')
  }
}

/** `path`: the setting that has `ca`, `cert` and `key`. Throws `bad-config`. */
export const checkPem = (path: string, { ca = null, cert = null, key = null }: Partial<Pem>): void => {
  if (ca !== null) certificateOf(`${path}.ca`, ca)
  const certificate = cert === null ? null : certificateOf(`${path}.cert`, cert)
  const privateKey = key === null ? null : keyOf(`${path}.key`, key)
  if (privateKey !== null && certificate?.checkPrivateKey(privateKey) === false) throw unusable(`${path}.key`, `does not belong to ${path}.cert`)
}
