// Resolves the backup name `latest` for the commands of `kdr backup`. If the store has backups of several clusters, kdr
// asks the cluster for its id to pick the right one. Otherwise it does not connect.
import { chooseLatest, describeBackupAfterReset, describeOtherClusters } from '../../backup/choose/latest.ts'
import { describePassedOver } from '../../backup/choose/passed-over.ts'
import type { NotRestoredItem } from '../../backup/restore/options.ts'
import { loadConfig } from '../../config/load.ts'
import { onKdrError } from '../../errors.ts'
import { advise, kdr } from '../../model/advice.ts'
import { identifyCluster, resolveBackupName, toBackupName } from '../../operations/backup-names.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import type { Invocation } from '../invocation.ts'
import { printWrapped } from '../output/text.ts'
import { buildConfigRequest, findConfiguredClusterName, hasClusterFlags } from './cluster-names.ts'
import { openLocalState, withWorld } from './world.ts'

/**
 * Returns the name of the backup that `kdr backup show`, `read` or `verify` should read. These commands also work without a
 * cluster. For `latest`, it prints notes about other backups. `passedOver` has the newer ones that are damaged.
 */
export const resolveBackupToRead = async (
  invocation: Invocation,
  store: BackupStoreReader,
  command: 'show' | 'read' | 'verify',
): Promise<{ readonly name: string; readonly passedOver: readonly NotRestoredItem[] }> => {
  const [given, { signal }] = [invocation.args[0] ?? '', invocation.interruption]
  if (toBackupName(given) !== 'latest') return { name: await resolveBackupName(store, given, signal), passedOver: [] }
  const identify = async () =>
    hasClusterFlags(invocation) ||
    findConfiguredClusterName(invocation, loadConfig(buildConfigRequest(invocation))) !== null
      ? withWorld(invocation, 'read', (world) =>
          identifyCluster(world, (name) => kdr('backup', command, name), signal),
        ).catch(onKdrError(signal, () => null))
      : null
  const latest = await chooseLatest(store, { identify, what: 'all' }, signal)
  const { clock } = await openLocalState(invocation.env)
  const { damage, notes } = await describePassedOver({ store, clock }, latest, 'all', signal)
  for (const { why } of [...describeOtherClusters(latest), ...damage, ...notes, ...describeBackupAfterReset(latest)])
    printWrapped(invocation.terminal, advise`note: ${why}`)
  return { name: latest.backup.name, passedOver: damage }
}
