// Checks the backups: the store must answer and accept writes, and a recovery from complete loss needs a complete,
// recent backup and the deployment. Writes nothing.
import fs, { existsSync } from 'node:fs'
import { errorMessage, KdrError } from '../../../errors.ts'
import { shellQuote } from '../../../model/escaping.ts'
import { toEvidence } from '../../../model/evidence.ts'
import type { Known } from '../../../model/known.ts'
import { SCENARIOS } from '../../../scenarios/index.ts'
import { formatDuration, type Millis } from '../../../units.ts'
import type { Invocation } from '../../invocation.ts'
import { type ChosenStore, chooseBackupStore, loadDecryptionKeys, openBackupStore } from '../../wiring/backup-store.ts'
import type { World } from '../../wiring/world.ts'
import { type BackupCriteria, listOwnBrokerAddresses } from '../recover/backup-candidates.ts'
import { chooseRebuildBackup, computeBackupLossWindow } from '../recover/choose-backup.ts'
import { buildFinding, type DoctorFinding, passIfExamined, passOrFail } from './machine.ts'

const STORE_TITLE = 'Backup store'

/** Why kdr may not write to the folder; null if it may, or if only a real write could tell, as with S3. */
const findWriteProblem = ({ where }: ChosenStore): string | null => {
  if (where.startsWith('s3://')) return null
  try {
    fs.accessSync(where, fs.constants.W_OK | fs.constants.X_OK)
    return null
  } catch (error) {
    return errorMessage(error)
  }
}

const getStoreHint = (error: unknown): string =>
  error instanceof Error && 'hint' in error && typeof error.hint === 'string' ? error.hint : 'kdr backup list -v'

const checkStoreAccess = async (invocation: Invocation, chosen: ChosenStore): Promise<DoctorFinding> => {
  const { signal } = invocation.interruption
  try {
    const store = await openBackupStore(chosen, { create: false })
    try {
      let hasObjects = false
      for await (const _ of store.list({}, signal)) {
        hasObjects = true
        break
      }
      const refused = findWriteProblem(chosen)
      if (refused !== null) return buildFinding('backup-store', STORE_TITLE, false, 'FAIL', refused, `let this user write to ${chosen.where}`)
      const found = `${chosen.where} answers${hasObjects ? '' : ' and is empty'}`
      const written = chosen.where.startsWith('s3://') ? '; only a backup shows whether kdr may write there' : ''
      return buildFinding('backup-store', STORE_TITLE, false, passIfExamined(toEvidence(1, 'store')), `${found}${written}`)
    } finally {
      await store.close()
    }
  } catch (error) {
    signal.throwIfAborted()
    return buildFinding('backup-store', STORE_TITLE, false, 'FAIL', errorMessage(error), getStoreHint(error))
  }
}

/** A store is not required for a recovery: the operator may make backups with other tools. */
export const checkBackupStore = async (invocation: Invocation): Promise<readonly DoctorFinding[]> => {
  let chosen: ChosenStore
  try {
    chosen = chooseBackupStore(invocation)
  } catch (error) {
    // A store that is named wrongly is a mistake, not a choice: every scheduled backup fails.
    if (error instanceof KdrError && (error.code === 'bad-store' || error.code === 'usage'))
      return [buildFinding('backup-store', STORE_TITLE, true, 'FAIL', error.message, getStoreHint(error))]
    return [
      buildFinding(
        'backup-store',
        STORE_TITLE,
        false,
        'UNKNOWN',
        errorMessage(error),
        'set backup: { store: … } in the configuration: a folder or s3://bucket/prefix',
      ),
    ]
  }
  return [await checkStoreAccess(invocation, chosen)]
}

const BACKUP_TITLE = 'Backup for a complete loss'
const DEPLOYMENT_TITLE = 'Deployment for a complete loss'

/** The records of at most this time may be lost. */
const RPO_TARGET_MS: Millis = SCENARIOS.find(({ rebuilds }) => rebuilds === true)?.objectives.rpoWindow ?? Number.POSITIVE_INFINITY

const checkNewestBackup = async (chosen: ChosenStore, world: World, clusterId: Known<string>, signal: AbortSignal): Promise<DoctorFinding> => {
  const { ports } = world
  const criteria: BackupCriteria = {
    name: null,
    toTime: null,
    endpoints: await listOwnBrokerAddresses(world, signal),
    // The cluster is not lost: its own backups count, so no other cluster has to be told apart.
    answering: null,
    now: ports.clock.now(),
    command: (name) => `kdr backup verify ${shellQuote(name)}`,
  }
  const store = await openBackupStore(chosen, { create: false })
  try {
    const { taken } = await chooseRebuildBackup(store, criteria, await loadDecryptionKeys(chosen), signal)
    if (taken === null) return buildFinding('loss-backup', BACKUP_TITLE, false, 'FAIL', `${chosen.where} has no backup`, 'kdr backup create')
    if (clusterId.known && taken.clusterId !== clusterId.value) {
      const other = `the newest backup, ${taken.name}, has cluster id ${taken.clusterId ?? 'unknown'}, but this cluster has ${clusterId.value}`
      return buildFinding(
        'loss-backup',
        BACKUP_TITLE,
        false,
        'FAIL',
        `${other}: a rebuilt cluster has a new id, and needs a backup of its own`,
        'kdr backup create',
      )
    }
    const loss = computeBackupLossWindow(taken, criteria)
    const summary = `a restore of ${taken.name} would lose the records of at most ${formatDuration(loss)}`
    const fix = `back up more often: kdr backup create --incremental, at least every ${formatDuration(RPO_TARGET_MS)}`
    return buildFinding('loss-backup', BACKUP_TITLE, false, passOrFail(loss <= RPO_TARGET_MS, 'backup'), summary, fix)
  } finally {
    await store.close()
  }
}

/** Empty if no store is configured or the store does not answer: `checkBackupStore` reports that. */
export const checkRebuildInputs = async (invocation: Invocation, world: World, clusterId: Known<string>): Promise<readonly DoctorFinding[]> => {
  const { signal } = invocation.interruption
  const missing = (world.settings.rebuild?.deployment ?? []).filter((path) => !existsSync(path))
  const deployment =
    missing.length === 0
      ? []
      : [
          buildFinding(
            'loss-deployment',
            DEPLOYMENT_TITLE,
            false,
            'FAIL',
            `${missing.join(', ')} does not exist`,
            'restore it, or change deployment in the configuration',
          ),
        ]
  try {
    return [await checkNewestBackup(chooseBackupStore(invocation), world, clusterId, signal), ...deployment]
  } catch (error) {
    signal.throwIfAborted()
    if (!(error instanceof KdrError)) throw error
    if (error.code !== 'backup-not-usable' && error.code !== 'several-clusters') return deployment
    return [buildFinding('loss-backup', BACKUP_TITLE, false, 'FAIL', errorMessage(error), error.hint ?? null), ...deployment]
  }
}
