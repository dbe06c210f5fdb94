// Checks what a recovery from complete loss would need if the cluster were lost now: a complete backup and the deployment.

import { existsSync } from 'node:fs'
import { KdrError, wordsOf } from '../../../errors.ts'
import type { Known } from '../../../model/known.ts'
import { shellWord } from '../../../model/shell-word.ts'
import { SCENARIOS } from '../../../scenarios/index.ts'
import { formatDuration, type Millis } from '../../../units.ts'
import type { Invocation } from '../../invocation.ts'
import { openerOf } from '../../wiring/backup-keys.ts'
import { type ChosenStore, chooseStore } from '../../wiring/choose-store.ts'
import { openStore } from '../../wiring/open-store.ts'
import type { World } from '../../wiring/open-world.ts'
import { brokerAddresses } from '../recover/rebuild/broker-addresses.ts'
import { chooseBackup, lossOf } from '../recover/rebuild/choose-backup.ts'
import type { Wanted } from '../recover/rebuild/own-backups.ts'
import { type Finding, finding, passIf } from './machine.ts'

const BACKUP = 'Backup for a complete loss'
const DEPLOYMENT = 'Deployment for a complete loss'

/** The records of at most this time may be lost. */
const TARGET: Millis = SCENARIOS.find(({ rebuilds }) => rebuilds === true)?.objectives.rpoWindow ?? Number.POSITIVE_INFINITY

const backupFinding = async (chosen: ChosenStore, world: World, clusterId: Known<string>, signal: AbortSignal): Promise<Finding> => {
  const { ports } = world
  const wanted: Wanted = {
    name: null,
    toTime: null,
    endpoints: await brokerAddresses(world, signal),
    // The cluster is not lost: its own backups count, so no other cluster has to be told apart.
    answering: null,
    now: ports.clock.now(),
    command: (name) => `kdr backup verify ${shellWord(name)}`,
  }
  const store = await openStore(chosen, { create: false })
  try {
    const { taken } = await chooseBackup(store, wanted, await openerOf(chosen), signal)
    if (taken === null) return finding('loss-backup', BACKUP, false, 'FAIL', `${chosen.where} has no backup`, 'kdr backup create')
    if (clusterId.known && taken.clusterId !== clusterId.value) {
      const other = `the newest backup, ${taken.name}, has cluster id ${taken.clusterId ?? 'unknown'}, but this cluster has ${clusterId.value}`
      return finding('loss-backup', BACKUP, false, 'FAIL', `${other}: a rebuilt cluster has a new id, and needs a backup of its own`, 'kdr backup create')
    }
    const loss = lossOf(taken, wanted)
    const words = `a restore of ${taken.name} would lose the records of at most ${formatDuration(loss)}`
    const fix = `back up more often: kdr backup create --incremental, at least every ${formatDuration(TARGET)}`
    return finding('loss-backup', BACKUP, false, passIf(loss <= TARGET, 'backup'), words, fix)
  } finally {
    await store.close()
  }
}

/** Empty if no store is configured or the store does not answer: `storeFindings` reports that. */
export const lossFindings = async (invocation: Invocation, world: World, clusterId: Known<string>): Promise<readonly Finding[]> => {
  const { signal } = invocation.interruption
  const missing = (world.settings.rebuild?.deployment ?? []).filter((path) => !existsSync(path))
  const deployment =
    missing.length === 0
      ? []
      : [finding('loss-deployment', DEPLOYMENT, false, 'FAIL', `${missing.join(', ')} does not exist`, 'restore it, or change deployment in the configuration')]
  try {
    return [await backupFinding(chooseStore(invocation), world, clusterId, signal), ...deployment]
  } catch (thrown) {
    signal.throwIfAborted()
    if (!(thrown instanceof KdrError)) throw thrown
    if (thrown.code !== 'backup-not-usable' && thrown.code !== 'several-clusters') return deployment
    return [finding('loss-backup', BACKUP, false, 'FAIL', wordsOf(thrown), thrown.hint ?? null), ...deployment]
  }
}
