// Finds the files of a running broker that have changed since its start. Kafka reads them only when it starts, so a
// correction in them still needs a restart.
import { X509Certificate } from 'node:crypto'
import { readFile, stat } from 'node:fs/promises'
import { isIP } from 'node:net'
import { compact } from '../../collections.ts'
import type { ClusterNode } from '../../model/node.ts'
import { type Instant, seconds } from '../../units.ts'

/** The process table gives the time of a start only to a second. */
const START_TIME_MARGIN_MS = seconds(2)

const CERTIFICATE_PATTERN = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/

interface RunningBroker {
  readonly file: string
  readonly properties: ReadonlyMap<string, string>
  /** Its client listeners, as `host:port`. */
  readonly listeners: readonly string[]
  readonly startedAt: Instant
}

const listStores = ({ properties }: RunningBroker, kind: 'keystore' | 'truststore'): readonly string[] =>
  [...properties].flatMap(([key, path]) => (key.endsWith(`ssl.${kind}.location`) ? [path] : []))

/** Goes by ctime, because a file that is moved into place keeps its old mtime. */
const hasChangedSince = async (path: string, startedAt: Instant): Promise<boolean> =>
  ((await stat(path).catch(() => null))?.ctimeMs ?? 0) > startedAt + START_TIME_MARGIN_MS

/** Returns the first certificate of a PEM keystore, which is the broker's own. Null: kdr cannot read one. */
const readOwnCertificate = (path: string): Promise<X509Certificate | null> =>
  readFile(path, 'latin1')
    .then((text) => new X509Certificate(CERTIFICATE_PATTERN.exec(text)?.[0] ?? ''))
    .catch(() => null)

const isValidFor = (certificate: X509Certificate | null, address: string, now: Instant): boolean => {
  if (certificate === null || now < Date.parse(certificate.validFrom) || now > Date.parse(certificate.validTo))
    return false
  const host = address.slice(0, address.lastIndexOf(':')).replace(/^\[|\]$/g, '')
  return (isIP(host) === 0 ? certificate.checkHost(host) : certificate.checkIP(host)) !== undefined
}

/** A file that kdr cannot read counts as unchanged, which only leaves the restart to the operator. */
export const readChangedFiles = async (
  broker: RunningBroker,
  now: Instant,
): Promise<Pick<ClusterNode, 'changedFile' | 'renewedAddresses'>> => {
  const keyStores = listStores(broker, 'keystore')
  const files = [broker.file, ...keyStores, ...listStores(broker, 'truststore')]
  const changed = compact(
    await Promise.all(files.map(async (path) => (await hasChangedSince(path, broker.startedAt)) && path)),
  )
  const [changedFile] = changed
  if (changedFile === undefined) return {}

  // kdr does not work out which listener has which keystore, so an address counts only if all of them fit it.
  const certificates = await Promise.all(keyStores.map(readOwnCertificate))
  const renewedAddresses = broker.listeners.filter(
    (address) => certificates.length > 0 && certificates.every((each) => isValidFor(each, address, now)),
  )
  return { changedFile, ...(renewedAddresses.length > 0 && { renewedAddresses }) }
}
