// Finds the name by which kdr recognises its own requests in the log of a broker.
import { X509Certificate } from 'node:crypto'
import { inferPrincipal } from '../../adapters/kafka/admin/security.ts'

const findCommonName = (pem: string): string | null => {
  try {
    return /^CN=(.+)/m.exec(new X509Certificate(pem).subject)?.[1] ?? null
  } catch {
    return null // the connection reports a broken certificate
  }
}

/** Returns the SASL user, or the common name of the certificate. Returns null if a token or a ticket has the name. */
export const findLoginName = (login: Parameters<typeof inferPrincipal>[0]): string | null =>
  login.sasl === null && login.tls?.cert
    ? findCommonName(login.tls.cert)
    : (inferPrincipal(login)?.replace(/^User:/, '') ?? null)
