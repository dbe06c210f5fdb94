// Implements --watch, which polls a cluster repeatedly. Each poll gives a view, which is the result to show. A terminal
// gets a screen that is redrawn in place until the operator quits. A log gets a line whenever the view changes.
import { setMaxListeners } from 'node:events'
import process from 'node:process'
import { type ExitName, usageError } from '../../errors.ts'
import type { Clock } from '../../ports/clock.ts'
import { formatInstant, type Instant, type Millis, seconds } from '../../units.ts'
import type { Invocation } from '../invocation.ts'
import type { Terminal } from '../terminal.ts'
import { countScreenRows, loadTextStyle, type TextStyle } from './text.ts'

/**
 * Returns a function that draws lines in place of those from its previous call. It measures with `stdout`, which has
 * the real size of the terminal, while `terminal.columns` is only the width at which kdr wraps text.
 */
const openScreen = (
  terminal: Terminal,
  { stdout }: Pick<NodeJS.Process, 'stdout'>,
): ((lines: readonly string[]) => void) => {
  let rows = 0
  return (lines) => {
    // A terminal without a known size reports 0 columns.
    const columns = stdout.columns || terminal.columns
    // Keep one row free for the cursor, or the screen would scroll.
    const maxRows = (stdout.rows || 24) - 1
    const shown: string[] = []
    let used = 0
    for (const line of lines) {
      const lineRows = countScreenRows(line, columns)
      if (used + lineRows > maxRows) break
      shown.push(line)
      used += lineRows
    }
    terminal.redraw(rows, shown)
    rows = used
  }
}

/** q, Ctrl-C and Ctrl-D arrive as keys: in raw mode, the terminal sends no signals for them. */
const QUIT_KEYS = ['q', 'Q', '\u0003', '\u0004']

/**
 * Calls `onKey` when one of `keys` is typed, and drops all other keys. Returns a function that ends raw mode. Does
 * nothing without a terminal.
 */
export const listenForKeys = (
  { stdin }: Pick<NodeJS.Process, 'stdin'>,
  keys: readonly string[],
  onKey: () => void,
): (() => void) => {
  if (stdin.isTTY !== true) return () => {}
  const onData = (typed: Buffer | string): void => {
    if (keys.some((key) => typed.includes(key))) onKey()
  }
  stdin.setRawMode(true)
  stdin.on('data', onData)
  stdin.resume()
  return () => {
    stdin.off('data', onData)
    stdin.pause()
    stdin.setRawMode(false)
  }
}

/** Returns the time between two polls, or null without --watch. */
export const getWatchInterval = (
  { options: { watch }, terminal }: Invocation<{ readonly watch?: number | true }>,
  defaultInterval: Millis,
): Millis | null => {
  if (watch === undefined) return null
  const hint = 'use --output ndjson: it prints a line for each change'
  if (terminal.format === 'json')
    throw usageError('--watch cannot be used with --output json: it has no end, and JSON is one document', hint)
  return watch === true ? defaultInterval : seconds(watch)
}

export interface WatchSource<View> {
  /** Takes a new view of the cluster. Returns null if there is nothing to show this time. */
  readonly poll: (signal: AbortSignal) => Promise<View | null>
  readonly at: (view: View) => Instant
  readonly screen: (view: View, style: TextStyle) => readonly string[]
  readonly line: (view: View) => string
  readonly json: (view: View) => unknown
  /** Returns a text that identifies the state in a view. A log gets a new line only when this text changes. */
  readonly key: (view: View) => string
  readonly exit: (view: View) => ExitName
}

/** Returns the function that prints a view. A terminal gets each one, and a log only those that have changed. */
const createViewPrinter = async <View>(
  terminal: Terminal,
  interval: Millis,
  source: WatchSource<View>,
): Promise<(view: View) => void> => {
  const { at, screen, line, json, key } = source
  if (terminal.format === 'text' && terminal.interactive && terminal.live) {
    const [style, draw] = [await loadTextStyle(terminal), openScreen(terminal, process)]
    return (view) => {
      const head = style.dim(`${formatInstant(at(view)).slice(11, 19)} UTC, every ${interval / 1000} s; press q to end`)
      draw([head, ...screen(view, style)])
    }
  }

  let lastKey: string | null = null
  return (view) => {
    const currentKey = key(view)
    if (currentKey === lastKey) return
    lastKey = currentKey
    if (terminal.format === 'ndjson') terminal.json(json(view))
    else terminal.out(line(view))
  }
}

/**
 * Polls and prints until q, Ctrl-C or SIGTERM, and returns the exit for the last view. Throws if it is stopped before
 * the first view.
 */
export const watchUntilQuit = async <View>(
  invocation: Invocation,
  clock: Clock,
  interval: Millis,
  source: WatchSource<View>,
): Promise<ExitName> => {
  const { interruption, terminal } = invocation
  const ended = new AbortController()
  const show = await createViewPrinter(terminal, interval, source)
  const restoreTerminal = terminal.interactive ? listenForKeys(process, QUIT_KEYS, () => ended.abort()) : () => {}
  const signal = AbortSignal.any([ended.signal, interruption.signal])
  // Every connection of a poll listens to this signal. Lift the limit, or Node would warn of a leak.
  setMaxListeners(0, signal)

  let lastView: View | null = null
  try {
    for (;;) {
      const view = await source.poll(signal)
      if (view !== null) {
        lastView = view
        show(view)
      }
      await clock.sleep(interval, signal)
    }
  } catch (error) {
    if (!signal.aborted) throw error
    if (lastView === null) {
      // The operator has pressed a key before the first view. Treat that as Ctrl-C, so that kdr exits as interrupted.
      if (!interruption.signal.aborted) interruption.raise('SIGINT')
      throw error
    }
    return source.exit(lastView)
  } finally {
    restoreTerminal()
  }
}
