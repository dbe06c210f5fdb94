// A real terminal for code in the test's own process: a pane of tmux, on a server of its own.
import { execFileSync } from 'node:child_process'
import { EventEmitter } from 'node:events'
import { constants, mkdtempSync, openSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { ReadStream, WriteStream } from 'node:tty'
import { vi } from 'vitest'

export type TmuxPane = ReturnType<typeof openTmuxPane>

/** 80 columns and 24 rows. `host` stands for `process`. */
export const openTmuxPane = () => {
  const folder = mkdtempSync(join(tmpdir(), 'kdr-tmux-'))
  const tmux = (...args: readonly string[]): string =>
    execFileSync('tmux', ['-u', '-f', '/dev/null', '-S', join(folder, 'socket'), ...args], { encoding: 'utf8' })
  const device = tmux('new-session', '-dP', '-F', '#{pane_tty}', '-x', '80', '-y', '24', 'sleep 600').trim()
  const open = () => openSync(device, constants.O_RDWR | constants.O_NOCTTY)
  const [stdin, output] = [new ReadStream(open()), new WriteStream(open())]
  const env = { TERM: 'tmux', LANG: 'C.UTF-8', NO_COLOR: '1' }
  const host = Object.assign(new EventEmitter(), { stdin, stdout: output, stderr: output, env })
  const read = (...flags: readonly string[]): string => tmux('capture-pane', '-p', ...flags).trimEnd()
  return {
    host: host as unknown as NodeJS.Process,
    /** Everything since the start, also what has scrolled away. */
    history: () => read('-S', '-'),
    /** The visible rows, once they match. */
    waitFor: (pattern: RegExp): Promise<string> =>
      vi.waitFor(
        () => {
          const screen = read()
          if (!pattern.test(screen)) throw new Error(`the screen does not show ${pattern}:\n${screen}`)
          return screen
        },
        { timeout: 30_000, interval: 100 },
      ),
    /** Texts, or names of keys such as `Enter` and `C-c`. */
    press: (...keys: readonly string[]): void => void tmux('send-keys', ...keys),
    resize: async (columns: number, rows: number): Promise<void> => {
      tmux('resize-window', '-x', `${columns}`, '-y', `${rows}`)
      // What Node does at SIGWINCH. The signal itself goes to the pane's own process.
      await vi.waitFor(() => {
        ;(output as unknown as { _refreshSize(): void })._refreshSize()
        if (output.columns !== columns) throw new Error('the pane still has its old size')
      }, 30_000)
    },
    close: (): void => {
      stdin.destroy()
      output.destroy()
      tmux('kill-server')
      rmSync(folder, { recursive: true, force: true })
    },
  }
}
