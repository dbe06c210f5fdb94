// The authority of a cluster of the sweep, and the key stores that it issues. `openssl ca` can date one back.
import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'

const NEW_KEY = '-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
const OPENSSL_CA_CONFIG = `[ca]
default_ca=own
[own]
database=index
new_certs_dir=.
rand_serial=yes
unique_subject=no
default_md=sha256
policy=any
copy_extensions=copy
[any]
commonName=supplied
`

const runOpenssl = (folder: string, line: string): void =>
  void execFileSync('openssl', line.split(' '), { cwd: folder, stdio: 'pipe' })

/** Returns the path of its certificate. */
export const createAuthority = (folder: string, name = 'authority'): string => {
  writeFileSync(path.join(folder, 'index'), '')
  writeFileSync(path.join(folder, 'ca.conf'), OPENSSL_CA_CONFIG)
  runOpenssl(folder, `req -x509 ${NEW_KEY} -days 900 -subj /CN=${name} -keyout ${name}.key -out ${name}.pem`)
  return path.join(folder, `${name}.pem`)
}

export interface CertificateTerms {
  /** The options of `openssl ca` that say when it is valid. */
  readonly validity?: string
  readonly altName?: string
}

/** Returns a new key and its certificate, as PEM. */
export const issueKeyStore = (
  folder: string,
  { validity = '-days 400', altName = 'IP:127.0.0.1' }: CertificateTerms = {},
): string => {
  runOpenssl(folder, `req ${NEW_KEY} -subj /CN=kafka -addext subjectAltName=${altName} -keyout new.key -out request`)
  const signer = '-config ca.conf -cert authority.pem -keyfile authority.key'
  runOpenssl(folder, `ca -batch -notext ${signer} -in request -out new.pem ${validity}`)
  return ['new.key', 'new.pem'].map((name) => readFileSync(path.join(folder, name), 'utf8')).join('')
}
