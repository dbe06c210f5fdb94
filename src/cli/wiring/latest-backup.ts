// Resolves the backup name `latest` for the commands of `kdr backup`. If the store has backups of several clusters, kdr
// asks the cluster for its id to pick the right one. Otherwise it does not connect.
import {
  chooseLatest,
  describeBackupAfterReset,
  describeOtherClusters,
  describePassedOver,
} from '../../backup/choose/latest.ts'
import { loadConfig } from '../../config/load.ts'
import { onKdrError } from '../../errors.ts'
import { advise, kdr } from '../../model/advice.ts'
import { identifyCluster, resolveBackupName, toBackupName } from '../../operations/backup-names.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import type { Invocation } from '../invocation.ts'
import { printWrapped } from '../output/text.ts'
import { buildConfigRequest, findConfiguredClusterName, hasClusterFlags } from './cluster-names.ts'
import { withWorld } from './world.ts'

/**
 * Returns the name of the backup that `kdr backup show` or `verify` should read. These commands also work without a
 * cluster. For `latest`, it prints a note about each backup that kdr has passed over.
 */
export const resolveBackupToRead = async (
  invocation: Invocation,
  store: BackupStoreReader,
  command: 'show' | 'verify',
): Promise<string> => {
  const [given, { signal }] = [invocation.args[0] ?? '', invocation.interruption]
  if (toBackupName(given) !== 'latest') return resolveBackupName(store, given, signal)
  const identify = async () =>
    hasClusterFlags(invocation) ||
    findConfiguredClusterName(invocation, loadConfig(buildConfigRequest(invocation))) !== null
      ? withWorld(invocation, 'read', (world) =>
          identifyCluster(world, (name) => kdr('backup', command, name), signal),
        ).catch(onKdrError(signal, () => null))
      : null
  const latest = await chooseLatest(store, { identify }, signal)
  for (const { why } of [
    ...describeOtherClusters(latest),
    ...describePassedOver(latest),
    ...describeBackupAfterReset(latest),
  ])
    printWrapped(invocation.terminal, advise`note: ${why}`)
  return latest.backup.name
}
