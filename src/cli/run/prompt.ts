// Asks one question at the terminal. The library inquirer reads the keys and edits the answer, but it draws into a
// private stream. kdr shows the latest drawing (a frame) at the bottom of the screen, below all other output, so that
// nothing can overwrite the question or the answer.
import type { Key } from 'node:readline'
import { Writable } from 'node:stream'
import { setTimeout } from 'node:timers/promises'
import { stripVTControlCharacters } from 'node:util'
import type { Message } from '../../model/advice.ts'
import { type TextStyle, wrapText } from '../output/text.ts'
import { listenForKeys } from '../output/watch.ts'
import { questions } from '../questions.ts'
import type { PinnedFooter } from '../screen.ts'
import type { Interruption } from '../signals.ts'
import { sanitiseText, type Terminal } from '../terminal.ts'

type PromptQuestion =
  | { readonly type: 'input'; readonly message: string }
  | {
      readonly type: 'select'
      readonly message: string
      readonly choices: readonly { value: string; name: string; short: string }[]
      readonly default: string
    }

export interface PromptDeps {
  readonly terminal: Terminal
  readonly style: TextStyle
  readonly interruption: Interruption
  readonly host: NodeJS.Process
}

/** The lines that stay directly above a question, for the current size of the terminal. */
export type QuestionContext = () => readonly string[]

/** Calls `onEnd` at the end of input: inquirer itself would wait forever. */
const listenForEndOfInput = (host: NodeJS.Process, onEnd: () => void): (() => void) => {
  const onKey = (_: string | undefined, key: Key | undefined) => {
    if (key?.ctrl === true && key.name === 'd') onEnd()
  }

  // After Ctrl-Z, readline leaves the input paused.
  const onContinue = () => setImmediate(() => host.stdin.resume())
  host.stdin.on('keypress', onKey)
  host.stdin.once('end', onEnd)
  host.stdin.once('close', onEnd)
  host.on('SIGCONT', onContinue)

  return () => {
    host.stdin.off('keypress', onKey)
    host.stdin.off('end', onEnd)
    host.stdin.off('close', onEnd)
    host.off('SIGCONT', onContinue)
  }
}

/** Time to read keys that were typed before the question appeared. */
const TYPE_AHEAD_MS = 150

/** Drops keys that were typed before the question appeared: they cannot answer it. Ctrl-C still interrupts. */
const dropTypeAhead = async (host: NodeJS.Process, interrupt: () => void): Promise<void> => {
  if (host.stdin.isTTY !== true) return
  const stopListening = listenForKeys(host, ['\u0003'], interrupt)
  await setTimeout(TYPE_AHEAD_MS)
  stopListening()
}

const PROMPT_THEME = { prefix: { idle: '?', done: '?' }, icon: { cursor: '>' } }

/** The width that inquirer is told. It is so large that inquirer never wraps a line itself. */
const FRAME_COLUMNS = 100_000

/** Opens the stream that inquirer draws into. Each write is a whole frame, a move of the cursor, or both. */
const openFrameStream = ({ terminal, style }: PromptDeps, above: QuestionContext) => {
  let frame: readonly string[] = []
  let cursor = 0
  let pinned: PinnedFooter | null = null
  let context = { size: '', lines: [] as readonly string[] }

  const lines = (): readonly string[] => {
    const size = `${terminal.columns}x${terminal.rows}`
    if (size !== context.size) context = { size, lines: above() }
    return [...context.lines, ...frame.map((line) => (/^[?>]/.test(line) ? style.bold(line) : line))]
  }

  const write = (chunk: Buffer, _: string, done: () => void): void => {
    const text = stripVTControlCharacters(String(chunk))
    // inquirer places the cursor with the escape sequence `ESC [ n G`, which counts columns from 1.
    const column = [...String(chunk).matchAll(/\[(\d+)G/g)].at(-1)?.[1]
    if (text.trim() !== '') frame = text.trimEnd().split('\n')
    if (column !== undefined) cursor = Number(column) - 1
    if (frame.length > 0) pinned ??= terminal.pin({ isQuestion: true, lines, cursor: () => cursor })
    pinned?.refresh()
    done()
  }

  return { output: Object.assign(new Writable({ write }), { columns: FRAME_COLUMNS }), close: () => pinned?.close() }
}

/** Asks questions at the terminal, and prints the text around them. */
export class TerminalPrompt {
  readonly #deps: PromptDeps
  constructor(deps: PromptDeps) {
    this.#deps = deps
  }

  /** Prints lines without wrapping them, so that they can be copied. */
  print(lines: readonly string[]): void {
    for (const line of lines) this.#deps.terminal.err(line)
  }

  wrap(text: Message): readonly string[] {
    return wrapText(text, this.#deps.terminal, '  ')
  }

  /** Asks, and returns the answer, or null at end of input. Throws the interrupt's reason on Ctrl-C or a signal. */
  async ask<T>(question: PromptQuestion, signal: AbortSignal, above: QuestionContext = () => []): Promise<T | null> {
    const { interruption, host } = this.#deps
    signal.throwIfAborted()
    const { createPromptModule } = await import('inquirer')
    await dropTypeAhead(host, () => interruption.raise('SIGINT'))
    signal.throwIfAborted()

    const stop = new AbortController()
    let hasInputEnded = false
    const stopListening = listenForEndOfInput(host, () => {
      hasInputEnded = true
      stop.abort()
    })
    const onSignal = () => stop.abort()
    signal.addEventListener('abort', onSignal, { once: true })
    let lastKey: string | undefined
    const onKey = (_: unknown, key: Key | undefined) => {
      lastKey = key?.name
    }
    host.stdin.prependListener('keypress', onKey)

    const { output, close } = openFrameStream(this.#deps, above)
    questions.isOpen = true
    try {
      const prompt = createPromptModule({ input: host.stdin, output, signal: stop.signal })
      const sanitised = { ...question, message: sanitiseText(question.message) }
      const asking = prompt([{ ...sanitised, name: 'answer', theme: PROMPT_THEME }] as never)
      return ((await asking.finally(close)) as { answer: T }).answer
    } catch (error) {
      signal.throwIfAborted()
      if (hasInputEnded) return null
      if (!(error instanceof Error) || error.name !== 'ExitPromptError') throw error
      // inquirer reads Ctrl-C as a key and reports it with this error, so kdr raises the interrupt itself.
      if (lastKey !== 'escape') {
        interruption.raise('SIGINT')
        throw interruption.signal.reason
      }
    } finally {
      questions.isOpen = false
      questions.answered += 1
      stopListening()
      host.stdin.off('keypress', onKey)
      signal.removeEventListener('abort', onSignal)
    }
    // Esc closes inquirer's prompt too, but must not end a run: over a slow line, an arrow key arrives as Esc.
    return this.ask(question, signal, above)
  }
}
