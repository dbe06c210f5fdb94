// The final manifest of a backup, and what kdr says about it.
import { backupStatus, type Gap, isFault, type Manifest, type Sidecar } from '../format/manifest.ts'
import { placeOf } from './ends.ts'
import type { Seen } from './look.ts'
import type { CreateGap, CreateResult } from './types.ts'

const gapsOf = (manifest: Manifest): readonly CreateGap[] =>
  manifest.partitions.flatMap(({ topic, partition, gaps }) => gaps.map((gap) => ({ topic, partition, ...gap })))

const gapWords = ({ from, to, why }: Gap): string => (from === to ? why : `offsets ${from} to ${BigInt(to) - 1n} are missing: ${why}`)

export const finalOf = (provisional: Manifest, seen: Seen, partitions: Manifest['partitions'], finished: string): Manifest => {
  const incomplete = [...seen.incomplete]
  const ends = new Map(provisional.open_transactions.map((one) => [placeOf(one), 0n]))
  let bytes = 0
  for (const one of partitions) {
    const faults = one.gaps.filter(isFault)
    if (faults.length > 0) incomplete.push(`${placeOf(one)}: ${faults.map(gapWords).join('; ')}`)
    if (ends.has(placeOf(one))) ends.set(placeOf(one), BigInt(one.end))
    bytes += one.bytes
  }
  return {
    ...provisional,
    status: incomplete.length === 0 ? 'complete' : 'incomplete',
    incomplete,
    finished_at: finished,
    // A transaction that ended meanwhile may be in the backup: kdr reads on in a compacted log.
    open_transactions: provisional.open_transactions.filter((one) => BigInt(one.from) >= (ends.get(placeOf(one)) ?? 0n)),
    backup_size_bytes: bytes,
    partitions,
  }
}

export const resultOf = (manifest: Manifest, sidecar: Sidecar, { chosen }: { readonly chosen: Pick<Seen['chosen'], 'forcedFull'> }): CreateResult => ({
  name: manifest.name,
  type: manifest.backup_type,
  status: backupStatus(sidecar),
  topics: manifest.topics_count,
  partitions: manifest.partitions.length,
  records: manifest.partitions.reduce((sum, { records }) => sum + records, 0),
  groups: manifest.consumer_groups_count,
  bytes: manifest.backup_size_bytes,
  stored: sidecar.bytes,
  gaps: gapsOf(manifest),
  incomplete: manifest.incomplete,
  forcedFull: chosen.forcedFull,
  chain: manifest.chain,
  parent: manifest.chain.parent?.name ?? null,
  openTransactions: manifest.open_transactions,
  leftOut: manifest.left_out,
})
