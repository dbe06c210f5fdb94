// Lets `kdr runs resume` accept the flags of the command that began the run, so that the operator can paste them.
//
// These flags change nothing, because a run keeps the options with which it was approved. So each must have the same
// value as before. Only --connect-stopped may be added, because it confirms that the Connect workers are stopped now.
import { isDeepStrictEqual } from 'node:util'
import type { RestoreOptions } from '../../../backup/restore/options.ts'
import { RESTORE_KINDS } from '../../../backup/restore/restore-run.ts'
import type { RunStarted } from '../../../engine/events.ts'
import { decodeJournalValue } from '../../../engine/journal-values.ts'
import { usageError } from '../../../errors.ts'
import { advise, kdr } from '../../../model/advice.ts'
import { shellQuote } from '../../../model/escaping.ts'
import { getRestoreFlag, listRestoreOptions, RESTORE_OPTIONS, readFlagValue } from '../../../model/restore-flags.ts'
import { splitCommand } from '../../../model/typed-command.ts'
import type { PairRunOptions } from '../../../scenarios/failover/runbook.ts'
import type { RecoveryOptions } from '../../../scenarios/shared/scenario.ts'
import { formatInstant, isInstant, parseInstant } from '../../../units.ts'
import type { Flag, FlagTable } from '../../flags.ts'
import { TIME_FLAGS } from '../../typed-times.ts'
import { spec as restoreSpec } from '../backup/restore/restore.ts'
import { spec as failbackSpec } from '../failback.ts'
import { spec as failoverSpec } from '../failover.ts'
import { spec as recoverSpec } from '../recover/spec.ts'
import { spec as abandonSpec } from './abandon/abandon.ts'

/** The commands that begin a run. */
const FIRST_COMMANDS = [recoverSpec, restoreSpec, failoverSpec, failbackSpec, abandonSpec]

/** The flags of dry runs, which cannot be resumed. */
const REHEARSAL_FLAGS = ['dry-run', 'assume-failure']

// The commands declare each flag of the table of restore options.
RESTORE_OPTIONS satisfies Record<string, { flag: keyof (typeof recoverSpec.flags & typeof restoreSpec.flags) }>

/** A restore with other values of these flags refuses to build on an unfinished one. */
const RECORD_FLAGS = listRestoreOptions(({ chooses }) => chooses).map(getRestoreFlag)

/** Returns the long name of a flag: `to-time` for `--to-time <time>`. */
const getLongName = (syntax: string): string => /--([\w-]+)/.exec(syntax)?.[1] ?? syntax

/** Lists the flags of the commands that begin a run, except for `own`. They are hidden and have no defaults. */
export const listRepeatableFlags = (own: FlagTable): Readonly<Record<string, Flag>> => {
  const taken = new Set([...Object.keys(own).map(getLongName), ...REHEARSAL_FLAGS])
  const repeatable: Record<string, Flag> = {}
  for (const [syntax, entry] of FIRST_COMMANDS.flatMap(({ flags }) => Object.entries<string | Flag>(flags))) {
    if (taken.has(getLongName(syntax))) continue
    taken.add(getLongName(syntax))

    const { default: _, group, ...flag }: Flag = typeof entry === 'string' ? { help: entry } : entry
    repeatable[syntax] = { ...flag, hidden: true }
  }
  return repeatable
}

interface TypedFlag {
  /** The flag as it was typed, with all its repetitions. */
  readonly text: string
  /** The parsed value, or true for a flag without one. */
  readonly value: unknown
}

/** Reads the values of `flags` from the words of a command, keyed by their long names. */
const readTypedFlags = (words: readonly string[], flags: Readonly<Record<string, Flag>>) => {
  const typed = new Map<string, TypedFlag>()
  const given = splitCommand(words).flags
  for (const [syntax, { parse }] of Object.entries(flags)) {
    const own = given.filter(({ name }) => name === `--${getLongName(syntax)}`)
    if (own.length === 0) continue
    typed.set(getLongName(syntax), {
      text: own.flatMap(({ name, value }) => (value === undefined ? name : [name, shellQuote(value)])).join(' '),
      value: own.reduce<unknown>(
        (before, { value }) => value === undefined || (parse?.(value, before) ?? value),
        undefined,
      ),
    })
  }
  return typed
}

/**
 * Derives the values of the original flags from the options in a run's journal. Journals of older releases need this,
 * because they did not record the command line. Flags that were added later need no entry here.
 */
const deriveFlagValues = ({ scenario, options }: RunStarted): Readonly<Record<string, unknown>> => {
  const all = decodeJournalValue(options) as Partial<RecoveryOptions & RestoreOptions & PairRunOptions>
  const { rebuild, data } = all
  // A rebuild has the options of its restore in `rebuild.backup`. A plain restore has them at the top level.
  const restore = data ? { ...data, name: data.backup } : (rebuild?.backup ?? all)
  const values = listRestoreOptions().map((name) => [getLongName(getRestoreFlag(name)), readFlagValue(restore, name)])

  return {
    ...Object.fromEntries(values),
    'restore-purged': data ? data.restorePurged : restore.name !== undefined && !restore.retainedOnly,
    'retained-only': data ? data.retainedOnly : ((rebuild?.backup ?? all).acceptsEmptied ?? restore.retainedOnly),
    broker: all.broker,
    'if-needed': all.ifNeeded,
    gone: [...(all.gone ?? []), ...(rebuild?.goneNodes ?? [])],
    schemas: all.schemas?.path,
    snapshot: all.snapshot?.paths.join(),
    group: scenario === 'offsets' ? data?.name : undefined,
    // Any rebuild of a lost cluster accepts this flag, even if it did not begin with it.
    'connect-stopped': rebuild !== undefined,
    shard: all.shards && { shard: 1, of: all.shards },
    planned: scenario === 'failover-planned',
    replay: scenario === 'failback' && all.replay === true,
    'no-replay': scenario === 'failback' && all.replay === false,
  }
}

/**
 * Returns the command of a run with the moments that it has used. An older kdr journalled a time as it was typed,
 * perhaps in another zone, or with a date that does not exist.
 */
const pinJournalledTimes = (started: RunStarted): readonly string[] =>
  splitCommand(started.command ?? []).flags.flatMap(({ name, value = '', words }) => {
    if (name !== TIME_FLAGS.toTime && name !== TIME_FLAGS.storeAsOf) return words
    const used = name === TIME_FLAGS.toTime ? deriveFlagValues(started)['to-time'] : null
    return [name, formatInstant(isInstant(used) ? used : parseInstant(value))]
  })

/** Compares two values of a flag. The order of a list does not matter. */
const isSameValue = (one: unknown, other: unknown): boolean =>
  Array.isArray(one) && Array.isArray(other)
    ? isDeepStrictEqual(new Set(one), new Set(other))
    : isDeepStrictEqual(one, other)

/**
 * Throws a usage error if the resume's command line (`words`) gives one of `flags` another value than the run began
 * with.
 */
export const requireSameFlags = (
  words: readonly string[],
  started: RunStarted,
  flags: Readonly<Record<string, Flag>>,
): void => {
  const original = readTypedFlags(pinJournalledTimes(started), flags)
  for (const [name, { text, value }] of readTypedFlags(words, flags)) {
    const before = original.get(name)
    if (isSameValue(value, before?.value) || isSameValue(value, deriveFlagValues(started)[name])) continue

    const difference = before === undefined ? `did not begin with ${text}` : `began with ${before.text}, not ${text}`
    const needsAbandon = RECORD_FLAGS.includes(`--${name}`) && RESTORE_KINDS.some((kind) => kind === started.scenario)
    const first = needsAbandon ? advise`run ${kdr('runs', 'abandon', started.run, '--topics', 'delete')}, then ` : ''
    throw usageError(
      `run ${started.run} ${difference}, and a resume cannot change the options of its run`,
      advise`leave out --${name} to continue the run as it began; to change it, ${first}repeat the first command with ${text}`,
    )
  }
}
