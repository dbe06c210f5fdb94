// Certificates as a company has them: a root, an issuing authority below it, and certificates for a broker and for kdr.
import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

export const STORE_PASSWORD = 'st0re-pa55'
export const KEY_PASSWORD = 'k3y-pa55'

export type KeyFiles = ReturnType<typeof createKeyFiles>

/**
 * Writes `root.pem`, `issuing.pem`, and for `broker` (localhost), `kdr` (RSA) and `kdr-ec`: NAME.key, NAME.pem and
 * NAME.chain.pem. `other` has signed itself.
 */
export const createKeyFiles = (folder: string) => {
  /** The line is split at spaces. */
  const run = (program: string) => (line: string) =>
    void execFileSync(program, line.split(' '), {
      cwd: folder,
      stdio: 'pipe',
      env: { ...process.env, LANG: 'C.UTF-8' },
    })
  const openssl = run('openssl')
  const file = (name: string): string => join(folder, name)
  const read = (...names: readonly string[]): string => names.map((name) => readFileSync(file(name), 'utf8')).join('')
  /** Returns the path. */
  const write = (name: string, content: string | Uint8Array): string => {
    writeFileSync(file(name), content)
    return file(name)
  }
  const EC = 'ec -pkeyopt ec_paramgen_curve:P-256'
  const sign = (name: string, subject: string, extension: string, { issuer = 'issuing', kind = EC, days = 2 } = {}) => {
    write('extension', extension)
    openssl(`req -newkey ${kind} -nodes -subj /CN=${subject} -keyout ${name}.key -out request`)
    openssl(
      `x509 -req -in request -CA ${issuer}.pem -CAkey ${issuer}.key -CAcreateserial -days ${days} -extfile extension -out ${name}.pem`,
    )
    write(`${name}.chain.pem`, read(`${name}.pem`, `${issuer}.pem`))
  }
  for (const name of ['root', 'other'])
    openssl(`req -x509 -newkey ${EC} -nodes -days 2 -subj /CN=${name} -keyout ${name}.key -out ${name}.pem`)
  sign('issuing', 'issuing', 'basicConstraints=critical,CA:TRUE\nkeyUsage=keyCertSign', { issuer: 'root' })
  sign('broker', 'broker', 'subjectAltName=DNS:localhost')
  sign('kdr', 'kdr', 'extendedKeyUsage=clientAuth', { kind: 'rsa:2048' })
  sign('kdr-ec', 'kdr', 'extendedKeyUsage=clientAuth')
  return {
    file,
    read,
    write,
    sign,
    openssl,
    keytool: (line: string) => run('keytool')(`-J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -noprompt ${line}`),
    /** Writes the key and the chain of `owner` with OpenSSL, and returns the path. */
    exportPkcs12: (name: string, owner = 'kdr', options = `-passout pass:${STORE_PASSWORD}`): string => {
      openssl(`pkcs12 -export -in ${owner}.chain.pem -inkey ${owner}.key -name kdr -out ${name} ${options}`)
      return file(name)
    },
  }
}
