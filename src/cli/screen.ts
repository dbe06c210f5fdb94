// Writes all output to the terminal, and keeps a footer at the bottom. A footer is either a live line (a status line
// that is rewritten in place) or a question that waits for an answer. Every write and every resize erases the footer
// and draws it again below the output. While a question is shown, live lines are hidden.

export interface Footer {
  readonly isQuestion: boolean
  /** Returns the lines of the footer. It is called for every redraw, so they can adapt to the size of the terminal. */
  lines(): readonly string[]
  /** The column of the cursor in the last line. */
  cursor(): number
}

export interface PinnedFooter {
  /** Redraws the lines of the footer that have changed. */
  refresh(): void
  /** Removes the footer. A question stays on the screen with its answer, while a live line is erased. */
  close(): void
}

/** A line as the terminal gets it, and the columns that it takes. */
interface ScreenLine {
  readonly text: string
  readonly width: number
}

const moveUp = (rows: number): string => (rows > 0 ? `\u001b[${rows}A` : '')
const ERASE_BELOW = '\r\u001b[J'

/** Writes lines and footers to the terminal. `prepare` turns a footer's line into the text to draw, with its width. */
export class Screen {
  readonly #host: NodeJS.Process
  readonly #prepare: (line: string) => ScreenLine
  #footers: readonly Footer[] = []
  /** The lines of the footer that are on the screen now. `#cursor` is the cursor's column in the last of them. */
  #drawn: readonly ScreenLine[] = []
  #cursor = 0
  #isListening = false

  constructor(host: NodeJS.Process, prepare: (line: string) => ScreenLine) {
    this.#host = host
    this.#prepare = prepare
  }

  /** Writes whole lines above the footer. */
  write(stream: NodeJS.WriteStream, text: string): void {
    this.#erase()
    stream.write(text)
    this.#draw()
  }

  pin(footer: Footer): PinnedFooter {
    this.#listen()
    this.#footers = [...this.#footers, footer]
    this.#draw()
    return { refresh: () => this.#draw(), close: () => this.#unpin(footer) }
  }

  /** Removes a footer. The lines of a question stay on the screen, and later output begins below them. */
  #unpin(footer: Footer): void {
    if (!this.#footers.includes(footer)) return
    const last = this.#drawn.at(-1)
    if (footer === this.#shown && footer.isQuestion && last !== undefined) {
      this.#host.stderr.write(`${this.#eraseFrom(this.#drawn.length - 1)}${last.text}\n`)
      this.#drawn = []
    }
    this.#footers = this.#footers.filter((each) => each !== footer)
    this.#draw()
  }

  /** The footer on the screen: the newest question, or else the newest live line. */
  get #shown(): Footer | undefined {
    return this.#footers.findLast(({ isQuestion }) => isQuestion) ?? this.#footers.at(-1)
  }

  #listen(): void {
    if (this.#isListening) return
    this.#isListening = true
    this.#host.stderr.on('resize', () => this.write(this.#host.stderr, ''))
    // After Ctrl-Z and `fg`, the shell has written below the old footer. Draw a new one without erasing anything.
    this.#host.on('SIGCONT', () => {
      this.#drawn = []
      this.#draw()
    })
    this.#host.on('exit', () => {
      for (const footer of this.#footers) this.#unpin(footer)
    })
  }

  /** The width of the terminal. One without a known size reports 0, and counts as 80. */
  get #columns(): number {
    return this.#host.stderr.columns || 80
  }

  /**
   * Returns the escape codes that erase the footer from its line `index` down to the cursor. Rows are counted at the
   * current width, because a terminal that was made narrower has wrapped the lines.
   */
  #eraseFrom(index: number): string {
    if (this.#drawn.length === 0) return ''
    const rows = this.#drawn.slice(index, -1).map(({ width }) => Math.max(1, Math.ceil(width / this.#columns)))
    return `${moveUp(rows.reduce((sum, each) => sum + each, Math.floor(this.#cursor / this.#columns)))}${ERASE_BELOW}`
  }

  #erase(): void {
    if (this.#drawn.length > 0) this.#host.stderr.write(this.#eraseFrom(0))
    this.#drawn = []
  }

  /** Rewrites the footer from its first line that differs. */
  #draw(): void {
    const footer = this.#shown
    const lines = footer?.lines().map(this.#prepare) ?? []
    const last = lines.at(-1)
    if (footer === undefined || last === undefined) {
      this.#erase()
      return
    }

    const cursor = Math.min(footer.cursor(), last.width + 1)
    const differing = lines.findIndex(({ text }, at) => text !== this.#drawn[at]?.text)
    if (differing < 0 && lines.length === this.#drawn.length && cursor === this.#cursor) return

    // Redraw at least the last line, both of the old footer and of the new one.
    const firstToRedraw = Math.max(
      0,
      Math.min(differing < 0 ? lines.length : differing, lines.length - 1, this.#drawn.length - 1),
    )

    // Pad the last line with blanks up to the cursor, so that the cursor has a cell even at the right edge.
    const width = Math.max(last.width, cursor + 1)
    const text =
      lines
        .slice(firstToRedraw)
        .map((line) => line.text)
        .join('\n') + ' '.repeat(width - last.width)

    const columns = this.#columns
    // After the text, move back to the row and column of the cursor. The last line may have wrapped.
    const moveToCursor = `${moveUp(Math.floor((width - 1) / columns) - Math.floor(cursor / columns))}\u001b[${(cursor % columns) + 1}G`
    this.#host.stderr.write(`${this.#eraseFrom(firstToRedraw)}${text}${moveToCursor}`)
    this.#drawn = lines
    this.#cursor = cursor
  }
}
