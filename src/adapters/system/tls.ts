// TLS for every connection that kdr opens itself: which authorities it trusts, the handshake over a platform's stream,
// and what a failed handshake means.
import { X509Certificate } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'
import { isIP } from 'node:net'
import { delimiter, join } from 'node:path'
import type { Duplex } from 'node:stream'
import tls, { connect, createSecureContext, type PeerCertificate, type SecureContext, type TLSSocket } from 'node:tls'
import { compact, omitUndefined, unique } from '../../collections.ts'
import { errorCode, errorMessage } from '../../errors.ts'
import { formatInstant } from '../../units.ts'

export interface TlsSettings {
  /**
   * The trusted authorities and the client's certificate and key, as PEM. Without `ca`, kdr trusts the system's
   * authorities. Without `cert`, it shows no client certificate.
   */
  readonly ca?: string | null | undefined
  readonly cert?: string | null | undefined
  readonly key?: string | null | undefined
  /** Skips the check of the server's host name, as an empty ssl.endpoint.identification.algorithm does. */
  readonly anyHost?: true | undefined
}

/** The files of certificate authorities on Debian and Alpine, Red Hat, SUSE, and macOS and the BSDs, in that order. */
const SYSTEM_CA_FILES = [
  '/etc/ssl/certs/ca-certificates.crt',
  '/etc/pki/tls/certs/ca-bundle.crt',
  '/etc/ssl/ca-bundle.pem',
  '/etc/ssl/cert.pem',
]

/**
 * Returns the result of `read`, or an empty list if it fails. Like OpenSSL, kdr ignores a file or folder of authorities
 * that it cannot read.
 */
const readOrNothing = (read: () => readonly string[]): readonly string[] => {
  try {
    return read()
  } catch {
    return []
  }
}

/**
 * Lists the certificate authorities of Node and of the system. Node by itself trusts only those that it ships with, and
 * none that a company has installed.
 */
export const listSystemAuthorities = (): string[] => {
  const { SSL_CERT_FILE, SSL_CERT_DIR, NODE_EXTRA_CA_CERTS } = process.env
  const inFolders = (SSL_CERT_DIR?.split(delimiter) ?? []).flatMap((folder) =>
    readOrNothing(() => readdirSync(folder).map((name) => join(folder, name))),
  )
  const files = compact([...SYSTEM_CA_FILES, SSL_CERT_FILE, ...inFolders, NODE_EXTRA_CA_CERTS])
  const texts = files.flatMap((file) => readOrNothing(() => [readFileSync(file, 'utf8')]))
  return unique([...tls.rootCertificates, ...tls.getCACertificates('system'), ...texts])
}

const secureContexts = new Map<string, SecureContext>()

/**
 * Returns the secure context for these settings. It is cached, because reading the system's authorities takes some 50
 * ms.
 */
export const getSecureContext = ({ ca, cert, key }: TlsSettings): SecureContext => {
  const id = [ca, cert, key].join()
  const context =
    secureContexts.get(id) ??
    createSecureContext({
      ca: ca ?? listSystemAuthorities(),
      // Java trusts every certificate of a truststore, also without the root above it.
      allowPartialTrustChain: typeof ca === 'string',
      ...omitUndefined({ cert: cert ?? undefined, key: key ?? undefined }),
    })
  secureContexts.set(id, context)
  return context
}

/** Starts TLS over a stream. It verifies the server against `host`, whatever address the stream leads to. */
export const connectTls = (stream: Duplex, host: string, settings: TlsSettings, onSecure?: () => void): TLSSocket => {
  const options = {
    socket: stream,
    host,
    // SNI must not carry an IP address (RFC 6066). Node still verifies the certificate against the address in `host`.
    ...(isIP(host) === 0 ? { servername: host } : {}),
    secureContext: getSecureContext(settings),
    rejectUnauthorized: true,
    ...(settings.anyHost === true ? { checkServerIdentity: () => undefined } : {}),
  }
  const secure = connect(options, onSecure)
  // A stream that breaks before the handshake would otherwise leave the TLS socket waiting.
  stream.on('error', (error) => secure.destroy(error))
  return secure
}

// Explanations of failed handshakes. OpenSSL's own messages name its source files, and say nothing about the settings.

export interface TlsMistake {
  readonly kind: 'needs-tls' | 'has-no-tls' | 'untrusted' | 'host' | 'validity' | 'client-certificate' | 'version'
  /** The explanation for the user, in which "it" is the server. */
  readonly why: string
}

export const NEEDS_TLS: TlsMistake & { readonly kind: 'needs-tls' } = {
  kind: 'needs-tls',
  why: 'it requires TLS, and kdr connects without',
}
export const HAS_NO_TLS: TlsMistake = { kind: 'has-no-tls', why: 'it has no TLS, and kdr connects with TLS' }

/** Returns whether data begins with a TLS alert, which is how a TLS server answers plain text. */
export const isTlsAlert = (data: Uint8Array): boolean => data[0] === 0x15 && data[1] === 0x03

const UNTRUSTED_CODE_PATTERN = /SELF_SIGNED|^UNABLE_TO_(?:GET_ISSUER|VERIFY_LEAF)|^CERT_(?:UNTRUSTED|SIGNATURE_FAILURE)/

/** Explains a failed handshake. Returns null for an error that is not about TLS, such as one of the network. */
export const explainTlsError = (error: unknown): TlsMistake | null => {
  const [code, text] = [errorCode(error) ?? '', errorMessage(error)]
  if (UNTRUSTED_CODE_PATTERN.test(code))
    return { kind: 'untrusted', why: `kdr does not trust its certificate (${text})` }
  if (code === 'CERT_HAS_EXPIRED' || code === 'CERT_NOT_YET_VALID') return { kind: 'validity', why: `its ${text}` }
  if (code === 'ERR_TLS_CERT_ALTNAME_INVALID') {
    const { host, cert } = error as { readonly host: string; readonly cert: Partial<PeerCertificate> }
    const names = cert.subjectaltname?.replaceAll(/DNS:|IP Address:/g, '') ?? cert.subject?.CN ?? 'no host'
    return { kind: 'host', why: `its certificate is for ${names}, not for ${host}` }
  }
  if (!code.startsWith('ERR_SSL_') && code !== 'EPROTO') return null
  if (/wrong version number|packet length too long/.test(text)) return HAS_NO_TLS
  if (/protocol version|unsupported protocol/.test(text))
    return { kind: 'version', why: 'it has neither TLS 1.2 nor 1.3' }
  const alert = / alert ([a-z ]*certificate[a-z ]*|unknown ca|handshake failure)/.exec(text)?.[1]
  if (alert === undefined) return null
  const wants = alert === 'handshake failure' ? 'may require' : 'requires'
  return { kind: 'client-certificate', why: `it ${wants} a client certificate that it trusts (${alert})` }
}

/** How advice names the TLS settings of one connection. The names depend on where the user has configured it. */
export interface TlsSettingNames {
  /** The instructions for turning TLS on; `disable` has those for turning it off. */
  readonly enable: string
  readonly disable: string
  readonly ca: string
  readonly cert: string
}

const adviseOnClientCertificate = (cert: string | null | undefined, setting: string): string => {
  if (typeof cert !== 'string') return `Set ${setting}`
  const { validTo, subject } = new X509Certificate(cert)
  const until = Date.parse(validTo)
  const own = `the certificate ${subject.replaceAll('\n', ', ')} in ${setting}`
  return until < Date.now()
    ? `Renew ${own}: it expired at ${formatInstant(until)}`
    : `Replace ${own} by one that the server trusts, with its whole chain`
}

/** Returns one sentence that names the setting to change. */
export const adviseOnTls = ({ kind }: TlsMistake, names: TlsSettingNames, settings: TlsSettings | null): string =>
  ({
    'needs-tls': () => names.enable,
    'has-no-tls': () => `Name the port of a listener with TLS, or ${names.disable}`,
    untrusted: () => `Put the authority that signed it into ${names.ca}`,
    host: () => 'Reach the server by a name in its certificate; a broker must also advertise that name',
    validity: () => "Check this machine's clock, then renew the certificate of the server",
    'client-certificate': () => adviseOnClientCertificate(settings?.cert, names.cert),
    version: () => 'Enable TLS 1.2 on the server: ssl.enabled.protocols',
  })[kind]()
