// Looks at a sick cluster as a team does: with everything that `kdr readiness install` prints, and with diagnoses.
import { mkdirSync } from 'node:fs'
import path from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { pollUntilTrue } from '../../src/adapters/system/clock.ts'
import { minutes } from '../../src/units.ts'
import { PORTS, toAddress } from './cluster.ts'
import { type Play, runKdr, runShellLine } from './kdr.ts'

/** As many as a broker has request handlers by default. They follow each other without a pause. */
const MINUTES = 8
const RESTART_DELAY_MS = 2000

const readInstalledCommands = async (play: Play) => {
  const store = path.join(play.cluster.folder, 'store')
  mkdirSync(store, { recursive: true })
  const install = async (...args: readonly string[]) =>
    (await runKdr(play, ['readiness', 'install', ...args, '--store', store, '--textfile', play.cluster.folder])).text
  const crontab = await install('schedule', '--for', 'cron')
  const jobs = Array.from(crontab.matchAll(/^((?:[\d*,]+ ){5})(.*)/gm), ([, time, line = '']) => ({ time, line }))
  const protect = /^ExecStart=(.*"protect".*)/m.exec(await install('protect', '--for', 'systemd'))?.[1]
  const minutely = jobs.filter(({ time }) => time === '* * * * * ')
  if (protect === undefined || minutely.length === 0) throw new Error('kdr readiness install has printed no jobs')
  return { protect, minutely, others: jobs.filter((job) => !minutely.includes(job)) }
}

/** Starts `kdr protect`, which is restarted like a service until `stop`. */
export const startMonitoring = async (play: Play) => {
  const { protect, minutely, others } = await readInstalledCommands(play)
  const stopped = new AbortController()
  const keepRunning = async () => {
    while (!stopped.signal.aborted) {
      await runShellLine(play, `exec ${protect} --listen ${toAddress(PORTS.metrics)}`, stopped.signal)
      await setTimeout(RESTART_DELAY_MS)
    }
  }
  const service = keepRunning()
  const isProtected = () =>
    fetch(`http://${toAddress(PORTS.metrics)}/healthz`).then(
      ({ ok }) => ok,
      () => false,
    )
  return {
    waitForBackup: async () => {
      if (!(await pollUntilTrue(isProtected, { every: 1000, timeout: minutes(2) })))
        throw new Error('kdr protect has made no backup before the change')
    },
    /** Runs the minutely jobs and a diagnosis for each minute, and every other job once. */
    look: async () => {
      for (let minute = 0; minute < MINUTES; minute += 1) {
        const due = [...minutely, ...others.filter((_, at) => at % MINUTES === minute)]
        await Promise.all([runKdr(play, ['diagnose']), ...due.map(({ line }) => runShellLine(play, line))])
      }
    },
    stop: () => {
      stopped.abort()
      return service
    },
  }
}
