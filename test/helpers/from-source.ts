// Runs kdr's source in a separate Node process, which imports the URL from `getSourceUrl`.
import { spawn } from 'node:child_process'
import { once } from 'node:events'

/** `file` is relative to src. */
export const getSourceUrl = (file: string): string => new URL(`../../src/${file}`, import.meta.url).href

/** Runs `code` until `die`. Resolves when it has printed something, and rejects if it ends before. */
export const spawnFromSource = async (code: string): Promise<{ die(): Promise<void> }> => {
  const child = spawn(process.execPath, ['--input-type=module', '--eval', code], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  const gone = once(child, 'exit')
  const ended = gone.then(([status]) => Promise.reject(new Error(`the other process ended with ${status}`)))
  await Promise.race([once(child.stdout, 'data'), ended])
  return {
    die: async () => {
      child.kill('SIGKILL')
      await gone
    },
  }
}
