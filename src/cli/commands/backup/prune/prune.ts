// kdr backup prune: deletes old backups and unfinished archives. It always deletes a whole chain.
//
// The command first prints its plan: what it keeps and deletes, and why. The operator then approves the plan by typing
// the name of the backup store, or with --allow delete --confirm.

import {
  isCoveredByApproval,
  listChainsBeforeOpenReset,
  listTopicsLosingLastCopy,
} from '../../../../backup/prune/approval.ts'
import { describeOverdueChain } from '../../../../backup/prune/overdue.ts'
import { readStoredClusters } from '../../../../backup/prune/owner.ts'
import type { ForgottenTopic, PrunePlan } from '../../../../backup/prune/plan.ts'
import { planStorePrune } from '../../../../backup/prune/plan-store.ts'
import { listBackupRemovals, type PruneResult, removeBackups } from '../../../../backup/prune/remove.ts'
import type { PrunePolicy } from '../../../../backup/prune/retention-rules.ts'
import { updateStoreIndex } from '../../../../backup/read/catalog.ts'
import { type CatalogCache, getCatalogCache } from '../../../../backup/read/catalog-cache.ts'
import { countArchives } from '../../../../backup/read/links.ts'
import { withDeletionLock } from '../../../../backup/store/store-lock.ts'
import { compact, omitUndefined, sumBytes } from '../../../../collections.ts'
import { createGrantApprover } from '../../../../engine/approval.ts'
import type { AskedGate } from '../../../../engine/events.ts'
import { requireEffect, toGateFields } from '../../../../engine/gate-requirements.ts'
import type { GateAnswer } from '../../../../engine/interaction.ts'
import { type ExitName, KdrError, usageError } from '../../../../errors.ts'
import { advise, kdr, type Spelt, spellCommands } from '../../../../model/advice.ts'
import { SIGNAL_EXITS } from '../../../../model/verdict.ts'
import { formatStoreLockHolder, type LocalState } from '../../../../operations/world.ts'
import type { BackupStore } from '../../../../ports/backup-store.ts'
import { formatBytes, type Instant, plural } from '../../../../units.ts'
import { collectRepeated, parseEffectsFlag, STORE_FLAG } from '../../../flags.ts'
import { defineCommand, type InvocationOf } from '../../../invocation.ts'
import {
  type AdviceLayout,
  joinWithLimit,
  loadTextStyle,
  printLines,
  printWrapped,
  wrapText,
} from '../../../output/text.ts'
import { canAskOperator, createPrompter, describeIgnoredGrants, parseGrants } from '../../../run/approval.ts'
import { type ChosenStore, chooseStoreWithoutCluster, withStore } from '../../../wiring/backup-store.ts'
import { openLocalState } from '../../../wiring/world.ts'
import { KEEP_FLAGS } from '../flags.ts'
import { createInUseLister } from './in-use.ts'
import { openPruneJournal, type PruneJournal, summarisePrune } from './journal.ts'
import { choosePruneScope, type PruneScope } from './scope.ts'

export const spec = defineCommand({
  flags: {
    ...STORE_FLAG,
    ...KEEP_FLAGS,
    '--forget-chain <name>': {
      help: 'also delete this chain, which stays beyond the rule as a last copy or because it is unreadable (repeatable)',
      parse: collectRepeated,
    },
    '-n, --dry-run': 'show the plan; delete nothing',
    '--non-interactive': 'never ask; do only what the flags below allow',
    '--allow <effects>': { help: 'effects allowed without a question: delete', parse: parseEffectsFlag },
    '--confirm <store>': "the store's name, as kdr backup list prints it; also required for delete",
  },
  examples: [
    'kdr backup prune --keep-days 30 --keep-full 4 --dry-run',
    'kdr backup prune --keep-days 30 --keep-full 4',
    "kdr backup prune --keep-days 30 --forget-topic 'tmp-*'",
    'kdr backup prune --store /var/kafka-backups --keep-days 30 --keep-full 4 ' +
      '--non-interactive --allow delete --confirm /var/kafka-backups',
  ],
})

type PruneInvocation = InvocationOf<typeof spec>

/** Says what --forget-topic does to one topic: `copies` chains have the topic, and the plan deletes `going` of them. */
const formatForgottenTopic = ({ copies, going }: ForgottenTopic): string => {
  if (going === 0) return `kdr keeps ${copies === 1 ? 'its only copy' : `its ${copies} copies`} for other reasons`
  if (going === copies)
    return copies === 1 ? 'kdr deletes its ONLY copy' : `kdr deletes all ${copies} copies, also the LAST one`
  return `kdr deletes ${going} of its ${copies} copies and keeps ${copies - going} for other reasons`
}

const REPLACED_REASON = 'replaced by a merged archive, which kdr has verified'

const formatReplaced = (replaced: PrunePlan['replaced']): string =>
  `${plural(replaced.length, 'replaced archive')}, ${formatBytes(sumBytes(replaced))}`

/**
 * Formats the plan, with a line and a reason for each chain or file that kdr deletes or keeps. `replaced` archives have
 * been merged into a larger one, `loose` ones have no manifest, and `broken` backups are unreadable.
 */
const formatPrunePlan = (
  { replaced, chains, loose, broken, forgotten, notes }: Spelt<PrunePlan>,
  layout: AdviceLayout,
): readonly string[] => {
  const line = (word: string, what: string, why: string) =>
    wrapText(`${word.padEnd(6)} ${what}: ${why}`, layout, '', '       ')
  return [
    ...(replaced.length === 0 ? [] : line('delete', formatReplaced(replaced), REPLACED_REASON)),
    ...chains.flatMap(({ name, backups, bytes, action, why }) =>
      line(
        action,
        `${name}${backups.length > 1 ? ` and ${countArchives(backups) - 1} more of its chain` : ''}, ${formatBytes(bytes)}`,
        why,
      ),
    ),
    ...loose.flatMap(({ name, objects, bytes, action, why }) =>
      line(
        action,
        `${name}${objects.length > 1 ? ` and ${objects.length - 1} more of its parts` : ''}, ${formatBytes(bytes)}`,
        why,
      ),
    ),
    ...broken.flatMap(({ name, why }) => line('keep', name, `kdr does not delete unreadable backups: ${why}`)),
    ...forgotten.flatMap((one) => line('forget', one.topic, formatForgottenTopic(one))),
    ...notes.flatMap((note) => wrapText(`note: ${note}`, layout, '', '  ')),
  ]
}

const formatDeletions = ({ replaced, chains, loose }: PrunePlan): string => {
  const deleted = chains.filter(({ action }) => action === 'delete')
  const backups = deleted.flatMap((chain) => chain.backups)
  const unfinished = loose.filter(({ action }) => action === 'delete')
  return compact([
    replaced.length > 0 && formatReplaced(replaced),
    deleted.length > 0 &&
      `${plural(backups.length, 'backup')} of ${plural(deleted.length, 'chain')}, ${formatBytes(sumBytes(backups))}`,
    unfinished.length > 0 && `${plural(unfinished.length, 'unfinished archive')}, ${formatBytes(sumBytes(unfinished))}`,
  ]).join(', and ')
}

const describeWholeStore = ({ wholeStore }: PruneScope): readonly string[] =>
  wholeStore === undefined ? [] : [`the rules apply to ${wholeStore.length} clusters: ${wholeStore.join(', ')}`]

/** Builds the question before the deletion. The operator must type the store's location (the `challenge`). */
const buildPruneGate = (plan: PrunePlan, storeLocation: string, scope: PruneScope): AskedGate => ({
  effect: 'delete',
  ask: 'type',
  challenge: storeLocation,
  text: compact([
    `delete ${formatDeletions(plan)}, from ${storeLocation} (delete)`,
    ...describeWholeStore(scope),
    listTopicsLosingLastCopy(plan).length > 0 &&
      `this deletes the LAST copy of ${joinWithLimit(listTopicsLosingLastCopy(plan))}`,
    ...listChainsBeforeOpenReset(plan).map(
      (name) => `a reset is still open: this deletes ${name}, which has the data that the cluster has lost`,
    ),
  ]),
  ...toGateFields(requireEffect('delete', storeLocation)),
})

const formatRemovedCounts = (removed: PruneResult['removed']): string => {
  // `parts` counts the files of the archive. A backup has one more file, its manifest; an unfinished archive has none.
  const backups = removed.filter(({ objects, parts }) => objects.length > parts).length
  const unfinished = removed.length - backups
  return compact([
    backups > 0 && plural(backups, 'backup'),
    unfinished > 0 && plural(unfinished, 'unfinished archive'),
  ]).join(' and ')
}

/** Formats the result: the deleted backups, and those that kdr could not delete. */
const formatPruneResult = ({ removed, locked }: PruneResult, columns: number): readonly string[] => [
  `Deleted ${removed.length === 0 ? 'nothing' : `${formatRemovedCounts(removed)}, ${formatBytes(sumBytes(removed))}`}.`,
  ...locked.flatMap(({ name, why }) => wrapText(`NOT DELETED: ${name}: ${why}`, columns, '', '  ')),
]

const listUntriedRemovals = (plan: PrunePlan, { removed, locked }: PruneResult): readonly string[] => {
  const tried = new Set([...removed, ...locked].map(({ name }) => name))
  return listBackupRemovals(plan).flatMap(({ name }) => (tried.has(name) ? [] : [name]))
}

/** Returns the JSON document of a prune. `pruned` is null if kdr deleted nothing, as in a dry run. */
const toPruneJson = (
  plan: PrunePlan,
  storeLocation: string,
  run: string | null,
  pruned: PruneResult | null,
): unknown => {
  const backupsOf = (action: 'keep' | 'delete') =>
    plan.chains
      .filter((chain) => chain.action === action)
      .flatMap(({ backups, why, name: chain }) =>
        backups.map(({ name, bytes, folded }) => ({ name, chain, bytes, why, folded })),
      )
  const looseOf = (action: 'keep' | 'delete') =>
    plan.loose
      .filter((each) => each.action === action)
      .map(({ name, bytes, why }) => ({ name, chain: null, bytes, why }))
  return {
    schema: 'kdr/backup-prune/1',
    store: storeLocation,
    run,
    delete: [
      ...plan.replaced.map(({ name, bytes }) => ({ name, chain: null, bytes, why: REPLACED_REASON })),
      ...backupsOf('delete'),
      ...looseOf('delete'),
    ],
    keep: [
      ...backupsOf('keep'),
      ...looseOf('keep'),
      ...plan.broken.map(({ name, bytes, why }) => ({
        name,
        chain: null,
        bytes,
        why: advise`kdr does not delete unreadable backups: ${why}`,
      })),
    ],
    forget: plan.forgotten.map(({ topic, cluster, copies, going }) => ({
      topic,
      cluster,
      copies,
      going,
      last: copies === going,
    })),
    overdue: plan.overdue.map(({ name, bytes, why }) => ({ name, bytes, why })),
    notes: plan.notes,
    deleted: pruned?.removed.map(({ name }) => name) ?? [],
    locked: pruned?.locked ?? [],
    stopped: pruned?.stopped ?? false,
    left: pruned === null ? [] : listUntriedRemovals(plan, pruned),
  }
}

/** Returns the retention rule. Throws `usageError` (exit 2) if neither the flags nor the configuration have one. */
const parsePrunePolicy = ({ options }: PruneInvocation, { settings: { keep } }: ChosenStore): PrunePolicy => {
  const { keepDays = keep.days ?? undefined, keepFull = keep.full ?? undefined, forgetTopic } = options
  // A pattern in the configuration stands for years, so it need not match a topic today.
  const forgetting =
    forgetTopic === undefined && keep.forgetTopics !== undefined
      ? ({ forget: keep.forgetTopics, forgetsAhead: true } as const)
      : { forget: forgetTopic ?? [] }
  if (keepDays !== undefined || keepFull !== undefined || options.forgetChain?.length)
    return { ...omitUndefined({ keepDays, keepFull, forgetChains: options.forgetChain }), ...forgetting }
  throw usageError(
    'no retention rule given',
    'add --keep-days 30, --keep-full 4 or both, or set backup: { keep: { days: 30, full: 4 } } in the configuration',
  )
}

/** Whether the command line has the store and every rule that lets kdr delete. */
const isPolicyTyped = ({ options }: PruneInvocation, { settings: { keep } }: ChosenStore): boolean => {
  const hasTypedAge = (options.keepDays ?? options.keepFull) !== undefined || (keep.days ?? keep.full) === null
  const hasTypedTopics = options.forgetTopic !== undefined || keep.forgetTopics === undefined
  return options.store !== undefined && hasTypedAge && hasTypedTopics
}

interface PruneTask {
  readonly localState: LocalState
  readonly store: BackupStore
  readonly policy: PrunePolicy
  readonly scope: PruneScope
  /**
   * The time of the first plan. kdr plans again before it deletes, and uses the same time so that no backup ages in
   * between.
   */
  readonly now: Instant
  /** Caches what the first plan has read, so that the second plan is quick while the store is locked. */
  readonly cache: CatalogCache
  readonly listInUse: ReturnType<typeof createInUseLister>
  readonly signal: AbortSignal
}

/** Makes a plan from the current files of the store. */
const makePrunePlan = async ({ store, policy, scope, now, cache, listInUse, signal }: PruneTask): Promise<PrunePlan> =>
  planStorePrune(store, { ...policy, foreign: scope.foreign, inUse: await listInUse(now) }, { now, cache }, signal)

const askPruneApproval = async (
  invocation: PruneInvocation,
  gate: AskedGate,
  storeLocation: string,
): Promise<GateAnswer> => {
  const { terminal, interruption } = invocation
  for (const note of describeIgnoredGrants(invocation)) terminal.err(`note: ${note}`)
  if (!canAskOperator(invocation))
    return createGrantApprover(parseGrants(invocation), storeLocation).ask(gate, interruption.signal)
  const prompter = createPrompter({
    terminal,
    style: await loadTextStyle(terminal),
    interruption,
    host: process,
  })
  return prompter.approver.ask(gate, interruption.signal)
}

/** Locks the store against new backups, plans again, and deletes if the approval covers that plan. */
const removePlanned = async (task: PruneTask, approved: PrunePlan, journal: PruneJournal) => {
  const { localState, store, signal } = task
  return withDeletionLock(store, { holder: formatStoreLockHolder(localState.actor) }, signal, async (lockedStore) => {
    const currentPlan = await makePrunePlan(task)
    if (!isCoveredByApproval(currentPlan, approved))
      throw new KdrError(`the store ${store.location} has changed since kdr showed the plan`, {
        code: 'plan-outdated',
        exit: 'refused',
        hint: advise`kdr deleted nothing; run ${kdr('backup', 'prune')} again`,
      })
    journal.replanned(currentPlan)
    const pruned = await removeBackups(lockedStore, listBackupRemovals(currentPlan), journal.record, signal)
    await updateStoreIndex(
      lockedStore,
      pruned.removed.map(({ name }) => name),
      signal,
    )
    return { currentPlan, pruned }
  })
}

/** Asks the operator, then deletes. The question, the answer and every deletion are recorded in a journal. */
const approveAndPrune = async (invocation: PruneInvocation, task: PruneTask, plan: PrunePlan): Promise<ExitName> => {
  const { terminal, interruption } = invocation
  const { localState, store, policy } = task
  const journal = openPruneJournal(invocation, localState, store.location, plan, policy)

  try {
    const gate = buildPruneGate(plan, store.location, task.scope)
    journal.asked(gate)
    const answer = await askPruneApproval(invocation, gate, store.location)
    journal.answered(answer)
    if (!answer.approved) {
      terminal.err('Declined: nothing was deleted.')
      journal.finish('declined', 'declined')
      return 'declined'
    }

    interruption.onFirstSignal(() =>
      terminal.err('Stopping: kdr finishes the current deletion. Press Ctrl-C again to exit at once.'),
    )

    const { currentPlan, pruned } = await removePlanned(task, plan, journal)
    const { exit, why } = summarisePrune(currentPlan, pruned, SIGNAL_EXITS[interruption.cause() ?? 'SIGINT'])
    journal.finish(exit, why)
    if (terminal.format === 'text' && listBackupRemovals(currentPlan).length < listBackupRemovals(plan).length)
      printLines(terminal, [
        'The store has changed meanwhile, so kdr has followed this smaller plan:',
        ...formatPrunePlan(spellCommands(currentPlan, terminal.selection), terminal),
      ])
    if (terminal.format === 'json') terminal.json(toPruneJson(currentPlan, store.location, journal.id, pruned))
    else printLines(terminal, formatPruneResult(pruned, terminal.columns))
    if (pruned.stopped) printWrapped(terminal, advise`Stopped: ${why}. ${kdr('backup', 'prune')} makes a new plan.`)
    terminal.err(advise`Record: ${kdr('runs', 'show', journal.id)}`)
    return exit
  } catch (error) {
    throw journal.failed(error)
  }
}

export const run = async (invocation: PruneInvocation): Promise<ExitName> => {
  const { terminal, interruption, options, env } = invocation
  const chosen = chooseStoreWithoutCluster(invocation)
  const policy = parsePrunePolicy(invocation, chosen)

  return withStore(chosen, async (store) => {
    const localState = await openLocalState(env)
    const cache = getCatalogCache(store)
    const clusters = await readStoredClusters(store, cache, interruption.signal)
    const scope = await choosePruneScope(invocation, chosen, clusters, isPolicyTyped(invocation, chosen))
    const task = {
      localState,
      listInUse: createInUseLister(invocation, localState, store.location),
      store,
      policy,
      now: Date.now(),
      scope,
      cache,
      signal: interruption.signal,
    }

    const plan = await makePrunePlan(task)
    const notes = [
      ...describeWholeStore(scope),
      ...plan.notes,
      ...plan.overdue.map((one) => describeOverdueChain(one, store.location, policy, scope.cluster)),
    ]
    if (terminal.format === 'text')
      printLines(terminal, formatPrunePlan(spellCommands({ ...plan, notes }, terminal.selection), terminal))

    const hasDeletions = listBackupRemovals(plan).length > 0
    if (hasDeletions && !options.dryRun) return approveAndPrune(invocation, task, plan)
    terminal.err(hasDeletions ? 'Dry run: nothing was deleted.' : 'Nothing to delete.')
    if (terminal.format === 'json') terminal.json(toPruneJson(plan, store.location, null, null))
    return 'ok'
  })
}
