// Looks at a sick cluster as a team does: with everything that `kdr readiness install` prints, and with diagnoses.
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { pollUntilTrue } from '../../src/adapters/system/clock.ts'
import { type Millis, minutes } from '../../src/units.ts'
import { PORTS, toAddress } from './cluster.ts'
import { type Play, runKdr, runShellLine } from './kdr.ts'
import { CLUSTER_NAME } from './played-cluster.ts'

/** As many as a broker has request handlers by default. They follow each other without a pause. */
const MINUTES = 8
const RESTART_DELAY_MS = 2000
/** In a passing outage, the scheduler ends a job after this time. */
const JOB_TIMEOUT_MS = minutes(1)
/** The first group is why kdr protect or an incremental job has made a full backup. */
const FORCED_FULL_PATTERN = /(?:making|kdr makes) a full backup: (.*(?:\n +\S.*)*)/g
const FIRST_FULL_REASON = 'the store has none of this cluster'

/** A machine with its own state folder, and without the platform. Its connections to ZooKeeper are refused. */
const openRemoteMachine = (play: Play): Play => {
  const folder = path.join(play.cluster.folder, 'monitor')
  const kdrConfig = path.join(folder, 'kdr.yaml')
  const config = JSON.parse(readFileSync(play.cluster.kdrConfig, 'utf8'))
  const { platform: _, kafka, ...settings } = config.clusters[CLUSTER_NAME]
  const bootstrap = play.cluster.connection['bootstrap.servers']?.split(',')
  const usesZooKeeper = existsSync(path.join(play.cluster.folder, 'zk1'))
  config.clusters[CLUSTER_NAME] = {
    ...settings,
    kafka: { ...kafka, bootstrap },
    ...(usesZooKeeper && { zookeeper: { servers: [toAddress(PORTS.unused(4))] } }),
  }
  mkdirSync(folder)
  writeFileSync(kdrConfig, JSON.stringify(config))
  return { ...play, cluster: { ...play.cluster, folder, kdrConfig } }
}

const readInstalledCommands = async (play: Play, store: string) => {
  const install = async (...args: readonly string[]) =>
    (await runKdr(play, ['readiness', 'install', ...args, '--store', store, '--textfile', play.cluster.folder])).text
  const crontab = await install('schedule', '--for', 'cron')
  const jobs = Array.from(crontab.matchAll(/^((?:[\d*,]+ ){5})(.*)/gm), ([, time, line = '']) => ({ time, line }))
  const protect = /^ExecStart=(.*"protect".*)/m.exec(await install('protect', '--for', 'systemd'))?.[1]
  const { minutely = [], others = [] } = Object.groupBy(jobs, ({ time }) =>
    time === '* * * * * ' ? 'minutely' : 'others',
  )
  const backups = others.filter(({ line }) => line.includes(' backup create '))
  const increment = backups.find(({ line }) => line.includes(' --incremental '))
  if (protect === undefined || minutely.length === 0 || increment === undefined)
    throw new Error('kdr readiness install has printed no jobs')
  return { protect, minutely, others, backups, increment }
}

/** Returns why kdr protect is unhealthy, or has no backup since this time. */
const findProtectFault = async (since: number): Promise<string | undefined> => {
  try {
    const response = await fetch(`http://${toAddress(PORTS.metrics)}/healthz`)
    const { why, restorableAt } = JSON.parse(await response.text())
    if (!response.ok) return why
    return Date.parse(restorableAt) > since ? undefined : `its restorable moment is ${restorableAt}`
  } catch {
    return 'it does not answer'
  }
}

/** Starts `kdr protect`, which is restarted like a service until `stop`. */
export const startMonitoring = async (play: Play) => {
  const machine = play.lacksZooKeeper ? openRemoteMachine(play) : play
  const store = path.join(machine.cluster.folder, 'store')
  mkdirSync(store, { recursive: true })
  const { protect, minutely, others, backups, increment } = await readInstalledCommands(machine, store)

  const forcedFulls: string[] = []
  let hadBackup = false
  const runJob = async (line: string, signal?: AbortSignal) => {
    const output = await runShellLine(machine, `exec env ${line}`, signal)
    for (const [, why = ''] of output.text.matchAll(FORCED_FULL_PATTERN)) forcedFulls.push(why.replaceAll(/\s+/g, ' '))
    return output
  }
  const stopped = new AbortController()
  let restart = new AbortController()
  const keepRunning = async () => {
    while (!stopped.signal.aborted) {
      restart = new AbortController()
      await runJob(`${protect} --listen ${toAddress(PORTS.metrics)}`, AbortSignal.any([stopped.signal, restart.signal]))
      await setTimeout(RESTART_DELAY_MS)
    }
  }
  const service = keepRunning()

  /** Waits until kdr protect is healthy with a new backup. Returns why it is not, if the time is up. */
  const waitForBackup = async (timeout: Millis): Promise<string | undefined> => {
    const since = Date.now()
    let fault: string | undefined
    const isProtected = async () => {
      fault = await findProtectFault(since)
      return fault === undefined
    }
    await pollUntilTrue(isProtected, { every: 1000, timeout })
    return fault
  }
  return {
    machine,
    store,
    waitForBackup,
    waitForFirstBackup: async () => {
      const fault = await waitForBackup(minutes(2))
      if (fault !== undefined) throw new Error(`kdr protect has made no backup before the change: ${fault}`)
      hadBackup = true
    },
    /** Runs the minutely jobs and a diagnosis for each minute, and every other job once. */
    look: async () => {
      for (let minute = 0; minute < MINUTES; minute += 1) {
        const due = [...minutely, ...others.filter((_, at) => at % MINUTES === minute)]
        await Promise.all([runKdr(machine, ['diagnose']), ...due.map(({ line }) => runJob(line))])
      }
    },
    /**
     * Runs the full and then the incremental backup, each beside the minutely jobs. After the first, kdr protect is
     * restarted, so that no process can hear a late answer.
     */
    runBackupJobs: async () => {
      for (const backup of backups.toReversed()) {
        const timeout = AbortSignal.timeout(JOB_TIMEOUT_MS)
        await Promise.all([backup, ...minutely].map(({ line }) => runJob(line, timeout)))
        if (backup !== increment) restart.abort()
      }
    },
    runIncrement: () => runJob(increment.line),
    /** Lists why increments have become full backups. A chain that began during the outage may have to begin again. */
    listForcedFulls: () => (hadBackup ? forcedFulls.filter((why) => why !== FIRST_FULL_REASON) : []),
    stop: () => {
      stopped.abort()
      return service
    },
  }
}

export type Monitoring = Awaited<ReturnType<typeof startMonitoring>>
