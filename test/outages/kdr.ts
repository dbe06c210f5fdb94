// Runs the judged kdr, and the commands that it prints, against a cluster of the sweep.
import { execFile } from 'node:child_process'
import { globSync, readFileSync, statSync } from 'node:fs'
import path from 'node:path'
import { type Millis, minutes, seconds } from '../../src/units.ts'
import { CLUSTER_NAME, type PlayedCluster } from './played-cluster.ts'

/** It ends a command that keeps journalling without getting anywhere. */
const COMMAND_TIMEOUT_MS = minutes(10)
const STOP_GRACE_MS = seconds(30)
const GRANTS = ['--non-interactive', '--allow', 'restart,change,stop,delete', '--confirm', CLUSTER_NAME]

export interface Play<Cluster extends PlayedCluster = PlayedCluster> {
  readonly cluster: Cluster
  /** The folder of a built kdr. */
  readonly checkout: string
  /** Every command of kdr gets them. */
  readonly flags: readonly string[]
  /** The operator interrupts a command that has journalled nothing for this long. */
  readonly patience: Millis
  /** Whether the team's monitoring looks at the outage before the operator does. */
  readonly isMonitored: boolean
  /** The monitoring has a machine of its own, which reaches only the brokers. */
  readonly lacksZooKeeper?: boolean
  log(text: string): void
}

interface Output {
  readonly text: string
  readonly ending: string
  readonly isInterrupted: boolean
}

const listJournals = ({ folder }: PlayedCluster): readonly string[] =>
  globSync(path.join(folder, 'kdr/**/journal.ndjson'))

/** Counts the steps of all runs that have failed at their deadline: see docs/reference/json.md. */
const countDeadlines = (cluster: PlayedCluster): number =>
  listJournals(cluster)
    .flatMap((file) => readFileSync(file, 'utf8').split('\n'))
    .filter((line) => line.includes('"type":"step.failed"') && line.includes('"kind":"deadline"')).length

/** `signal` ends a program as its scheduler would. A program without one has a timeout. */
const runProgram = (play: Play, title: string, [program = '', ...args]: string[], signal?: AbortSignal) =>
  new Promise<Output>((resolve) => {
    const { cluster, patience, log } = play
    const began = Date.now()
    const home = { XDG_STATE_HOME: cluster.folder, XDG_CONFIG_HOME: cluster.folder, KDR_CONFIG: cluster.kdrConfig }
    const env = { ...process.env, ...cluster.environment, ...home, NO_COLOR: '1' }
    const options = { env, timeout: signal ? 0 : COMMAND_TIMEOUT_MS, maxBuffer: Number.POSITIVE_INFINITY }
    const child = execFile(program, args, options, (_, out, err) => {
      clearInterval(watch)
      const ending = child.killed ? 'interrupted after its time was up' : `exit ${child.exitCode}`
      log(`$ ${title}\n${err}${out}${ending}, after ${Math.round((Date.now() - began) / 1000)} s`)
      resolve({ text: `${err}${out}`, ending, isInterrupted: child.killed })
    })
    const watch = setInterval(() => {
      const changes = listJournals(cluster).map((file) => statSync(file, { throwIfNoEntry: false })?.mtimeMs ?? 0)
      // As with Ctrl-C, the second signal ends a step that the first has let finish.
      if (!signal && Date.now() - Math.max(began, ...changes) > patience) child.kill()
    }, seconds(5))
    signal?.addEventListener('abort', () => {
      child.kill()
      setTimeout(() => child.kill('SIGKILL'), STOP_GRACE_MS).unref()
    })
    child.stdin?.end()
  })

export const runShellLine = (play: Play, line: string, signal?: AbortSignal): Promise<Output> =>
  runProgram(play, line, ['bash', '-c', line], signal)

export const changesCluster = ([command, action]: readonly string[]): boolean =>
  command === 'recover' || action === 'resume'

/**
 * A command that changes the cluster gets every grant but that of a loss. `hasReachedLimit`: one of its waits has
 * reached its own deadline, or the end of the operator's patience.
 */
export const runKdr = async (play: Play, words: readonly string[]) => {
  const grants = changesCluster(words) && !words.includes('--non-interactive') ? GRANTS : []
  // kdr repeats the flags in its advice.
  const args = [...words, ...grants, ...(play.flags.every((flag) => words.includes(flag)) ? [] : play.flags)]
  const deadlines = countDeadlines(play.cluster)
  const kdr = [process.execPath, path.join(play.checkout, 'bin/kdr.js')]
  const output = await runProgram(play, `kdr ${args.join(' ')}`, [...kdr, ...args])
  return { ...output, hasReachedLimit: output.isInterrupted || countDeadlines(play.cluster) > deadlines }
}
