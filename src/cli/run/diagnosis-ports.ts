// Implements the ports of a diagnosis for one command line.

import { readHealthyAt } from '../../backup/runs/incident-ends.ts'
import { resolveConfiguredStore } from '../../config/backup.ts'
import type { DiagnosisPorts } from '../../operations/ports.ts'
import type { Invocation } from '../invocation.ts'
import { chooseBackupStore, chooseStoreByLocation, listClustersOfStore, toStoreAccess } from '../wiring/backup-store.ts'
import { isPracticeLab, loadCommandConfig, withClusterName } from '../wiring/cluster-names.ts'
import { findPairOfCluster, openPair, selectPair } from '../wiring/pair.ts'
import { findLastLocation } from '../wiring/sightings.ts'
import { openLocalState } from '../wiring/world.ts'
import { openRunHistory, type RunHistoryWatch } from './team-history.ts'

/** With `runs`, the shared runs of the selected cluster are read by processes that have already started. */
export const openDiagnosisPorts = (invocation: Invocation, runs?: RunHistoryWatch): DiagnosisPorts => ({
  stores: {
    isNamed: invocation.options.store !== undefined,
    choose: (backup) => toStoreAccess(chooseBackupStore(invocation, backup)),
    at: (where) => toStoreAccess(chooseStoreByLocation(invocation, where)),
    findConfigured: (cluster) => {
      const config = loadCommandConfig(invocation)
      const where = isPracticeLab(invocation, cluster)
        ? null
        : resolveConfiguredStore(config, cluster.name, process.cwd())
      if (where === null) return null
      const { store: _, storeAsOf: __, ...options } = invocation.options
      const unnamed = { ...invocation, options }
      const isListed = cluster.name in (config.settings.clusters ?? {})
      return toStoreAccess(chooseBackupStore(isListed ? withClusterName(unnamed, cluster.name) : unnamed))
    },
  },
  isStoreShared: (cluster, where) =>
    listClustersOfStore(loadCommandConfig(invocation), where).some((name) => name !== cluster),
  findPair: (cluster) => findPairOfCluster(invocation, cluster),
  openPair: async (name, access) => openPair(invocation, await selectPair(invocation, name), access),
  openLocalState: () => openLocalState(invocation.env),
  readRuns: (cluster) =>
    runs && !cluster
      ? runs.read()
      : openRunHistory(cluster ? withClusterName(invocation, cluster) : invocation, { quick: true }),
  readHealthyAt: async (target) => readHealthyAt((await openLocalState(invocation.env)).store, target),
  findLastLocation: (...request) => findLastLocation(invocation, ...request),
})
