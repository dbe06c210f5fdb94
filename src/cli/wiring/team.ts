// A team shares the journals and locks of its runs through a backup store, so that a colleague can watch or resume a
// run on another machine. This file chooses those stores, and opens the local cache of each as a `Team`.
import { createHash } from 'node:crypto'
import { join } from 'node:path'
import { installJournal } from '../../adapters/system/run-store.ts'
import { parseAgeIdentities } from '../../backup/format/encryption.ts'
import type { JournalKeys } from '../../backup/runs/team-store.ts'
import { compact, pick } from '../../collections.ts'
import {
  parseBucketLocation,
  readBackupSecrets,
  resolveBackupSettings,
  resolveConfiguredStore,
  resolveStoreLocation,
} from '../../config/backup.ts'
import { resolveStateDir } from '../../config/load.ts'
import { errorMessage } from '../../errors.ts'
import type { ChosenCluster } from '../../operations/world.ts'
import type { Invocation } from '../invocation.ts'
import { buildConfigRequest, findConfiguredClusterName, isPracticeLab, loadCommandConfig } from './cluster-names.ts'
import { openTeamFiles, startTeamWorker } from './team-worker.ts'

/** One backup store for shared runs: its location, its local cache, and the function that starts its worker. */
export type Team = NonNullable<ReturnType<typeof openTeam>>

/**
 * Reads the keys that encrypt and decrypt shared journals. A machine may have the team's configuration without its
 * secret key; `missing` then says why the key could not be read.
 */
const readJournalKeys = (
  recipients: readonly string[],
  read: () => ReturnType<typeof readBackupSecrets>,
): JournalKeys => {
  try {
    const { identity, passphrase } = read()
    return { recipients, identities: parseAgeIdentities(identity ?? ''), passphrase, missing: null }
  } catch (error) {
    return { recipients, identities: [], passphrase: null, missing: errorMessage(error) }
  }
}

/**
 * Opens the store that `choose` returns. `choose` gets a function that resolves the configured store. Returns null if
 * there is no store, or if `backup.shareRuns` is off.
 */
const openTeam = (
  invocation: Invocation,
  cluster: string | null,
  choose: (configured: () => string | null) => string | null,
) => {
  const { env } = invocation
  const request = buildConfigRequest(invocation)
  const config = loadCommandConfig(invocation)
  const settings = resolveBackupSettings(config, cluster)
  const where = settings.shareRuns ? choose(() => resolveConfiguredStore(config, cluster, request.cwd)) : null
  if (where === null) return null

  const root = resolveStateDir(env)
  // Two servers may have a bucket of the same name, so the name of the cache folder depends on the server too.
  const servers = {
    s3: settings.s3.endpoint ?? env['AWS_ENDPOINT_URL_S3'] ?? env['AWS_ENDPOINT_URL'],
    gs: settings.gcs.endpoint ?? env['STORAGE_EMULATOR_HOST'],
    az: settings.azure.account ?? env['AZURE_STORAGE_CONNECTION_STRING'] ?? env['AZURE_STORAGE_ACCOUNT'],
  }

  const address = parseBucketLocation(where)
  const server = address !== null && servers[address.scheme]
  const folder = join(root, 'team', createHash('sha256').update(`${where} ${server}`).digest('hex').slice(0, 16))

  return {
    where,
    folder,
    ...openTeamFiles({ folder }),
    installJournal: (run: string, lines: readonly string[]) => installJournal(root, run, lines),
    startWorker: () => {
      const keys = readJournalKeys(settings.recipients, () => readBackupSecrets(config, cluster, request))
      return startTeamWorker({ where, settings: pick(settings, ['s3', 'gcs', 'azure']), keys, root, folder }, env)
    },
  }
}

const resolveStoreFlag = ({ options: { store } }: Invocation): string | null =>
  store === undefined ? null : resolveStoreLocation(store, process.cwd())

/**
 * Opens the store in which a run on this cluster is shared. It is the first of these that exists:
 *
 * 1. The configured store, because colleagues look there even if the run reads a backup from elsewhere. A run on a lab
 *    skips this store if the configuration has real clusters.
 * 2. The store of --store.
 * 3. `earlier`, where a resumed run was shared before.
 *
 * Throws the errors of the configuration.
 */
export const openTeamOfCluster = (
  invocation: Invocation,
  { name, kind }: Pick<ChosenCluster, 'name' | 'kind'>,
  earlier: string | null = null,
): Team | null => {
  const isPractice = isPracticeLab(invocation, { kind })
  return openTeam(
    invocation,
    name,
    (configured) => (isPractice ? null : configured()) ?? resolveStoreFlag(invocation) ?? earlier,
  )
}

/**
 * Opens every store that may have shared runs: that of --store, and the configured ones of all clusters, or only that
 * of --cluster. Throws the errors of the configuration.
 */
export const openTeams = (invocation: Invocation): readonly Team[] => {
  const config = loadCommandConfig(invocation)
  const { cluster } = invocation.globals
  const clusters = cluster === undefined ? [...Object.keys(config.settings.clusters ?? {}), null] : [cluster]
  return compact([
    openTeam(invocation, findConfiguredClusterName(invocation, config), () => resolveStoreFlag(invocation)),
    ...clusters.map((name) => openTeam(invocation, name, (configured) => configured())),
  ])
}
