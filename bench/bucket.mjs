// Runs the S3 server of bench/store.mjs for a benchmark.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import path from 'node:path'

/** `use` gets the environment of kdr for each of these delays, in milliseconds. */
export const withStore = async ({ home }, delays, use) => {
  const args = ['bench/store.mjs', ...delays.map(String)]
  const store = spawn(process.execPath, args, {
    cwd: path.join(import.meta.dirname, '..'),
    env: { ...process.env, TMPDIR: home },
    stdio: ['pipe', 'pipe', 'inherit'],
  })
  const ended = once(store, 'exit')
  try {
    const [line] = await Promise.race([once(store.stdout, 'data'), ended.then(() => [])])
    if (line === undefined) throw new Error('the S3 server did not start')
    return await use(JSON.parse(line))
  } finally {
    store.stdin.end()
    await ended
  }
}
