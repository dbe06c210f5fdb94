// The check of `kdr doctor` that there is a complete and recent backup, without which a lost cluster cannot be
// recovered.
import type { BackupCriteria } from '../../../backup/choose/candidates.ts'
import { chooseRebuildBackup, computeBackupLossWindow } from '../../../backup/choose/rebuild.ts'
import { findRestorableMoment } from '../../../backup/read/restorable-moment.ts'
import { hasCode, KdrError } from '../../../errors.ts'
import { advise, kdr } from '../../../model/advice.ts'
import type { Known } from '../../../model/known.ts'
import { listOwnBrokerAddresses } from '../../../operations/recover/choose-backup.ts'
import type { World } from '../../../operations/world.ts'
import { SCENARIOS } from '../../../scenarios/index.ts'
import { formatDuration, type Millis } from '../../../units.ts'
import type { Invocation } from '../../invocation.ts'
import {
  type ChosenStore,
  chooseBackupStore,
  loadDecryptionKeys,
  withoutOutageWait,
  withStore,
} from '../../wiring/backup-store.ts'
import { type DoctorFinding, defineDoctorCheck } from './machine.ts'

const BACKUP = defineDoctorCheck('loss-backup', 'Backup for a complete loss', 'optional')

/** The default recovery point objective: the longest period whose records a complete loss may cost. */
const RPO_TARGET_MS: Millis =
  SCENARIOS.find(({ rebuilds }) => rebuilds === true)?.objectives.rpoWindow ?? Number.POSITIVE_INFINITY

/** Checks that the backup which a rebuild would choose is of this cluster, and recent enough. */
const checkNewestBackup = async (
  chosen: ChosenStore,
  world: World,
  clusterId: Known<string>,
  signal: AbortSignal,
): Promise<DoctorFinding> => {
  const criteria: BackupCriteria = {
    name: null,
    toTime: null,
    endpoints: await listOwnBrokerAddresses(world, signal),
    // The cluster is running, so its id identifies its backups.
    clusterId: clusterId.known ? clusterId.value : null,
    answering: null,
    now: world.ports.clock.now(),
    command: (name) => kdr('backup', 'verify', name),
  }

  const { selected } = await withStore(withoutOutageWait(chosen), async (store) =>
    chooseRebuildBackup(store, criteria, await loadDecryptionKeys(chosen), signal),
  )
  if (selected === null) return BACKUP.fail(`${chosen.where} has no backup`, kdr('backup', 'create'))
  if (clusterId.known && selected.clusterId !== clusterId.value) {
    const mismatch =
      `the newest backup, ${selected.name}, has cluster id ${selected.clusterId ?? 'unknown'}, ` +
      `but this cluster has ${clusterId.value}`
    return BACKUP.fail(
      `${mismatch}: a rebuilt cluster has a new id, and needs a backup of its own`,
      kdr('backup', 'create'),
    )
  }
  if (selected.lacks !== undefined)
    return BACKUP.fail(
      `the newest backup, ${selected.name}, lacks ${selected.lacks}`,
      kdr('backup', 'show', selected.name),
    )

  const moment = await withStore(withoutOutageWait(chosen), (store) =>
    findRestorableMoment(store, selected.name, signal),
  )
  const loss = computeBackupLossWindow({ at: moment ?? selected.at }, criteria)
  const rpo = world.settings.objectives?.['complete-loss']?.rpoWindow ?? RPO_TARGET_MS
  const fix = advise`back up more often: ${kdr('backup', 'create', '--incremental')}, at least every ${formatDuration(rpo)}`
  return BACKUP.passIf(
    loss <= rpo,
    'backup',
    `a restore of ${selected.name} would lose the records of at most ${formatDuration(loss)}`,
    fix,
  )
}

/**
 * Checks the newest backup. Returns no finding if no store is configured or the store does not answer, because
 * `checkBackupStore` reports that.
 */
export const checkRebuildInputs = async (
  invocation: Invocation,
  world: World,
  clusterId: Known<string>,
): Promise<readonly DoctorFinding[]> => {
  const { signal } = invocation.interruption
  try {
    return [await checkNewestBackup(chooseBackupStore(invocation), world, clusterId, signal)]
  } catch (error) {
    signal.throwIfAborted()
    if (!(error instanceof KdrError)) throw error
    return hasCode(error, 'no-store', 'bad-store', 'no-such-store', 'store-unreachable')
      ? []
      : [BACKUP.fail(error.text, error.hint)]
  }
}
