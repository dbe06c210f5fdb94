// Runs kdr in a pseudo-terminal, and types answers to what the screen shows.
import { spawn } from 'node:child_process'
import path from 'node:path'

const KDR_BIN = path.join(import.meta.dirname, '..', '..', 'bin', 'kdr.js')

/** kdr's own command line, for a shell. */
export const KDR_COMMAND = `${process.execPath} ${KDR_BIN}`

const screenShows = (screen: string, when: string | RegExp): boolean =>
  typeof when === 'string' ? screen.includes(when) : when.test(screen)

/**
 * Uses `exec`, because a shell in between would answer Ctrl-C with its own exit code.
 * `keys` are typed in order, each once its text has appeared after that of the one before.
 */
export const runInTerminal = (
  home: string,
  line: string,
  keys: readonly (readonly [when: string | RegExp, typed: string | ((screen: string) => string)])[],
  env: Readonly<Record<string, string>> = {},
): Promise<{ readonly code: number | null; readonly screen: string }> =>
  new Promise((resolve) => {
    const full: NodeJS.ProcessEnv = {
      ...process.env,
      HOME: home,
      XDG_STATE_HOME: home,
      TERM: 'xterm',
      COLUMNS: '80',
      LANG: 'C.UTF-8',
      NO_COLOR: '1',
      ...env,
    }
    if (env['CI'] === undefined) delete full['CI']
    const child = spawn('script', ['-qefc', `exec ${line}`, '/dev/null'], { env: full, timeout: 280_000 })
    const left = [...keys]
    let screen = ''
    let read = 0
    child.stdout.setEncoding('utf8').on('data', (text: string) => {
      screen += text
      const [next] = left
      if (next !== undefined && screenShows(screen.slice(read), next[0])) {
        left.shift()
        read = screen.length
        const [, typed] = next
        setTimeout(() => child.stdin.write(typeof typed === 'string' ? typed : typed(screen)), 300)
      }
    })
    // `script` also exits with 0 when it is killed, and that is not kdr's exit code.
    child.on('close', (code) => resolve({ code: child.killed ? null : code, screen }))
  })
