// The Kerberos login (SASL GSSAPI, RFC 4752), by the machine's own Kerberos library. The optional package `kerberos`
// binds it. The library gets tickets with a keytab, and new ones before they expire; kdr keeps those in memory only.
import { createRequire } from 'node:module'
import { errorMessage, hasCode, KdrError, TransientError, usageError } from '../../../errors.ts'
import { type KerberosLogin, nameLoginSetting, type SaslConversation } from '../../../model/connection.ts'
import { createSerialQueue } from '../../../ports/async.ts'
import { setLibraryVariable } from '../../system/programs.ts'

/**
 * The part of the `kerberos` package that kdr uses, declared here because its own types may not be installed. All
 * messages are in base64.
 */
interface KerberosPackage {
  readonly GSS_MECH_OID_KRB5: number
  initializeClient(service: string, options: { principal?: string; mechOID: number }): Promise<GssContext>
}

interface GssContext {
  readonly contextComplete: boolean
  readonly username: string
  step(challenge: string): Promise<string | null>
  unwrap(challenge: string): Promise<string>
  wrap(challenge: string, options: { user: string }): Promise<string>
}

/** Loads the optional package `kerberos`. Throws `no-kerberos` (exit 2) with advice on how to install it. */
export const loadKerberos = (): KerberosPackage => {
  try {
    return createRequire(import.meta.url)('kerberos') as KerberosPackage
  } catch (error) {
    if (errorMessage(error).includes('Opening library'))
      throw usageError(
        'a Kerberos login needs the libraries of MIT Kerberos, which this machine lacks',
        'install libgssapi-krb5-2 (on RHEL: krb5-libs)',
        'no-kerberos',
      )
    const why = hasCode(error, 'MODULE_NOT_FOUND') ? 'is not installed' : `does not load: ${errorMessage(error)}`
    throw usageError(
      `a Kerberos login needs the optional npm package kerberos, which ${why}`,
      'install libkrb5-dev (on RHEL: krb5-devel), g++, make and python3. Then install kdr again ' +
        '(in a clone: npm ci), and let npm run install scripts',
      'no-kerberos',
    )
  }
}

const KDC_UNREACHABLE_PATTERN = /Cannot (?:contact any KDC|resolve network address)/

const adviseOnKerberosFailure = (reason: string, { keytab, spelling }: KerberosLogin): string => {
  if (KDC_UNREACHABLE_PATTERN.test(reason) || /Cannot find KDC|default realm|configuration file/i.test(reason))
    return 'Check the realm and its KDC in /etc/krb5.conf, or in the file that KRB5_CONFIG names.'
  if (reason.includes('Clock skew')) return "Set this machine's clock."
  if (/Server .*not found/.test(reason))
    return `Check ${nameLoginSetting('serviceName', spelling)}, and name brokers as their principals do.`
  const settings = nameLoginSetting('keytab', spelling)
  return keytab === null ? `Run kinit, or set ${settings}.` : `Check ${settings}; klist -k lists a keytab.`
}

const toKerberosError = (cause: unknown, login: KerberosLogin): KdrError => {
  // Drop the general status at the start of the library's message, which does not help.
  const status = errorMessage(cause).replace(/^[^:]*: (?=\S)(?!Unknown|Success)/, '')
  // The library's message names its ticket cache even if the key is missing from the keytab, so kdr rewords it.
  const lacksKey = login.keytab !== null && status.startsWith("Can't find client principal")
  const reason = lacksKey ? `${login.keytab} has no key for ${login.principal}` : status
  const options = { code: 'no-ticket' as const, hint: adviseOnKerberosFailure(reason, login), cause }
  const message = `Kerberos gave no ticket: ${reason}`
  return KDC_UNREACHABLE_PATTERN.test(reason) ? new TransientError(message, options) : new KdrError(message, options)
}

/**
 * Sets the environment variables that configure the Kerberos library. Tickets from a keytab go into a cache in memory,
 * so that they do not replace the user's own.
 */
const configureLibrary = ({ keytab, ticketCache, krb5Config, principal }: KerberosLogin): void => {
  setLibraryVariable('KRB5_CONFIG', krb5Config)
  setLibraryVariable('KRB5_CLIENT_KTNAME', keytab === null ? null : `FILE:${keytab}`)
  setLibraryVariable('KRB5CCNAME', keytab === null ? ticketCache : `MEMORY:kdr ${principal} ${keytab}`)
}

/**
 * Runs calls to the library one at a time. They share a ticket cache, and with a silent KDC, parallel calls would block
 * Node's whole thread pool.
 */
const enqueue = createSerialQueue()

/**
 * Returns a function that begins a Kerberos login to the broker on a given host, and throws `no-ticket` if it gets no
 * ticket. Throws `no-kerberos` at once if the package is missing.
 */
export const createKerberosLogin = (
  login: KerberosLogin,
  signal: AbortSignal,
): ((host: string) => Promise<SaslConversation>) => {
  const kerberos = loadKerberos()
  // The first login fixes the principal, so that a later kinit as another user does not change kdr's identity.
  let principal = login.principal ?? ''
  const callLibrary = <T>(work: () => Promise<T>): Promise<T> =>
    enqueue(() => {
      signal.throwIfAborted()
      configureLibrary(login)
      return work().catch((error: unknown) => Promise.reject(toKerberosError(error, login)))
    })
  const toBytes = (base64: string | null): Buffer => Buffer.from(base64 ?? '', 'base64')

  return async (host) => {
    const options = { principal, mechOID: kerberos.GSS_MECH_OID_KRB5 }
    const context = await callLibrary(() => kerberos.initializeClient(`${login.serviceName}@${host}`, options))
    let hasSentLastStep = false
    return {
      first: toBytes(await callLibrary(() => context.step(''))),
      next: async (bytes) => {
        const challenge = bytes.toString('base64')
        if (!context.contextComplete) return toBytes(await callLibrary(() => context.step(challenge)))
        if (hasSentLastStep) return null
        hasSentLastStep = true
        principal = context.username
        // In the last step, the broker offers SASL security layers. Kafka uses none, because it encrypts with TLS.
        return toBytes(
          await callLibrary(async () => context.wrap(await context.unwrap(challenge), { user: principal })),
        )
      },
    }
  }
}
