// The operation `restore`: chooses a backup, and restores it into a running cluster.

import { chooseLatest, describeBackupAfterReset } from '../../backup/choose/latest.ts'
import { describePassedOver } from '../../backup/choose/passed-over.ts'
import { withSources } from '../../backup/choose/sources.ts'
import { isLegacyArchive } from '../../backup/legacy/read-legacy.ts'
import { withEarlyDeletions, withOmissions } from '../../backup/open/omissions.ts'
import { describeKnownDamage, findBackup } from '../../backup/read/catalog.ts'
import { doubtIndex } from '../../backup/read/catalog-cache.ts'
import type { RestoreOptions } from '../../backup/restore/options.ts'
import type { RunResult } from '../../engine/interaction.ts'
import { type KdrError, onKdrError, usageError } from '../../errors.ts'
import { advise, kdr } from '../../model/advice.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { identifyCluster, resolveBackupName, toBackupName } from '../backup-names.ts'
import { runPlan } from '../plans.ts'
import type { OperationPorts } from '../ports.ts'
import type { RestoreChoices, RunRequest } from '../requests.ts'
import { withRestoreStore } from './choices.ts'
import { readPastRestoreOptions } from './records.ts'

interface RestoreRequest extends RunRequest {
  /** The name or the path of a backup, or `latest`. */
  readonly backup: string
  readonly choices: RestoreChoices
  /** Sets only the retention of the topics back to the values in the backup. */
  readonly retentionOnly?: boolean
}

/**
 * Returns the name of the backup, and throws if it is missing or corrupt. So a wrong name fails before kdr reads the
 * cluster.
 */
const resolveExistingBackup = async (store: BackupStoreReader, given: string, signal: AbortSignal): Promise<string> => {
  const name = await resolveBackupName(store, given, signal)
  return (await isLegacyArchive(store, name, signal)) ? name : (await findBackup(store, name, signal)).name
}

/** A window of time is only a part of a topic, so it must never take the place of one. */
const requireCopyForWindow = ({ fromTime, toTime, topicPrefix, existing, what }: RestoreChoices): void => {
  if (fromTime === undefined) return
  if (!topicPrefix)
    throw usageError(
      '--from-time restores only a part of a topic, and so only into a copy',
      'name the copy with --topic-prefix, such as --topic-prefix copy.',
    )
  if (existing === 'recreate')
    throw usageError(
      '--from-time never replaces a topic, so it does not take --existing recreate',
      'choose a --topic-prefix that no topic has yet',
    )
  if (what === 'metadata') throw usageError('--from-time chooses records, and metadata has none', 'restore all instead')
  if (toTime !== null && toTime < fromTime)
    throw usageError('--from-time is later than --to-time', 'give the start of the window to --from-time')
}

/**
 * Returns the options of the restore. The coordinator replaces `latest` by the exact name, so that a resume restores
 * the same backup. The other shards keep `latest`, and load whichever backup the coordinator restores.
 */
export const chooseRestoreOptions = async (
  { backup, choices, retentionOnly, dryRun }: RestoreRequest,
  ports: OperationPorts,
  isCoordinator: boolean,
): Promise<RestoreOptions> => {
  requireCopyForWindow(choices)
  const { signal } = ports.interrupt
  const chosen = ports.stores.choose(backup)
  // A window has every stored record of its time, unless the operator has typed --retained-only.
  const isWholeWindow = choices.fromTime !== undefined && !choices.acceptsEmptied
  const stored = withRestoreStore(ports, chosen, isWholeWindow ? { ...choices, retainedOnly: false } : choices)
  const what = retentionOnly ? 'retention' : choices.what
  const command = (name: string) => kdr('backup', 'restore', name, what)
  const identify = async () => {
    const world = await ports.openWorld('read')
    return identifyCluster(world, command, signal).finally(world.close)
  }

  return chosen.use(async (store) => {
    if (isCoordinator) doubtIndex(store)
    const takesLatest = toBackupName(backup) === 'latest'
    // Any later backup may have late records of a window.
    const toTime = choices.fromTime === undefined ? choices.toTime : null
    const latest =
      takesLatest && isCoordinator ? await chooseLatest(store, { ...choices, toTime, identify, what }, signal) : null
    const name = takesLatest ? (latest?.backup.name ?? 'latest') : await resolveExistingBackup(store, backup, signal)
    for (const { why } of latest === null ? [] : describeBackupAfterReset(latest)) ports.note(advise`note: ${why}`)
    const damage = await describeKnownDamage(store, name, signal)
    if (damage !== null) ports.note(`note: ${damage}`)
    if (!isCoordinator) return { ...stored, name }

    const [keyring, { clock }] = [await chosen.loadKeyring(), ports.localState]
    const current = dryRun || what === 'metadata' || what === 'retention' ? what : { ...stored, name }
    const sourced = await withSources({ store, keyring }, { ...stored, name }, clock.now(), signal, current)
    const options = retentionOnly
      ? sourced
      : await withEarlyDeletions(
          { store, keyring },
          { ...sourced, ...(await readPastRestoreOptions(ports, chosen)) },
          signal,
        )
    if (latest === null) return options
    const newer = await describePassedOver({ store, clock }, latest, current, signal)
    const omitted = {
      ...(newer.damage.length > 0 && { earlierTopics: [...(options.earlierTopics ?? []), ...newer.damage] }),
      ...(newer.notes.length > 0 && { otherBackups: newer.notes }),
    }
    return withOmissions({ store, keyring }, latest, { ...options, ...omitted }, signal)
  })
}

/**
 * `latest` stands for all that runs have left off. The newest backup may already have seen those topics without their
 * retention, and they need none.
 */
const chooseRetentionOptions = async (request: RestoreRequest, ports: OperationPorts): Promise<RestoreOptions> => {
  const [{ backup, choices }, chosen] = [request, ports.stores.choose(request.backup)]
  const takesAll = toBackupName(backup) === 'latest' && choices.topicPrefix === null
  // Notes that cannot be read may say that a retention was turned on since. Then it is off by the operator's own hold.
  const refuse = (error: unknown) => {
    throw error
  }
  const { leftRetention } = takesAll ? await readPastRestoreOptions(ports, chosen, refuse) : {}
  const withoutBackup = (error: KdrError): RestoreOptions => {
    if (leftRetention === undefined) throw error
    return { ...choices, store: chosen.where, name: 'latest' }
  }
  const options = await chooseRestoreOptions(request, ports, true).catch(
    onKdrError(ports.interrupt.signal, withoutBackup),
  )
  return { ...options, what: 'metadata', ...(leftRetention && { leftRetention }) }
}

/** If the same restore was interrupted earlier, this resumes that run instead of starting one. */
export const restore = async (request: RestoreRequest, ports: OperationPorts): Promise<RunResult> => {
  if (request.retentionOnly)
    return runPlan(ports, { kind: 'retention', options: await chooseRetentionOptions(request, ports) }, request)
  return runPlan(ports, { kind: 'restore', options: await chooseRestoreOptions(request, ports, true) }, request)
}
