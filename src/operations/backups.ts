// Opens the backups that a run reads, and lets them go when it has ended. A run holds a read lease on them, which is a
// marker in the store that keeps a prune from deleting them. A dry run takes no lease.
import type { ArchiveKeyring } from '../backup/format/encryption.ts'
import { doubtIndex } from '../backup/read/catalog-cache.ts'
import { leaseStore, type ReadLeaseOwner, releaseLeasesOf } from '../backup/read/read-leases.ts'
import { canDecrypt } from '../backup/read/try-keys.ts'
import type { ArchiveSource, RestoreOptions } from '../backup/restore/options.ts'
import { readAbandonAttempt } from '../engine/abandonment.ts'
import type { RunResult } from '../engine/interaction.ts'
import { KdrError, onCode, usageError } from '../errors.ts'
import type { BackupStore } from '../ports/backup-store.ts'
import { isResumable, readRunSummary } from '../report/history.ts'
import { NO_SCENARIO_SOURCES, type ScenarioSources } from '../scenarios/shared/scenario.ts'
import type { RecoveryStore, RecoveryStoreOpener } from '../steps/data-context.ts'
import { seconds } from '../units.ts'
import { VERSION } from '../version.ts'
import type { BackupStores, OperationPorts, StoreAccess } from './ports.ts'
import { shareRestoreRecord } from './restore/records.ts'
import type { PreparedRun, RunScope } from './run.ts'
import { formatStoreLockHolder } from './world.ts'

const BACKUP_LOOKUP_TIMEOUT_MS = seconds(15)

/** Chooses the store, or returns null if none is named or configured. */
export const findStore = (stores: BackupStores): StoreAccess | null => {
  try {
    return stores.choose()
  } catch (error) {
    return onCode(null, 'no-store')(error)
  }
}

/** Returns a function that opens a store at its first call, and again after a failure. The run closes it. */
const openOnDemand = <T>(scope: RunScope, open: () => Promise<T & { store: BackupStore }>) => {
  let opening: ReturnType<typeof open> | null = null
  scope.keep({ close: async () => (await opening)?.store.close() })
  return () => {
    opening ??= open().catch((error: unknown) => {
      opening = null
      throw error
    })
    return opening
  }
}

/** `getOwner` names the run that owns the lease. */
export const openArchives = (scope: RunScope, access: StoreAccess, getOwner?: ReadLeaseOwner): ArchiveSource => {
  const open = openOnDemand(scope, async () => {
    const { openArchiveSource } = await import('../backup/open/archive-source.ts')
    const [store, { clock }] = [await access.open(), scope.ports.localState]
    const options = { dryRun: scope.dryRun === true, getOwner }
    return { store, source: openArchiveSource(store, await access.loadKeyring(), clock, options) }
  })
  return { open: async (...request) => (await open()).source.open(...request) }
}

/** A run deletes a topic once it has saved a copy, so the configured identity must open that copy. */
const loadCopyEncrypter = async (access: StoreAccess, keyring: ArchiveKeyring | null) => {
  const encrypter = await access.loadEncrypter()
  if (encrypter === null || keyring === null || (await canDecrypt(keyring, encrypter))) return encrypter
  throw new KdrError('the configured identity would not decrypt the saved copy', {
    code: 'wrong-key',
    exit: 'wrongKey',
    hint: 'correct identity or recipients under backup.encryption',
  })
}

/** `choose` is called only when a step first uses the store. With `create`, it is opened for new archives. */
export const openRecoveryStore = (
  scope: RunScope,
  choose: () => StoreAccess,
  { create = false, trustsIndex, getOwner }: { create?: boolean; trustsIndex?: true; getOwner?: ReadLeaseOwner } = {},
): RecoveryStoreOpener =>
  openOnDemand<RecoveryStore>(scope, async () => {
    const { clock, actor } = scope.ports.localState
    const access = choose()
    const keyring = await access.loadKeyring()
    const store = await access.open(create)
    if (!trustsIndex) doubtIndex(store)
    return {
      keyring,
      ...(create || scope.dryRun ? { store } : leaseStore(store, clock, getOwner)),
      saveOptions: async () => ({
        encryption: await loadCopyEncrypter(access, keyring),
        kdrVersion: VERSION,
        holder: formatStoreLockHolder(actor),
      }),
    }
  })

/** Opens the backups of a restore. With `isShared`, also the markers through which other processes take part in it. */
export const openRestoreSources = async (
  scope: RunScope,
  { world, session: { events } }: Pick<PreparedRun<never>, 'world' | 'session'>,
  options: RestoreOptions,
  { isShared, isRebuild = false }: { readonly isShared: boolean; readonly isRebuild?: boolean },
) => {
  const { ports, keep, getRun } = scope
  const access = ports.stores.at(options.store)
  const store = isShared ? keep(await access.open()) : null
  const shared = store && keep(await ports.openLoadSharing(world, { store, options, isRebuild, events }))
  const sources: ScenarioSources = {
    ...NO_SCENARIO_SOURCES,
    archives: openArchives(scope, access, getRun),
    openStore: openRecoveryStore(scope, () => access, { getOwner: getRun }),
    ...(shared && { sharing: shared.sharing }),
  }
  /** Removes the pods, saves the summary of the restore, and lets its backup be pruned again. */
  const conclude = async (result: RunResult): Promise<RunResult> => {
    await shared?.close()
    await shareRestoreRecord(ports, options.store, result.run)
    return releaseLeasesOfEndedRun(ports, options.store, result)
  }
  return { sources, shared, conclude, world: { ...world, lock: shared?.lock ?? world.lock } }
}

/**
 * Releases the leases of a run in the store `where`, and those of a run that it has abandoned, unless it is resumable.
 * An error of the store is ignored, because a lease also expires by itself.
 */
export const releaseLeasesOfEndedRun = async (
  { localState: { store: runs, clock }, stores }: OperationPorts,
  where: string,
  result: RunResult,
): Promise<RunResult> => {
  const { run } = result
  const summary = runs.list().includes(run) ? readRunSummary(runs, run) : null
  if (summary === null || isResumable(summary)) return result
  const abandoning = readAbandonAttempt(summary.lines)
  const closed = abandoning?.isFinished ? [abandoning.options.run, ...abandoning.options.earlierRuns] : []
  const release = (store: BackupStore) =>
    Promise.all(
      [run, ...closed].map((each) =>
        releaseLeasesOf(store, each, clock.now(), clock.deadline(BACKUP_LOOKUP_TIMEOUT_MS)),
      ),
    )
  await stores
    .at(where)
    .withoutOutageWait()
    .use(release)
    .catch(() => {})
  return result
}

/** Returns the stores of a run that may use only this open one, which has no keys. The run does not close it. */
export const toOnlyStore = (opened: BackupStore | null): BackupStores => {
  const choose = (): StoreAccess => {
    if (opened === null) throw usageError('this run has no backup store', 'name one with --store', 'no-store')
    const store = { ...opened, close: async () => {} }
    return {
      where: store.location,
      open: async () => store,
      use: (work) => work(store),
      withoutOutageWait: choose,
      loadKeyring: async () => null,
      loadEncrypter: async () => null,
    }
  }
  return { isNamed: false, choose, at: choose, findConfigured: () => opened && choose() }
}
