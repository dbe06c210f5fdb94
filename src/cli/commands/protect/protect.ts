// kdr protect: a long-running process that backs a cluster up every few seconds. It also merges, verifies and prunes
// the backups in the store.
//
// If the cluster is part of a pair, the process also saves bookmarks on the standby, which a failover needs. It changes
// nothing else in a cluster. It never asks a question, and deletes nothing without `--allow delete` and `--confirm`.

import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { InvalidArgumentError } from 'commander'
import { runPairProtectors } from '../../../backup/protect/pair.ts'
import { runProtector } from '../../../backup/protect/protector.ts'
import { formatProtectHolder } from '../../../backup/protect/standby.ts'
import {
  completeProtectSchedule,
  type ProtectEvent,
  type ProtectSetup,
  ProtectStatus,
} from '../../../backup/protect/status.ts'
import { watchStore } from '../../../backup/protect/store-watch.ts'
import type { PrunePolicy } from '../../../backup/prune/retention-rules.ts'
import { omitUndefined } from '../../../collections.ts'
import { DEFAULT_PROTECT_ADDRESS, isBucketLocation } from '../../../config/backup.ts'
import { resolveStateDir } from '../../../config/load.ts'
import { LISTEN_ADDRESS_HINT, parseListenAddress } from '../../../config/value-schemas.ts'
import { type ExitName, errorMessage, onCode, usageError } from '../../../errors.ts'
import { countOpenLosses, describeReset } from '../../../judgement/store-evidence.ts'
import { advise, kdr } from '../../../model/advice.ts'
import type { PairSettings } from '../../../model/pair/pair.ts'
import { tryNoteLosses } from '../../../operations/resets/notes.ts'
import { captureSavedSurvey } from '../../../operations/saved-survey.ts'
import type { PairWorld, World } from '../../../operations/world.ts'
import type { Clock } from '../../../ports/clock.ts'
import { formatBytes, formatDuration, formatInstant, plural } from '../../../units.ts'
import { CLUSTER_FLAGS, createTimeoutParser, parseEffectsFlag, STORE_FLAG } from '../../flags.ts'
import { defineCommand, type InvocationOf } from '../../invocation.ts'
import { toResetTarget } from '../../run/resets.ts'
import type { Terminal } from '../../terminal.ts'
import {
  type ChosenStore,
  chooseBackupStore,
  findBackupStore,
  loadDecryptionKeys,
  openBackupStore,
  withStore,
} from '../../wiring/backup-store.ts'
import { loadCommandConfig, parseClusterFlags } from '../../wiring/cluster-names.ts'
import { listPairs, openPair, selectPair } from '../../wiring/pair.ts'
import { inspectStateFolder, openLocalState, withWorld } from '../../wiring/world.ts'
import { createDeployedNodesReader } from '../backup/create/deployed-nodes.ts'
import {
  buildCreateOptions,
  createDeploymentExporter,
  createFolderReader,
  createSchemaExporter,
  createServiceLister,
  toBackupResultJson,
} from '../backup/create/setup.ts'
import { KEEP_FLAGS, READ_RECORDS_FLAGS } from '../backup/flags.ts'
import { listDeleteGrantFlags, openProtectDeletions } from './journal.ts'
import { serveProtectStatus } from './metrics.ts'

const parseListenFlag = (value: string) => {
  const address = parseListenAddress(value)
  if (address === null) throw new InvalidArgumentError(`Write ${LISTEN_ADDRESS_HINT}.`)
  return address
}

export const spec = defineCommand({
  flags: {
    ...STORE_FLAG,
    '--every <time>': {
      help: 'make a backup this often, as 10s or 5m (else backup.protect.every; default: 10s)',
      parse: (value: string) => createTimeoutParser(1)(/^\d+$/.test(value) ? `${value}s` : value),
    },
    '--listen <address>': {
      help:
        'serve /metrics and /healthz on this port or host:port ' +
        '(else backup.protect.listen; default: 127.0.0.1:9465)',
      parse: parseListenFlag,
    },
    ...KEEP_FLAGS,
    '--non-interactive': 'as for kdr backup prune; kdr protect never asks',
    '--allow <effects>': {
      help: 'delete: delete merged archives, old saved states and old chains',
      parse: parseEffectsFlag,
    },
    '--confirm <store>': "the store's name, as kdr backup list prints it; also required for delete",
    ...READ_RECORDS_FLAGS,
    '--rack <rack>': 'read from followers in this rack, if the brokers allow it',
    ...CLUSTER_FLAGS,
  },
  examples: [
    'kdr protect --store /var/kafka-backups',
    'kdr protect --store /var/kafka-backups --keep-days 30 --allow delete --confirm /var/kafka-backups',
    'kdr protect --cluster prod --every 30s --listen 0.0.0.0:9465 --output ndjson',
    "kdr protect --cluster prod --exclude-topic 'clicks*'",
    'kdr protect --cluster east      # of a pair, without a store: only bookmarks',
    'kdr readiness install protect | kubectl apply -f -',
  ],
  formats: ['text', 'ndjson'],
})

type ProtectInvocation = InvocationOf<typeof spec>

/**
 * Returns the function that prints events. As text, the frequent incremental backups need --verbose. JSON has every
 * event.
 */
const createEventPrinter =
  (terminal: Terminal, where: string) =>
  (event: ProtectEvent): void => {
    const at = formatInstant(Date.now())
    if (terminal.format !== 'text') {
      const fields =
        event.type === 'protect.note'
          ? event
          : { type: event.type, backup: toBackupResultJson(event.backup, where, event.took) }
      terminal.json({ at, ...fields })
    } else if (event.type === 'protect.backup') {
      const { name, type, status, records, stored } = event.backup
      if (terminal.verbose || (type === 'full' && !terminal.quiet))
        terminal.err(
          `${at} ${name} ${status}: ${plural(records, 'record')}, ` +
            `${formatBytes(stored)} in ${formatDuration(event.took)}`,
        )
    } else if (event.level === 'warning') terminal.err(advise`${at} warning: ${event.text}`)
    else if (terminal.verbose || (event.level === 'info' && !terminal.quiet)) terminal.err(advise`${at} ${event.text}`)
  }

/**
 * Creates the store's folder, but only the first time on this machine. If it is missing later, its volume is probably
 * not mounted, and a new store in its place would be on the wrong disk.
 */
const createFolderOnce = ({ env }: ProtectInvocation, where: string, status: ProtectStatus): void => {
  // A marker file in kdr's state folder records that this machine has used the store before.
  const markerFile = join(resolveStateDir(env), 'stores', createHash('sha256').update(where).digest('hex').slice(0, 32))
  if (isBucketLocation(where) || existsSync(markerFile)) return
  try {
    if (mkdirSync(where, { recursive: true, mode: 0o700 }) !== undefined)
      status.log('info', `created ${where} as a new store`)
    mkdirSync(dirname(markerFile), { recursive: true, mode: 0o700 })
    writeFileSync(markerFile, `${where}\n`)
  } catch (error) {
    status.log('detail', errorMessage(error))
  }
}

const findRetentionRule = ({ options }: ProtectInvocation, { settings: { keep } }: ChosenStore): PrunePolicy | null => {
  const { keepDays = keep.days ?? undefined, keepFull = keep.full ?? undefined } = options
  const forget = options.forgetTopic ?? keep.forgetTopics
  if (keepDays !== undefined || keepFull !== undefined) return omitUndefined({ keepDays, keepFull, forget })
  if (options.forgetTopic === undefined) return null
  throw usageError('--forget-topic needs a retention rule', 'add --keep-days 30, --keep-full 4 or both')
}

const logStart = (status: ProtectStatus, { cluster, deletions, schedule, ports }: ProtectSetup): void => {
  const { location } = ports.store
  status.log('info', `protecting ${cluster}: a backup every ${formatDuration(schedule.every)} to ${location}`)
  if (deletions === null)
    status.log(
      'warning',
      `kdr deletes nothing, so the store only grows; to allow it, add ${listDeleteGrantFlags(location).join(' ')}`,
    )
  else if (deletions.policy === null)
    status.log(
      'warning',
      'no retention rule given, so every chain stays; add --keep-days 30, or set backup.keep in the configuration',
    )
}

const STORE_ONLY_OPTIONS = ['every', 'keepDays', 'keepFull', 'forgetTopic', 'excludeTopic', 'allow', 'confirm'] as const

/**
 * Saves the bookmarks of the pairs until the signal aborts. Each pair is opened only when it is first needed, so that
 * an unreachable standby does not keep backups from starting.
 */
const protectPairs = async (
  invocation: ProtectInvocation,
  pairs: readonly PairSettings[],
  status: ProtectStatus,
  clock: Clock,
  signal: AbortSignal,
): Promise<void> => {
  const opened: PairWorld[] = []
  const toProtected = (settings: PairSettings) => ({
    settings,
    open: async () => {
      const world = await openPair(invocation, settings, 'write')
      opened.push(world)
      return world
    },
  })
  await runPairProtectors(pairs.map(toProtected), status, clock, signal)
  await Promise.allSettled(opened.map((world) => world.close()))
}

const listPairsOfCluster = async (invocation: ProtectInvocation, cluster: string) =>
  (await listPairs(invocation)).filter(({ primary, standby }) => [primary.cluster, standby.cluster].includes(cluster))

/** Saves only the bookmarks of a pair, because there is no store. Throws `no-store` if there is no pair either. */
const protectWithoutStore = async (invocation: ProtectInvocation): Promise<void> => {
  const { terminal, interruption, options, globals, env } = invocation
  const pairsOfCluster = await listPairsOfCluster(invocation, globals.cluster ?? '')
  // If --cluster names no cluster of a pair, let `selectPair` choose one, as `kdr failover` does.
  const selectedPair = pairsOfCluster.length > 0 ? null : await selectPair(invocation).catch(onCode(null, 'no-pair'))
  const pairs = selectedPair === null ? pairsOfCluster : [selectedPair]

  // There is no store, so `chooseBackupStore` throws its usual error `no-store` here.
  if (pairs[0] === undefined || parseClusterFlags(invocation) !== null) return void chooseBackupStore(invocation)
  if (STORE_ONLY_OPTIONS.some((name) => options[name] !== undefined))
    throw usageError(
      'these flags are about backups, and there is no backup store',
      'name one with --store; how often kdr saves bookmarks is bookmarks.every of the pair',
    )

  const { clock } = await openLocalState(env)
  const status = new ProtectStatus(clock, createEventPrinter(terminal, ''))
  status.state = 'active'

  const cluster = pairsOfCluster.length > 0 ? (globals.cluster ?? '') : pairs[0].primary.cluster
  const serverSetup = { cluster, status, clock, maxAge: null, mayDelete: false, redact: terminal.redact }
  await serveProtectStatus(serverSetup, options.listen ?? DEFAULT_PROTECT_ADDRESS, interruption.signal)
  status.log('warning', 'there is no backup store: kdr saves only bookmarks; --store adds backups')
  await protectPairs(invocation, pairs, status, clock, interruption.signal)
  status.log('info', 'stopped')
}

/** Backs the cluster up, saves the bookmarks of its pairs and serves the metrics, until a signal arrives. */
const protectWorld = async (
  invocation: ProtectInvocation,
  chosen: ChosenStore,
  world: World,
  deletions: ProtectSetup['deletions'],
): Promise<void> => {
  const { terminal, interruption, options: flags } = invocation
  const { clock, backup, kafka } = world.ports
  const { listen = '', ...configured } = chosen.settings.protect
  const schedule = completeProtectSchedule({ ...configured, every: flags.every ?? configured.every })
  const status = new ProtectStatus(clock, createEventPrinter(terminal, chosen.where))
  const options = await buildCreateOptions(invocation, chosen, world)

  const keyring = await loadDecryptionKeys(chosen)
  const serverSetup = {
    cluster: world.name,
    status,
    clock,
    maxAge: schedule.maxAge,
    mayDelete: deletions !== null,
    redact: terminal.redact,
  }
  await serveProtectStatus(
    serverSetup,
    flags.listen ?? parseListenAddress(listen) ?? DEFAULT_PROTECT_ADDRESS,
    interruption.signal,
  )
  createFolderOnce(invocation, chosen.where, status)

  // The bookmarks are saved in the background. `backupsEnded` also stops that if the backups end with an error.
  const backupsEnded = new AbortController()
  const whileBackingUp = AbortSignal.any([interruption.signal, backupsEnded.signal])
  const pairs = await listPairsOfCluster(invocation, world.name)
  const bookmarking = protectPairs(invocation, pairs, status, clock, whileBackingUp)

  const configuredNames = Object.keys(loadCommandConfig(invocation).settings.clusters ?? {})
  const reportStoreProblem = (problem: string | null) =>
    problem === null ? status.clearProblem('store') : status.setProblem('store', problem)
  const protecting = withStore(
    { ...chosen, outage: { ...chosen.outage, report: reportStoreProblem } },
    async (store) => {
      const setup: ProtectSetup = {
        cluster: world.name,
        otherClusters: world.kind === 'config' ? configuredNames.filter((name) => name !== world.name) : [],
        options: { ...options, holder: formatProtectHolder(world.name) },
        ports: {
          backup,
          kafka,
          schemas: createSchemaExporter(invocation, world),
          deployment: createDeploymentExporter(invocation, world, store, options),
          runningServices: createServiceLister(world),
          projectFolder: createFolderReader(world),
          deployedNodes: createDeployedNodesReader(world),
          store,
          clock,
        },
        schedule,
        keyring,
        deletions,
        takeSurvey: (signal) => captureSavedSurvey(world, signal, { isMinutely: true }),
        withFolder: async (name, use) => {
          const where = `${chosen.where.replace(/\/+$/, '')}/${name}`
          const folder = await openBackupStore({ where, settings: chosen.settings }, { create: true, isInStore: true })
          return use(folder).finally(() => folder.close())
        },
        noteLosses: async (signal, uncompared) => {
          const target = { ...toResetTarget({ invocation, world, chosen }), uncompared }
          const found = await tryNoteLosses(target, 'check', signal)
          if (found === null) return null
          const { reset, smallLoss, unread } = found
          return {
            reset: reset && describeReset(reset),
            lostRecords: countOpenLosses(found),
            isMinimum: smallLoss?.isMinimum === true,
            isComplete: unread === null && found.deletions.unread === undefined,
          }
        },
        resumeCommand: kdr('backup', 'create'),
      }
      logStart(status, setup)
      await Promise.all([
        runProtector(setup, status, interruption.signal),
        watchStore({ store, clock, every: schedule.every }, status, whileBackingUp),
      ])
    },
  )

  try {
    await protecting
  } finally {
    backupsEnded.abort()
    await bookmarking
  }

  const { moment } = status
  status.log(
    'info',
    `stopped${moment === null ? '' : `; ${moment.backup} restores the cluster as of ${formatInstant(moment.at)}`}`,
  )
}

/** Runs until a signal arrives. That is the normal end, so the exit code is 0. */
export const run = async (invocation: ProtectInvocation): Promise<ExitName> => {
  const { env } = invocation
  const chosen = findBackupStore(invocation)
  if (chosen === null) return protectWithoutStore(invocation).then(() => 'ok')

  const deletions = await openProtectDeletions(
    invocation,
    await openLocalState(env),
    chosen.where,
    findRetentionRule(invocation, chosen),
  )

  // Each deletion needs a journal, so fail now if the state folder cannot take one.
  const problem = deletions === null ? null : (await inspectStateFolder(env)).problem()
  if (problem !== null) throw problem
  try {
    await withWorld({ ...invocation, gateRole: 'backup' }, 'read', (world) =>
      protectWorld(invocation, chosen, world, deletions),
    )
  } finally {
    deletions?.close()
  }

  return 'ok'
}
