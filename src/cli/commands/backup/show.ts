// kdr backup show NAME: prints the contents of a backup, and which records Kafka would delete right after a restore.
import { backupStatus } from '../../../backup/format/manifest.ts'
import type { Archive } from '../../../backup/read/read-archive.ts'
import { type Exit, KdrError } from '../../../errors.ts'
import type { Instant } from '../../../units.ts'
import type { Invocation } from '../../invocation.ts'
import { openerOf } from '../../wiring/backup-keys.ts'
import { backupNamed, chooseStore } from '../../wiring/choose-store.ts'
import { openStore } from '../../wiring/open-store.ts'
import { type Shown, showLines, topicSums } from './one-backup.ts'
import { gapsOf } from './output.ts'

/** Kafka's default of `log.retention.hours`, for topics without their own retention. */
const RETENTION = 7 * 24 * 3_600_000

/** Uses only the topics' own settings: a backup does not have the defaults of the brokers. */
const expiryOf = async (archive: Archive, now: Instant, signal: AbortSignal): Promise<Shown['expires']> => {
  const metadata = await archive.metadata(signal).catch((thrown: unknown) => {
    // The settings are encrypted and kdr has no key. It can still show everything else.
    if (thrown instanceof KdrError && thrown.exit === 'wrongKey') return null
    throw thrown
  })
  if (metadata === null) return null
  const configs = new Map(metadata.topics.map((topic) => [topic.name, topic.configs ?? {}]))
  const expires = new Map<string, 'all' | 'part'>()
  for (const { topic, minTimestamp, maxTimestamp, records } of topicSums(archive.manifest.partitions)) {
    const { 'retention.ms': retention, 'cleanup.policy': policy } = configs.get(topic) ?? {}
    const kept = retention === undefined || retention === null ? RETENTION : Number(retention)
    const deletes = policy === undefined || policy === null || policy.includes('delete')
    if (!deletes || kept < 0 || records === 0 || maxTimestamp < 0) continue
    if (maxTimestamp + kept < now) expires.set(topic, 'all')
    else if (minTimestamp + kept < now) expires.set(topic, 'part')
  }
  return expires
}

const shownJson = ({ manifest, sidecar, where, links, status, incomplete, lossy, expires }: Shown): unknown => ({
  schema: 'kdr/backup-summary/1',
  name: manifest.name,
  type: manifest.backup_type,
  status: lossy === null ? status : 'lossy',
  lossy,
  incomplete,
  store: where,
  date: manifest.backup_date,
  finishedAt: manifest.finished_at,
  clusterId: manifest.cluster_id,
  kdrVersion: manifest.kdr_version,
  chain: manifest.chain.id,
  sequence: manifest.chain.sequence,
  links,
  bytes: sidecar.bytes,
  records: sidecar.records,
  parts: sidecar.parts,
  encryption: manifest.encryption,
  topics: topicSums(manifest.partitions).map((row) => ({ ...row, expires: expires === null ? null : (expires.get(row.topic) ?? 'none') })),
  partitions: manifest.partitions.map(({ segments, ...partition }) => ({ ...partition, segments: segments.length })),
  gaps: gapsOf(manifest.partitions),
  groups: manifest.consumer_groups,
  leftOut: manifest.left_out,
})

export const run = async (invocation: Invocation): Promise<Exit> => {
  const { args, terminal, interruption } = invocation
  const [given = ''] = args
  const { signal } = interruption
  const chosen = chooseStore(invocation, given)
  const store = await openStore(chosen, { create: false })
  try {
    const [{ openArchive }, { linksOf }, { openedLegacy }] = await Promise.all([
      import('../../../backup/read/read-archive.ts'),
      import('./chain-links.ts'),
      import('../../wiring/legacy-archives.ts'),
    ])
    const name = await backupNamed(store, given, signal)
    const legacy = await openedLegacy(store, name, signal)
    const archive = legacy?.archive ?? (await openArchive(store, name, await openerOf(chosen), signal))
    const chain = legacy === null ? await linksOf(store, name, signal) : [{ name, problem: null }]
    const links = chain.map((link) => (link.problem === null ? link.name : `${link.name} (${link.problem.what})`))
    const broken = chain.flatMap(({ problem }) => (problem === null ? [] : [`${problem.where}: ${problem.what}`]))
    const { sidecar } = archive
    const shown: Shown = {
      manifest: archive.manifest,
      sidecar,
      where: store.where,
      links,
      status: broken.length === 0 ? backupStatus(sidecar) : 'incomplete',
      incomplete: [...archive.manifest.incomplete, ...broken],
      lossy: legacy?.lossy ?? null,
      expires: await expiryOf(archive, Date.now(), signal),
    }
    if (terminal.format === 'json') terminal.json(shownJson(shown))
    else for (const line of showLines(shown, terminal.columns)) terminal.out(line)
    return 'ok'
  } finally {
    await store.close()
  }
}
