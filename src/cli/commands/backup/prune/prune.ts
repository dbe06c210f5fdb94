// kdr backup prune: deletes whole chains that the retention rule no longer keeps, and unfinished archives. It first
// prints the plan with its reasons, as text or as JSON (docs/json.md). Then the operator approves it by typing the
// store's name, or with --allow delete --confirm.
import type { ForgottenTopic, PrunePlan } from '../../../../backup/prune/plan.ts'
import { listBackupRemovals, type PruneResult } from '../../../../backup/prune/remove.ts'
import type { PrunePolicy } from '../../../../backup/prune/retention-rules.ts'
import { compact } from '../../../../collections.ts'
import { createGrantApprover } from '../../../../engine/approval.ts'
import type { Gate } from '../../../../engine/events.ts'
import type { GateAnswer } from '../../../../engine/interaction.ts'
import { type ExitName, KdrError, usageError } from '../../../../errors.ts'
import { shellQuote } from '../../../../model/escaping.ts'
import type { BackupStore } from '../../../../ports/backup-store.ts'
import type { RunStore } from '../../../../ports/run-store.ts'
import { formatBytes, plural } from '../../../../units.ts'
import { getListOption, getNumberOption, type Invocation, isFlagSet } from '../../../invocation.ts'
import { joinWithLimit, loadTextStyle, wrapText } from '../../../output/text.ts'
import { canAskOperator, createPrompter, describeIgnoredGrants, parseGrants } from '../../../run/approval.ts'
import { type ChosenStore, chooseBackupStore, openBackupStore } from '../../../wiring/backup-store.ts'
import { type LocalState, openLocalState } from '../../../wiring/world.ts'
import { computePruneDigest, openPruneJournal, type PruneJournal, summarisePrune } from './journal.ts'

const sumBytes = (items: readonly { readonly bytes: number }[]): number => items.reduce((total, { bytes }) => total + bytes, 0)

const formatForgottenTopic = ({ copies, going }: ForgottenTopic): string => {
  if (going === 0) return `kdr keeps ${copies === 1 ? 'its only copy' : `its ${copies} copies`} for other reasons`
  if (going === copies) return copies === 1 ? 'kdr deletes its ONLY copy' : `kdr deletes all ${copies} copies, also the LAST one`
  return `kdr deletes ${going} of its ${copies} copies and keeps ${copies - going} for other reasons`
}

const listTopicsLosingLastCopy = ({ forgotten }: PrunePlan): readonly string[] =>
  forgotten.filter(({ copies, going }) => copies === going).map(({ topic }) => topic)

/** The plan: a line for each chain or file that kdr deletes or keeps, with the reason. */
const formatPrunePlan = ({ chains, loose, broken, forgotten, notes }: PrunePlan, columns: number): readonly string[] => {
  const line = (word: string, what: string, why: string) => wrapText(`${word.padEnd(6)} ${what}: ${why}`, columns, '', '       ')
  return [
    ...chains.flatMap(({ name, backups, bytes, action, why }) =>
      line(action, `${name}${backups.length > 1 ? ` and ${backups.length - 1} more of its chain` : ''}, ${formatBytes(bytes)}`, why),
    ),
    ...loose.flatMap(({ name, objects, bytes, action, why }) =>
      line(action, `${name}${objects.length > 1 ? ` and ${objects.length - 1} more of its parts` : ''}, ${formatBytes(bytes)}`, why),
    ),
    ...broken.flatMap(({ name, why }) => line('keep', name, `kdr does not delete unreadable backups: ${why}`)),
    ...forgotten.flatMap((one) => line('forget', one.topic, formatForgottenTopic(one))),
    ...notes.flatMap((note) => wrapText(`note: ${note}`, columns, '', '  ')),
  ]
}

const formatDeletions = ({ chains, loose }: PrunePlan): string => {
  const deleted = chains.filter(({ action }) => action === 'delete')
  const backups = deleted.flatMap((chain) => chain.backups)
  const unfinished = loose.filter(({ action }) => action === 'delete')
  return compact([
    deleted.length > 0 && `${plural(backups.length, 'backup')} of ${plural(deleted.length, 'chain')}, ${formatBytes(sumBytes(backups))}`,
    unfinished.length > 0 && `${plural(unfinished.length, 'unfinished archive')}, ${formatBytes(sumBytes(unfinished))}`,
  ]).join(', and ')
}

const buildPruneGate = (plan: PrunePlan, where: string): Gate => ({
  effect: 'delete',
  ask: 'type',
  challenge: where,
  text: compact([
    `delete ${formatDeletions(plan)}, from ${where} (delete)`,
    listTopicsLosingLastCopy(plan).length > 0 && `this deletes the LAST copy of ${joinWithLimit(listTopicsLosingLastCopy(plan))}`,
  ]),
  flags: ['--allow delete', `--confirm ${shellQuote(where)}`],
})

const formatRemovedCounts = (removed: PruneResult['removed']): string => {
  const backups = removed.filter(({ objects, parts }) => objects.length > parts).length
  const unfinished = removed.length - backups
  return compact([backups > 0 && plural(backups, 'backup'), unfinished > 0 && plural(unfinished, 'unfinished archive')]).join(' and ')
}

/** The result: the deleted backups, and those that kdr could not delete. */
const formatPruneResult = ({ removed, locked }: PruneResult, columns: number): readonly string[] => [
  `Deleted ${removed.length === 0 ? 'nothing' : `${formatRemovedCounts(removed)}, ${formatBytes(sumBytes(removed))}`}.`,
  ...locked.flatMap(({ name, why }) => wrapText(`NOT DELETED: ${name}: ${why}`, columns, '', '  ')),
]

const listUntriedRemovals = (plan: PrunePlan, { removed, locked }: PruneResult): readonly string[] => {
  const tried = new Set([...removed, ...locked].map(({ name }) => name))
  return listBackupRemovals(plan).flatMap(({ name }) => (tried.has(name) ? [] : [name]))
}

/** `pruned` is null if kdr deleted nothing, as in a dry run. */
const toPruneJson = (plan: PrunePlan, where: string, run: string | null, pruned: PruneResult | null): unknown => {
  const backupsOf = (action: 'keep' | 'delete') =>
    plan.chains
      .filter((chain) => chain.action === action)
      .flatMap(({ backups, why, name: chain }) => backups.map(({ name, bytes }) => ({ name, chain, bytes, why })))
  const looseOf = (action: 'keep' | 'delete') =>
    plan.loose.filter((each) => each.action === action).map(({ name, bytes, why }) => ({ name, chain: null, bytes, why }))
  return {
    schema: 'kdr/backup-prune/1',
    store: where,
    run,
    delete: [...backupsOf('delete'), ...looseOf('delete')],
    keep: [
      ...backupsOf('keep'),
      ...looseOf('keep'),
      ...plan.broken.map(({ name, bytes, why }) => ({ name, chain: null, bytes, why: `kdr does not delete unreadable backups: ${why}` })),
    ],
    forget: plan.forgotten.map(({ topic, cluster, copies, going }) => ({ topic, cluster, copies, going, last: copies === going })),
    notes: plan.notes,
    deleted: pruned?.removed.map(({ name }) => name) ?? [],
    locked: pruned?.locked ?? [],
    stopped: pruned?.stopped ?? false,
    left: pruned === null ? [] : listUntriedRemovals(plan, pruned),
  }
}

const hasDeletions = (plan: PrunePlan): boolean => listBackupRemovals(plan).length > 0

/** The retention rule. Throws `usageError` (exit 2) if neither the flags nor the configuration have one. */
const parsePrunePolicy = (invocation: Invocation, { settings }: ChosenStore): PrunePolicy => {
  const days = getNumberOption(invocation, 'keepDays') ?? settings.keep.days
  const full = getNumberOption(invocation, 'keepFull') ?? settings.keep.full
  if (days === null && full === null)
    throw usageError(
      'no retention rule given',
      'add --keep-days 30, --keep-full 4 or both, or set backup: { keep: { days: 30, full: 4 } } in the configuration',
    )
  return { ...(days === null ? {} : { keepDays: days }), ...(full === null ? {} : { keepFull: full }), forget: getListOption(invocation, 'forgetTopic') }
}

/**
 * Makes a plan from the current files of the store. `now` stays the time of the first plan, so that only a change of the store
 * changes the plan.
 */
type PrunePlanner = () => Promise<PrunePlan>

const createPrunePlanner = async (store: BackupStore, runs: RunStore, policy: PrunePolicy, now: number, signal: AbortSignal): Promise<PrunePlanner> => {
  const [{ readStoreInventory }, { planPrune }, { listBackupsInUse }] = await Promise.all([
    import('../../../../backup/prune/inventory.ts'),
    import('../../../../backup/prune/plan.ts'),
    import('./journal.ts'),
  ])
  return async () => planPrune(await readStoreInventory(store, signal), { ...policy, inUse: listBackupsInUse(runs, store.location, now) }, now)
}

const askPruneApproval = async (invocation: Invocation, gate: Gate, where: string): Promise<GateAnswer> => {
  const { terminal, interruption } = invocation
  for (const note of describeIgnoredGrants(invocation)) terminal.err(`note: ${note}`)
  if (!canAskOperator(invocation)) return createGrantApprover(parseGrants(invocation), where).ask(gate, interruption.signal)
  const prompter = createPrompter({ terminal, style: await loadTextStyle(terminal), interruption, clearProgress: () => {}, host: process })
  return prompter.approver.ask(gate, interruption.signal)
}

/**
 * Takes the lock of the store, so that no backup writes there, and checks that the approved plan is still valid. Then deletes.
 */
const removePlanned = async (
  store: BackupStore,
  { actor }: LocalState,
  approved: PrunePlan,
  plan: PrunePlanner,
  run: PruneJournal,
  signal: AbortSignal,
): Promise<PruneResult> => {
  const [{ removeBackups, listBackupRemovals }, { BACKUP_STORE_LOCK_KEY }] = await Promise.all([
    import('../../../../backup/prune/remove.ts'),
    import('../../../../backup/write/store-lock.ts'),
  ])
  const lock = await store.lock(BACKUP_STORE_LOCK_KEY, `${actor.user}@${actor.host}, process ${actor.pid}`, signal)
  try {
    const now = await plan()
    if (computePruneDigest(now) !== computePruneDigest(approved))
      throw new KdrError(`the store ${store.location} has changed since kdr showed the plan`, {
        code: 'plan-outdated',
        exit: 'refused',
        hint: 'kdr deleted nothing; run kdr backup prune again',
      })
    return await removeBackups(store, listBackupRemovals(now), run.record, signal)
  } finally {
    await lock.release()
  }
}

/** Asks the operator, then deletes. The journal of a run records every part. */
const approveAndPrune = async (
  invocation: Invocation,
  localState: LocalState,
  store: BackupStore,
  plan: PrunePlan,
  policy: PrunePolicy,
  planner: PrunePlanner,
): Promise<ExitName> => {
  const { terminal, interruption } = invocation
  const run = openPruneJournal(invocation, localState, store.location, plan, policy)
  try {
    const gate = buildPruneGate(plan, store.location)
    run.asked(gate)
    const answer = await askPruneApproval(invocation, gate, store.location)
    run.answered(answer)
    if (!answer.approved) {
      terminal.err('Declined: nothing was deleted.')
      run.finish('declined', 'declined')
      return 'declined'
    }
    interruption.onFirstSignal(() => terminal.err('Stopping: kdr finishes the current deletion. Press Ctrl-C again to exit at once.'))
    const pruned = await removePlanned(store, localState, plan, planner, run, interruption.signal)
    const { exit, why } = summarisePrune(plan, pruned, interruption.cause() === 'SIGTERM' ? 'terminated' : 'interrupted')
    run.finish(exit, why)
    if (terminal.format === 'json') terminal.json(toPruneJson(plan, store.location, run.id, pruned))
    else for (const line of formatPruneResult(pruned, terminal.columns)) terminal.out(line)
    if (pruned.stopped) terminal.err(...wrapText(`Stopped: ${why}. kdr backup prune makes a new plan.`, terminal.columns))
    terminal.err(`Record: kdr runs show ${shellQuote(run.id)}`)
    return exit
  } catch (error) {
    throw run.failed(error)
  }
}

export const run = async (invocation: Invocation): Promise<ExitName> => {
  const { terminal, interruption } = invocation
  const chosen = chooseBackupStore(invocation)
  const policy = parsePrunePolicy(invocation, chosen)
  const store = await openBackupStore(chosen, { create: false })
  try {
    const localState = await openLocalState(invocation.env)
    const planner = await createPrunePlanner(store, localState.store, policy, Date.now(), interruption.signal)
    const plan = await planner()
    if (terminal.format === 'text') for (const line of formatPrunePlan(plan, terminal.columns)) terminal.out(line)
    if (hasDeletions(plan) && !isFlagSet(invocation, 'dryRun')) return await approveAndPrune(invocation, localState, store, plan, policy, planner)
    terminal.err(...wrapText(hasDeletions(plan) ? 'Dry run: nothing was deleted.' : 'Nothing to delete.', terminal.columns))
    if (terminal.format === 'json') terminal.json(toPruneJson(plan, store.location, null, null))
    return 'ok'
  } finally {
    await store.close()
  }
}
