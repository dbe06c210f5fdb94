// Lists the backups that could restore a lost cluster, and the fault of each unusable one. The listing of the store shows most
// faults. For a backup without one, kdr also reads the manifests and tries the key.
import type { Opener } from '../../../../backup/format/encryption.ts'
import { backupStatus, type Manifest, type Sidecar } from '../../../../backup/format/manifest.ts'
import { topicsLeftOut } from '../../../../backup/restore/left-out.ts'
import { KdrError } from '../../../../errors.ts'
import { few } from '../../../../judgement/diagnosis/evidence.ts'
import { shellWord } from '../../../../model/shell-word.ts'
import type { BackupStoreReader } from '../../../../ports/backup-store.ts'
import { type Instant, parseInstant, plural } from '../../../../units.ts'
import { looseAmong } from '../../../wiring/legacy-archives.ts'

export interface Fault {
  /** `partial`: the backup has only some topics. */
  readonly kind: 'incomplete' | 'damaged' | 'wrong-key' | 'old-script' | 'partial'
  readonly why: string
  /** The backup of the chain that has the fault; if undefined, `why` may name it. */
  readonly link?: string
}

export interface Candidate {
  readonly name: string
  /** When the backup began: it has every record that was committed before. NaN if unknown. */
  readonly at: Instant
  /** null if the backup does not have it. */
  readonly clusterId: string | null
  /** The names of all backups that a restore reads, this one first. */
  readonly links: readonly string[]
  /** null if the whole chain is complete. */
  readonly fault: Fault | null
}

/** The time in a name such as `full_backup_20261123_031500`, for a backup whose manifest cannot be read. */
const instantIn = (name: string): Instant => {
  const [, year, month, day, hour, minute, second] = /_(\d{4})(\d\d)(\d\d)_(\d\d)(\d\d)(\d\d)/.exec(name) ?? []
  return year === undefined ? Number.NaN : parseInstant(`${year}-${month}-${day}T${hour}:${minute}:${second}Z`)
}

const damaged = (why: string): Fault => ({ kind: 'damaged', why })

/** The backups of its chain that exist, itself first. */
const linksOf = (sidecar: Sidecar, byName: ReadonlyMap<string, Sidecar>): readonly Sidecar[] => {
  const links = new Set<Sidecar>()
  for (let link: Sidecar | undefined = sidecar; link !== undefined && !links.has(link); link = byName.get(link.chain.parent?.name ?? '')) links.add(link)
  return [...links]
}

/** The first fault in the chain, by the backup manifests. */
const faultOf = (links: readonly Sidecar[], broken: ReadonlyMap<string, string>, missing: string | null): Fault | null => {
  if (missing !== null) return damaged(missing)
  for (const [at, link] of links.entries()) {
    const own = at === 0
    const why = broken.get(link.name)
    if (why !== undefined) return damaged(own ? why : `it continues ${link.name}, which is damaged: ${why}`)
    const status = backupStatus(link)
    if (own && status === 'empty') return { kind: 'incomplete', why: 'it has no topic' }
    if (status === 'incomplete')
      return {
        kind: 'incomplete',
        why: `${own ? 'it lacks records' : `it continues ${link.name}, which is incomplete`}: kdr backup show ${shellWord(link.name)}`,
      }
  }
  return null
}

/** Newest first, without unfinished archives. Throws the store's errors. */
export const candidatesIn = async (store: BackupStoreReader, signal: AbortSignal): Promise<readonly Candidate[]> => {
  const [{ scanStore }, { brokenLink }] = await Promise.all([import('../../../../backup/read/list-backups.ts'), import('../../../../backup/create/parent.ts')])
  const { backups, damaged: broken, loose } = await scanStore(store, signal)
  const { legacy, own } = loose.length === 0 ? { legacy: [], own: [] } : await looseAmong(store, loose, signal)
  const byName = new Map(backups.map((sidecar) => [sidecar.name, sidecar]))
  const whys = new Map(broken.map(({ name, why }) => [name, why]))
  const outside = (name: string, fault: Fault): Candidate => ({ name, at: instantIn(name), clusterId: null, links: [name], fault })
  const found: Candidate[] = [
    ...backups.map((sidecar) => {
      const links = linksOf(sidecar, byName)
      const fault = faultOf(links, whys, brokenLink(sidecar, backups))
      return { name: sidecar.name, at: parseInstant(sidecar.date), clusterId: sidecar.cluster_id, links: links.map(({ name }) => name), fault }
    }),
    ...broken.filter(({ name }) => !byName.has(name)).map(({ name, why }) => outside(name, damaged(why))),
    ...own
      .filter(({ kind }) => kind === 'whole')
      .map(({ name }) => outside(name, damaged(`its manifest is missing; kdr backup verify ${shellWord(name)} --relist writes it again`))),
    ...legacy.map(({ name }) => outside(name, { kind: 'old-script', why: 'an archive of the old script: text only, without headers and binary values' })),
  ]
  const instant = ({ at }: Candidate): Instant => (Number.isNaN(at) ? Number.POSITIVE_INFINITY : at)
  return found.sort((one, other) => instant(other) - instant(one) || (one.name < other.name ? 1 : -1))
}

/** The faulty backup of the chain. Messages about a damaged archive begin with its name. */
export const faultyLink = ({ name, links, fault }: Candidate): string => fault?.link ?? links.find((link) => fault?.why.startsWith(`${link}.`)) ?? name

const FAULTS: Readonly<Record<string, Fault['kind']>> = {
  'wrong-key': 'wrong-key',
  'archive-corrupt': 'damaged',
  'chain-broken': 'damaged',
  'format-unknown': 'damaged',
}

const partial = (manifest: Manifest | undefined): Fault | null => {
  const topics = manifest === undefined ? [] : topicsLeftOut(manifest)
  return topics.length === 0 ? null : { kind: 'partial', why: `it leaves out ${plural(topics.length, 'topic')}: ${few(topics)}` }
}

/**
 * Reads only the backup's own manifest, which is quick: a store may have a small backup for every few minutes. null if the backup
 * has every topic or cannot be read.
 */
export const partialFault = async (store: BackupStoreReader, { name }: Candidate, signal: AbortSignal): Promise<Fault | null> => {
  const { readManifests } = await import('../../../../backup/read/read-archive.ts')
  try {
    return partial((await readManifests(store, name, signal)).manifest)
  } catch (thrown) {
    if (thrown instanceof KdrError && FAULTS[thrown.code] !== undefined) return null
    throw thrown
  }
}

/**
 * Reads the manifests of the chain and one encrypted entry of each backup, because the key may have changed between two of them.
 * Throws the store's errors.
 */
export const lookInto = async (store: BackupStoreReader, candidate: Candidate, opener: Opener | null, signal: AbortSignal): Promise<Candidate> => {
  const { openChain } = await import('../../../../backup/read/chain.ts')
  let link: string | null = null
  try {
    const chain = await openChain(store, candidate.name, opener, signal)
    for (const archive of chain) {
      link = archive.manifest.name
      const sealed = archive.manifest.entries.filter(({ encrypted }) => encrypted).sort((one, other) => one.bytes - other.bytes)
      const [smallest] = sealed
      if (smallest !== undefined) await archive.entry(smallest.path, signal)
    }
    return { ...candidate, fault: candidate.fault ?? partial(chain.at(-1)?.manifest) }
  } catch (thrown) {
    const kind = thrown instanceof KdrError ? FAULTS[thrown.code] : undefined
    if (kind === undefined || !(thrown instanceof KdrError)) throw thrown
    return { ...candidate, fault: { kind, why: thrown.message, ...(link === null ? {} : { link }) } }
  }
}

/**
 * The advertised addresses of the cluster's brokers at the time of the backup; null if the manifest cannot be read or does not
 * have them.
 */
export const brokersOf = async (store: BackupStoreReader, { name }: Candidate, signal: AbortSignal): Promise<readonly string[] | null> => {
  const { readManifests } = await import('../../../../backup/read/read-archive.ts')
  try {
    const { kafka_brokers: brokers } = (await readManifests(store, name, signal)).manifest
    return brokers === '' ? null : brokers.split(',')
  } catch (thrown) {
    if (thrown instanceof KdrError && FAULTS[thrown.code] !== undefined) return null
    throw thrown
  }
}
