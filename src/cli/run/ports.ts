// Implements the ports of the operations for one command line.

import { existsSync } from 'node:fs'
import { omitUndefined } from '../../collections.ts'
import { resolveStateDir } from '../../config/load.ts'
import type { FoundRun, OperationPorts } from '../../operations/ports.ts'
import { tryNoteLosses } from '../../operations/resets/notes.ts'
import type { LocalState } from '../../operations/world.ts'
import type { Invocation } from '../invocation.ts'
import { printCandidates } from '../output/candidates.ts'
import { printWrapped } from '../output/text.ts'
import { refineSelection } from '../terminal.ts'
import { chooseStoreByLocation } from '../wiring/backup-store.ts'
import { withClusterName } from '../wiring/cluster-names.ts'
import { findStopEvidence } from '../wiring/sightings.ts'
import { openLocalState, openWorld } from '../wiring/world.ts'
import { parseForcedGuards, parseGrants } from './approval.ts'
import { openDiagnosisPorts } from './diagnosis-ports.ts'
import { toResetTarget } from './resets.ts'
import { readSchemasFlag } from './schemas-file.ts'
import type { SessionSettings } from './session.ts'
import { findTeamOfRun } from './team-deps.ts'
import { openRunHistory } from './team-history.ts'

const buildPorts = (invocation: Invocation, settings: SessionSettings, localState: LocalState): OperationPorts => {
  const { terminal, interruption, env } = invocation
  return {
    ...openDiagnosisPorts(invocation),
    interrupt: interruption,
    localState,
    stateFolder: resolveStateDir(env),
    select: ({ cluster, store }) => {
      const named = cluster === undefined ? invocation : withClusterName(invocation, cluster)
      return buildPorts({ ...named, options: { ...named.options, ...omitUndefined({ store }) } }, settings, localState)
    },
    openWorld: (access, usesRebuildLogin = false) => openWorld({ ...invocation, usesRebuildLogin }, access),
    openSession: async (world, plan, dryRun) =>
      (await import('./session.ts')).openRunSession(invocation, world, { plan, dryRun }, settings),
    openLoadSharing: async (...request) => (await import('./load-sharing.ts')).openLoadSharing(invocation, ...request),
    findRun: async (named) => {
      const { findUnfinishedRun, selectClusterOfRun } = await import('./find-run.ts')
      const { past, history } = await findUnfinishedRun(invocation, named)
      const openCluster: FoundRun['openCluster'] = (run, continued) => {
        const { runInvocation, store } = selectClusterOfRun(invocation, run)
        const resumed = { past: continued, history }
        return { ports: buildPorts(runInvocation, { ...settings, resumed }, localState), store }
      }
      return { past, history, openCluster }
    },
    openHistory: async (world) =>
      (await openRunHistory(invocation, { also: findTeamOfRun(invocation, world, undefined, () => {}) })).store,
    findStopEvidence: (...request) => findStopEvidence(invocation, ...request),
    noteTopicRestore: (world, where, loaded) => {
      const target = toResetTarget({ invocation, world, chosen: chooseStoreByLocation(invocation, where) })
      return tryNoteLosses({ ...target, loaded }, 'restore')
    },
    saveBackupSchemas: async (world, backup) => {
      const { extractBackupSchemas } = await import('../wiring/backup-schemas.ts')
      return readSchemasFlag(await extractBackupSchemas(invocation, world, backup), terminal)
    },
    exists: existsSync,
    note: (text, verbatim) => (verbatim ? terminal.err(text) : printWrapped(terminal, text)),
    showCandidates: (...candidates) => printCandidates(terminal, ...candidates),
    adviseOnCluster: (name, pair) =>
      refineSelection(terminal, { cluster: { name, pair, config: invocation.globals.config } }),
  }
}

/** Opens the ports. It checks the flags that approve first, so that a typing error fails before kdr reads a cluster. */
export const openOperationPorts = async (
  invocation: Invocation,
  settings: SessionSettings = {},
): Promise<OperationPorts> => {
  const approving = { terminal: invocation.terminal, options: settings.flags ?? invocation.options }
  parseForcedGuards(approving)
  parseGrants(approving)
  return buildPorts({ ...invocation, gateRole: 'recovery' }, settings, await openLocalState(invocation.env))
}
