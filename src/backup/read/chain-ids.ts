// What the id of a chain says, and the order of backups that follows from it. Pure. Clocks go wrong, so a chain of a
// whole cluster notes its place among the others. It does so in its id, because an older kdr refuses new fields.
import { compact, groupBy } from '../../collections.ts'
import { type Instant, parseInstant } from '../../units.ts'
import type { BackupManifest } from '../format/manifest.ts'

/** The beginning of the chain id of a topic that kdr recover topic has saved before it deleted it. */
export const SAVED_COPY_CHAIN_PREFIX = 'saved-'

/** Such a copy has one topic that no longer exists: it is not `latest`, and no backup continues it. */
export const isSavedCopy = ({ chain }: Pick<BackupManifest, 'chain'>): boolean =>
  chain.sequence === 0 && chain.id.startsWith(SAVED_COPY_CHAIN_PREFIX)

/** `RANDOM.GENERATION.AFTER_GENERATION.AFTER_SEQUENCE[.FORMER_CLUSTER_ID]` */
const CHAIN_ID_PATTERN = /^[0-9a-f]+\.(\d{1,15})\.(\d{1,15})\.(\d{1,15})(?:\.(.+))?$/

type Chained = Pick<BackupManifest, 'chain'>

const parseChainId = ({ chain }: Chained) => {
  const [, generation = 0, afterGeneration = 0, afterSequence = 0, former = null] =
    CHAIN_ID_PATTERN.exec(chain.id) ?? []
  return { generation: Number(generation), after: [Number(afterGeneration), Number(afterSequence)] as const, former }
}

/** Counts the chains of a whole cluster from 1. 0: a chain of some topics, or of an older kdr. */
export const getGeneration = (backup: Chained): number => parseChainId(backup).generation

/** The id that the cluster had before it was rebuilt; null if its chains name none. */
export const findFormerClusterId = (own: readonly Chained[]): string | null =>
  compact(own.map((backup) => parseChainId(backup).former)).at(-1) ?? null

/** The old chain goes on while a full backup runs. So that one comes right after the backup that was last at its start. */
const getPosition = (backup: Chained): readonly [number, number, number] => {
  const { generation, after } = parseChainId(backup)
  return backup.chain.sequence === 0 ? [...after, generation] : [generation, backup.chain.sequence, 0]
}

/** The id for a new chain of a whole cluster. `own`: its backups, in order. */
export const buildChainId = (random: string, own: readonly Chained[], formerClusterId: string | null): string => {
  const last = own.findLast((backup) => getGeneration(backup) > 0)
  const generation = own.reduce((most, backup) => Math.max(most, getGeneration(backup)), 0) + 1
  const after = last === undefined ? [0, 0] : getPosition(last).slice(0, 2)
  return [random, generation, ...after, ...compact([findFormerClusterId(own) ?? formerClusterId])].join('.')
}

interface TimedBackup {
  readonly backup: BackupManifest
  /** Its date, unless that contradicts the order in which the backups were made. */
  readonly at: Instant
}

const compareNames = (one: TimedBackup, other: TimedBackup): number => (one.backup.name < other.backup.name ? -1 : 1)

/** For backups whose order is known: hands their dates out in that order. None is later than that of the last one. */
const assignTimes = (backups: readonly BackupManifest[]) => {
  const inOrder = backups
    .map((backup) => ({ backup, at: parseInstant(backup.date), position: getPosition(backup) }))
    .sort((one, other) => {
      const [a, b] = [one.position, other.position]
      return a[0] - b[0] || a[1] - b[1] || a[2] - b[2] || one.at - other.at || compareNames(one, other)
    })
  const end = inOrder.at(-1)?.at ?? 0
  const dates = inOrder.map(({ at }) => at).sort((one, other) => one - other)
  const lead = dates.filter((at) => at > end).length
  return inOrder.map(({ backup }, rank) => {
    const latest = lead === 0 ? end : end - (inOrder.length - 1 - rank)
    return { backup, at: Math.min(dates[rank] ?? end, latest), rank }
  })
}

/** Oldest first. Dates decide only between clusters, and for chains without a generation. */
export const orderBackups = (backups: readonly BackupManifest[]): readonly TimedBackup[] =>
  [...groupBy(backups, (one) => `${one.cluster_id} ${getGeneration(one) > 0 ? '' : one.chain.id}`).values()]
    .flatMap(assignTimes)
    .sort((one, other) => one.at - other.at || one.rank - other.rank || compareNames(one, other))
