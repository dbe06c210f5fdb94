// Reads from journals which temporary changes their runs have made, and have not taken back.

import { LEFT_KINDS, type LeftItem, type TemporaryChange } from '../../model/left-changes.ts'
import { isPairRunKind } from '../../model/pair/pair.ts'
import { listCutOffSets } from '../cut-off-sets.ts'
import type { JournalLine } from '../journal.ts'
import { type ChangeLedger, TEMPORARY_TASKS } from './tasks.ts'

/** `item` is null in the entry that stands for the applications which only kdr's marks name. */
type Entry = Omit<TemporaryChange, 'items'> & { readonly item: LeftItem | null }

const toKey = (
  kind: string,
  side: string | undefined,
  item: { readonly name: string; readonly type?: string } | null,
) => JSON.stringify([kind, side, item?.type, item?.name])

const applyJournal = (entries: Map<string, Entry>, lines: readonly JournalLine[]): void => {
  const [started] = lines
  if (started?.type !== 'run.started') return
  const { run, scenario, cluster } = started
  const move = isPairRunKind(scenario) ? { pair: cluster, kind: scenario } : undefined
  const results: { readonly step: string; readonly target: unknown }[] = []
  const removeWhere = (matches: (entry: Entry) => boolean): void => {
    for (const [key, entry] of entries) if (matches(entry)) entries.delete(key)
  }
  const ledger: ChangeLedger = {
    source: move && 'source',
    add: (kind, items, side) => {
      for (const item of kind === 'stopped-applications' && !move ? [null, ...items] : items)
        entries.set(toKey(kind, side, item), { kind, run, ...(side && move && { side, move }), item })
    },
    find: (kind, item) => entries.get(toKey(kind, undefined, item))?.item as LeftItem<typeof kind> | undefined,
    remove: (kind, items, side) => {
      if (items === 'all') removeWhere((each) => each.kind === kind && each.side === side)
      else for (const item of items) entries.delete(toKey(kind, side, item))
    },
    listResults: <T>(...tasks: readonly string[]) =>
      results.flatMap(({ step, target }) => (tasks.includes(step) ? [target as T] : [])),
  }

  for (const line of lines) {
    if (line.type !== 'step.intent' && line.type !== 'step.settled') continue
    try {
      TEMPORARY_TASKS[line.step]?.[line.type === 'step.intent' ? 'begun' : 'done']?.(ledger, line.target as never)
    } catch (error) {
      // A colleague's newer kdr may have written a target of another shape. That must not prevent a diagnosis.
      if (!(error instanceof TypeError)) throw error
    }
    if (line.type === 'step.intent') continue
    results.push(line)
    // The platform may have started a node by itself. If it is down after the verification, that is a new failure.
    if (line.proves === 'recovery' && started.earlierRuns !== undefined) ledger.remove('stopped-nodes', 'all')
    // After a finished move, the idle cluster is meant to stay closed.
    if (line.step === 'finish-move') removeWhere((each) => each.move?.pair === cluster)
  }
  ledger.add('deleted-sets', listCutOffSets(lines))
}

/**
 * Lists the temporary changes of these runs, the most urgent first. Pass the journals of one cluster, oldest first: a
 * later run may take back the change of an earlier one, or take it over by making it again.
 */
export const readTemporaryChanges = (...journals: readonly (readonly JournalLine[])[]): readonly TemporaryChange[] => {
  const entries = new Map<string, Entry>()
  for (const lines of journals) applyJournal(entries, lines)

  const groups = Map.groupBy([...entries.values()], ({ kind, side, run }) => `${kind} ${side} ${run}`)
  return [...groups.values()]
    .map((group) => {
      const { item: _, ...change } = group[0] as Entry
      return { ...change, items: group.flatMap(({ item }) => item ?? []) } as TemporaryChange
    })
    .sort((a, b) => LEFT_KINDS.indexOf(a.kind) - LEFT_KINDS.indexOf(b.kind))
}
