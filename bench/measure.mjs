// Runs commands and measures them by the kernel's own account of a child and its children: a parent that polls misses
// the end. Ctrl-C and SIGTERM kill the command under way and reject everything after it, so that the bench gets to take
// its lab down.
import { spawn } from 'node:child_process'

const WAIT = `
import json, os, sys, time
os.set_inheritable(3, False)
start = time.monotonic()
pid = os.fork()
if pid == 0:
  try: os.execvp(sys.argv[1], sys.argv[1:])
  except OSError as thrown: sys.exit(f"{sys.argv[1]}: {thrown.strerror}")
main = None
if os.path.exists("/proc/self/schedstat"):
  os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
  main = int(open(f"/proc/{pid}/task/{pid}/schedstat").read().split()[0]) / 1e9
_, status, used = os.wait4(pid, 0)
wall = time.monotonic() - start
os.write(3, json.dumps({"code": os.waitstatus_to_exitcode(status), "wall": wall, "main": main, "cpu": used.ru_utime + used.ru_stime, "rss": used.ru_maxrss / 1024}).encode())
`

const stopping = new AbortController()
for (const name of ['SIGINT', 'SIGTERM'])
  process.on(name, () => stopping.abort(new Error(`stopped by ${name}`, { cause: name })))
/** Its reason is an error whose cause is the name of the signal. */
export const stopped = stopping.signal

const textOf = (stream) => {
  const chunks = []
  stream.on('data', (chunk) => chunks.push(chunk))
  return () => Buffer.concat(chunks).toString()
}

/**
 * `wall` and `cpu` in seconds, `rss` in MiB, `out` what it printed. Rejects where the command fails.
 * `main` is the CPU time of the main thread, which only Linux shows.
 * With `signal: null` it runs to its end even when the bench is stopped.
 */
export const measure = async (argv, { env, cwd, signal = stopped } = {}) => {
  signal?.throwIfAborted()
  // A group of its own: Ctrl-C of a terminal reaches only the bench.
  const child = spawn('python3', ['-c', WAIT, ...argv], {
    env,
    cwd,
    detached: true,
    stdio: ['ignore', 'pipe', 'pipe', 'pipe'],
  })
  const [out, err, account] = child.stdio.slice(1).map(textOf)
  const kill = () => process.kill(-child.pid, 'SIGKILL')
  signal?.addEventListener('abort', kill)
  await new Promise((resolve, reject) => {
    child.once('error', reject)
    child.once('close', resolve)
  }).finally(() => signal?.removeEventListener('abort', kill))
  signal?.throwIfAborted()
  const used = JSON.parse(account() || '{"code":"no result"}')
  if (used.code === 0) return { ...used, main: used.main ?? Number.NaN, out: out() }
  throw new Error(`${argv.join(' ').slice(0, 300)} ended with ${used.code}: ${(err() || out()).trim().slice(-1000)}`)
}

export const median = (values) => [...values].sort((a, b) => a - b)[Math.floor(values.length / 2)]

/**
 * Returns the pair of times with the median ratio. The speed of a shared machine changes between rounds, so the medians
 * of the two sides may come from a slow round and a fast one.
 */
export const selectMedianPair = (pairs) =>
  pairs.toSorted((a, b) => a.ours / a.theirs - b.ours / b.theirs)[Math.floor(pairs.length / 2)]

const mapValues = (object, map) => Object.fromEntries(Object.entries(object).map(([name, value]) => [name, map(value)]))

/** A run inherits the brokers' work for the one before it. So kdr and its baseline swap places in every other round. */
const orderRuns = (names, round) => {
  const swapped = { ours: 'baseline', baseline: 'ours' }
  const swaps = round % 2 === 0 && names.includes('ours') && names.includes('baseline')
  return swaps ? names.map((name) => swapped[name] ?? name) : names
}

/**
 * The median figures of what runs in turn, under the same names: `runs` has functions that resolve to a
 * measurement, given the number of the round. `warm`: how many rounds before the first do not count.
 */
export const measureInTurn = async (rounds, runs, warm = 0) => {
  const measured = mapValues(runs, () => [])
  for (let round = 1 - warm; round <= rounds; round += 1)
    for (const name of orderRuns(Object.keys(runs), round)) {
      const used = await runs[name](round)
      if (round > 0) measured[name].push(used)
    }
  return mapValues(measured, (all) =>
    Object.fromEntries(['wall', 'cpu', 'main', 'rss'].map((name) => [name, median(all.map((used) => used[name]))])),
  )
}

/** The same with only the time by the clock. */
export const inTurn = async (rounds, runs, { warm = 1 } = {}) =>
  mapValues(await measureInTurn(rounds, runs, warm), ({ wall }) => wall)

/** The runs `ours` and, with --baseline, `baseline`. `create` gets the machine and the name of each. */
export const withBaseline = (machine, create) => ({
  ours: create(machine, 'ours'),
  ...(machine.baseline && { baseline: create(machine.baseline, 'baseline') }),
})

/** kdr may need this many times as long as the baseline. */
export const BASELINE_TARGET = 1.1
