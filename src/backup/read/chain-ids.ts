// Orders backups without trusting clocks, by the numbers in the ids of their chains. All functions are pure.
//
// The chains of a whole cluster are numbered from 1: their generation. A new chain records its generation, and the
// backup that was the last when it began. It does so in its id, because an older kdr refuses new fields.
import { compact } from '../../collections.ts'
import { type Instant, parseInstant } from '../../units.ts'
import type { BackupManifest } from '../format/manifest.ts'

/**
 * The prefix of the chain id of a saved copy. A saved copy is the backup that `kdr recover topic` makes of a topic
 * before it deletes that topic.
 */
export const SAVED_COPY_CHAIN_PREFIX = 'saved-'

/**
 * Returns whether this is a copy that kdr saved before it deleted a topic. It is never `latest`, and no backup
 * continues it.
 */
export const isSavedCopy = ({ chain }: Pick<BackupManifest, 'chain'>): boolean =>
  chain.sequence === 0 && chain.id.startsWith(SAVED_COPY_CHAIN_PREFIX)

export const ABANDONED_COPY_CHAIN_PREFIX = `${SAVED_COPY_CHAIN_PREFIX}abandoned-`

/**
 * Returns whether `kdr runs abandon` has saved this copy. It has records that the operator no longer wants, so kdr
 * never appends it to a topic unasked.
 */
export const isAbandonedCopy = ({ chain }: Pick<BackupManifest, 'chain'>): boolean =>
  chain.id.startsWith(ABANDONED_COPY_CHAIN_PREFIX)

/** The form of a chain id: `RANDOM.GENERATION.AFTER_GENERATION.AFTER_SEQUENCE[.FORMER_CLUSTER_ID]`. */
const CHAIN_ID_PATTERN = /^[0-9a-f]+\.(\d{1,15})\.(\d{1,15})\.(\d{1,15})(?:\.(.+))?$/

type Chained = Pick<BackupManifest, 'chain'>

const parseChainId = ({ chain }: Chained) => {
  const [, generation = 0, afterGeneration = 0, afterSequence = 0, former = null] =
    CHAIN_ID_PATTERN.exec(chain.id) ?? []
  return { generation: Number(generation), after: [Number(afterGeneration), Number(afterSequence)] as const, former }
}

/**
 * Returns the generation of a backup's chain. It is 0 if the chain covers only some topics, or was made by an older
 * kdr.
 */
export const getGeneration = (backup: Chained): number => parseChainId(backup).generation

/** Returns the id that the cluster had before it was rebuilt, or null if its chains name none. */
export const findFormerClusterId = (clusterBackups: readonly Chained[]): string | null =>
  compact(clusterBackups.map((backup) => parseChainId(backup).former)).at(-1) ?? null

/**
 * Returns the sort key of a backup. The old chain gets further incremental backups while a new full backup runs, and
 * these have newer records. So a full backup is sorted right after the backup that was the last one at its start. The
 * key is a generation and a sequence number, and for a full backup then its own generation. Sequence 0 is a full
 * backup.
 */
const getPosition = (backup: Chained): readonly [number, number, number] => {
  const { generation, after } = parseChainId(backup)
  return backup.chain.sequence === 0 ? [...after, generation] : [generation, backup.chain.sequence, 0]
}

/** Builds the id for a new chain of a whole cluster. `own` has the cluster's backups, in order. */
export const buildChainId = (random: string, own: readonly Chained[], formerClusterId: string | null): string => {
  const last = own.findLast((backup) => getGeneration(backup) > 0)
  const generation = own.reduce((most, backup) => Math.max(most, getGeneration(backup)), 0) + 1
  const after = last === undefined ? [0, 0] : getPosition(last).slice(0, 2)
  return [random, generation, ...after, ...compact([findFormerClusterId(own) ?? formerClusterId])].join('.')
}

interface TimedBackup {
  readonly backup: BackupManifest
  /** The backup's date, corrected if it contradicts the order in which the backups were made. */
  readonly at: Instant
}

const compareBackupNames = (one: TimedBackup, other: TimedBackup): number =>
  one.backup.name < other.backup.name ? -1 : 1

type PlacedBackup = TimedBackup & { position: ReturnType<typeof getPosition> }

/**
 * A full backup cannot name an incremental one that was missing from the store when it began. Only the process that
 * makes the full backup continues the old chain meanwhile, with the same clock, so the dates tell such a backup apart.
 */
const placeAfterReturnedBackups = (placed: readonly PlacedBackup[]): void => {
  const { full = [], incremental = [] } = Object.groupBy(
    placed.filter(({ position: [generation, , own] }) => generation + own > 0),
    ({ backup }) => (backup.chain.sequence === 0 ? 'full' : 'incremental'),
  )
  const chains = Map.groupBy(incremental, ({ position }) => position[0])
  let [generation, sequence] = [0, 0]
  const advance = ([otherGeneration, otherSequence]: PlacedBackup['position']) => {
    if ((otherGeneration - generation || otherSequence - sequence) > 0)
      [generation, sequence] = [otherGeneration, otherSequence]
  }
  for (const one of full.sort((a, b) => a.position[2] - b.position[2])) {
    const [after, , own] = one.position
    advance(one.position)
    for (const [number, chain] of chains)
      if (number >= after && number < own) for (const { at, position } of chain) if (at < one.at) advance(position)
    one.position = [generation, sequence, own]
  }
}

/**
 * Sorts backups by their position, and assigns each a time. The times are the backups' own dates, sorted and handed out
 * in that order, so that a wrong clock cannot contradict the order. No backup gets a later time than the date of the
 * last one.
 */
const assignTimes = (backups: readonly BackupManifest[]) => {
  const placed = backups.map((backup) => ({ backup, at: parseInstant(backup.date), position: getPosition(backup) }))
  placeAfterReturnedBackups(placed)
  const inOrder = placed.sort((one, other) => {
    const [a, b] = [one.position, other.position]
    return a[0] - b[0] || a[1] - b[1] || a[2] - b[2] || one.at - other.at || compareBackupNames(one, other)
  })
  const lastDate = inOrder.at(-1)?.at ?? 0
  const dates = inOrder.map(({ at }) => at).sort((one, other) => one - other)
  const datesAfterLast = dates.filter((at) => at > lastDate).length

  return inOrder.map(({ backup }, rank) => {
    // If a clock was ahead, several dates are capped. Keep those times 1 ms apart, so that they still show the order.
    const latest = datesAfterLast === 0 ? lastDate : lastDate - (inOrder.length - 1 - rank)
    return { backup, at: Math.min(dates[rank] ?? lastDate, latest), rank }
  })
}

/** Sorts backups, oldest first. Dates decide only between clusters, and for chains without a generation. */
export const orderBackups = (backups: readonly BackupManifest[]): readonly TimedBackup[] =>
  [...Map.groupBy(backups, (one) => `${one.cluster_id} ${getGeneration(one) > 0 ? '' : one.chain.id}`).values()]
    .flatMap(assignTimes)
    .sort((one, other) => one.at - other.at || one.rank - other.rank || compareBackupNames(one, other))
