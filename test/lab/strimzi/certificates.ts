// Issues X.509 certificates with EC keys. The lab's images have no openssl, and node-forge signs only with RSA.
import { generateKeyPairSync, randomBytes, sign, X509Certificate } from 'node:crypto'

export interface PemIdentity {
  readonly crt: string
  readonly key: string
}

export interface CertificateSubject {
  readonly commonName: string
  readonly organization?: string
  readonly hosts?: readonly string[]
}

const DAY_MS = 86_400_000
const TAG = { bits: 3, octets: 4, integer: 2, utf8: 12, time: 23, sequence: 48, set: 49, dnsName: 0x82 }
const fromHex = (hex: string): Buffer => Buffer.from(hex, 'hex')
const OID = {
  commonName: fromHex('0603550403'),
  organization: fromHex('060355040a'),
  altNames: fromHex('0603551d11'),
  basicConstraints: fromHex('0603551d13'),
  ecdsaWithSha256: fromHex('06082a8648ce3d040302'),
}
const [VERSION_3, DER_TRUE, EXTENSIONS_TAG] = [fromHex('a003020102'), fromHex('0101ff'), 0xa3]

const encodeDer = (tag: number, ...parts: readonly Buffer[]): Buffer => {
  const body = Buffer.concat(parts)
  const digits = body.length < 256 ? [body.length] : [body.length >> 8, body.length & 255]
  return Buffer.concat([Buffer.from([tag, ...(body.length < 128 ? [] : [128 + digits.length]), ...digits]), body])
}
const encodeSequence = (...parts: readonly Buffer[]): Buffer => encodeDer(TAG.sequence, ...parts)

const encodeName = ({ commonName, organization }: CertificateSubject): Buffer => {
  const encodePart = (oid: Buffer, value: string | undefined) =>
    value === undefined ? [] : [encodeDer(TAG.set, encodeSequence(oid, encodeDer(TAG.utf8, Buffer.from(value))))]
  return encodeSequence(...encodePart(OID.organization, organization), ...encodePart(OID.commonName, commonName))
}

const encodeTime = (ms: number): Buffer =>
  encodeDer(TAG.time, Buffer.from(`${new Date(ms).toISOString().replace(/\D/g, '').slice(2, 14)}Z`))

const readSubject = (crt: string): CertificateSubject => {
  const { CN, O } = new X509Certificate(crt).toLegacyObject().subject
  return { commonName: String(CN), organization: String(O) }
}

/** Without `authority`, the certificate is that of a new CA. */
export const issueCertificate = (subject: CertificateSubject, authority?: PemIdentity): PemIdentity => {
  const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  const encodeExtension = (oid: Buffer, ...values: Buffer[]) =>
    encodeSequence(oid, encodeDer(TAG.octets, encodeSequence(...values)))
  const hosts = (subject.hosts ?? []).map((host) => encodeDer(TAG.dnsName, Buffer.from(host)))
  const extensions = [
    encodeExtension(OID.basicConstraints, ...(authority === undefined ? [DER_TRUE] : [])),
    ...(hosts.length === 0 ? [] : [encodeExtension(OID.altNames, ...hosts)]),
  ]
  const algorithm = encodeSequence(OID.ecdsaWithSha256)
  const signed = encodeSequence(
    VERSION_3,
    encodeDer(TAG.integer, Buffer.from([1]), randomBytes(8)),
    algorithm,
    encodeName(authority === undefined ? subject : readSubject(authority.crt)),
    encodeSequence(encodeTime(Date.now() - DAY_MS), encodeTime(Date.now() + 365 * DAY_MS)),
    encodeName(subject),
    publicKey.export({ type: 'spki', format: 'der' }),
    encodeDer(EXTENSIONS_TAG, encodeSequence(...extensions)),
  )
  const signature = encodeDer(TAG.bits, Buffer.from([0]), sign('sha256', signed, authority?.key ?? privateKey))
  return {
    crt: new X509Certificate(encodeSequence(signed, algorithm, signature)).toString(),
    key: String(privateKey.export({ type: 'pkcs8', format: 'pem' })),
  }
}

/** The identity that a Secret holds as `name.crt` and `name.key` if this authority has signed it, otherwise a new one. */
export const keepOrIssueCertificate = (
  stored: Readonly<Record<string, string>>,
  name: string,
  subject: CertificateSubject,
  authority: PemIdentity,
): Readonly<Record<string, string>> => {
  const [crt, key] = [stored[`${name}.crt`], stored[`${name}.key`]]
  const isValid = crt && key && new X509Certificate(crt).verify(new X509Certificate(authority.crt).publicKey)
  const identity = isValid ? { crt, key } : issueCertificate(subject, authority)
  return { [`${name}.crt`]: identity.crt, [`${name}.key`]: identity.key }
}
