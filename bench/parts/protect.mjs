// What kdr protect costs on an idle cluster, with everything on: surveys, verification, merges and deletions. One
// process gives all three rows. It must be healthy at every sample: a process that does nothing would be cheap.
import { readFileSync, rmSync } from 'node:fs'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { NAME } from '../lab.mjs'
import { median, stopped } from '../measure.mjs'

const PORT = 19_465
const SAMPLE_MS = 5000
/** USER_HZ of Linux. */
const TICKS_PER_SECOND = 100

const isHealthy = () =>
  fetch(`http://127.0.0.1:${PORT}/healthz`).then(
    async (answer) => (await answer.json()).status === 'healthy',
    () => false,
  )

export const sample = (pid) => {
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1].split(' ')
  const status = readFileSync(`/proc/${pid}/status`, 'utf8')
  const mebibytes = (name) => Number(new RegExp(`${name}:\\s+(\\d+)`).exec(status)[1]) / 1024
  const cpu = (Number(fields[11]) + Number(fields[12])) / TICKS_PER_SECOND
  return { at: performance.now() / 1000, cpu, rss: mebibytes('VmRSS'), peak: mebibytes('VmHWM') }
}

/** CPU counts from the first backup on, the peak of memory from the start. */
const watch = async (pidFile, minutes) => {
  for (let waited = 0; !(await isHealthy()); waited += 1) {
    if (waited === 600) throw new Error('kdr protect has made no backup within 10 min')
    await sleep(1000, undefined, { signal: stopped })
  }
  const pid = Number(readFileSync(pidFile, 'utf8'))
  const samples = [sample(pid)]
  while (samples.at(-1).at - samples[0].at < minutes * 60) {
    await sleep(SAMPLE_MS, undefined, { signal: stopped })
    if (!(await isHealthy())) throw new Error('kdr protect was not healthy all the time')
    samples.push(sample(pid))
  }
  const [first, last] = [samples[0], samples.at(-1)]
  const quarter = (number) =>
    median(samples.slice(((number - 1) * samples.length) / 4, (number * samples.length) / 4).map(({ rss }) => rss))
  return {
    cpu: (100 * (last.cpu - first.cpu)) / (last.at - first.at),
    peak: last.peak,
    growth: quarter(4) - quarter(2),
  }
}

/** Runs kdr protect until `use` has ended. `use` gets the file with the id of the process. */
export const whileProtecting = async ({ program, run }, { store, port, flags = [], env }, use) => {
  const pidFile = `${store}.pid`
  const args = ['protect', '--cluster', NAME, '--store', store, '--listen', String(port), ...flags]
  const script = 'echo $$ > "$0" && mkdir -p "$1" && shift && exec "$@"'
  const running = run(['sh', '-c', script, pidFile, store, ...program, ...args], { env })
  const ended = running.then(() => Promise.reject(new Error('kdr protect has ended by itself')))
  const figures = await Promise.race([use(pidFile), ended]).finally(() => {
    try {
      process.kill(Number(readFileSync(pidFile, 'utf8')), 'SIGTERM')
    } catch {
      // It has ended, and `ended` says how.
    }
  })
  await running
  rmSync(store, { recursive: true })
  return figures
}

const measureIdle = (machine, minutes) => {
  const store = path.join(machine.home, 'protected')
  const flags = ['--keep-days', '30', '--allow', 'delete', '--confirm', store]
  return whileProtecting(machine, { store, port: PORT, flags }, (pidFile) => watch(pidFile, minutes))
}

export const protect = ({ minutes }) => {
  const bySize = new Map()
  const row = (what, figure, unit, target) => ({
    what: `\`kdr protect\`, idle for ${minutes} min: ${what}`,
    lab: 'each size',
    unit,
    target: (partitions) => (partitions <= 1000 ? target : undefined),
    run: async (machine, { partitions }) => {
      if (!bySize.has(partitions)) bySize.set(partitions, measureIdle(machine, minutes))
      return { ours: (await bySize.get(partitions))[figure] }
    },
  })
  return [
    row('share of a core', 'cpu', '%', 3),
    row('peak memory', 'peak', 'MiB', 200),
    row('memory in the last quarter − in the second', 'growth', 'MiB', 10),
  ]
}

export const requests = ({ minutes }) => [
  {
    what: 'store requests a day of a busy `kdr protect`',
    unit: 'requests',
    target: () => 80_000,
    run: async ({ node, run }) => {
      const script = path.join(import.meta.dirname, '../requests.mjs')
      return { ours: JSON.parse((await run([node, script, String(minutes)])).out).all }
    },
  },
]
