// Runs the judged kdr, and the commands that it prints, against a cluster of the sweep.
import { execFile } from 'node:child_process'
import path from 'node:path'
import { seconds } from '../../src/units.ts'
import { CLUSTER_NAME, type SweepCluster } from './cluster.ts'

const COMMAND_TIMEOUT_MS = seconds(150)
const GRANTS = ['--non-interactive', '--allow', 'restart,change,stop,delete', '--confirm', CLUSTER_NAME]

export interface Play {
  readonly cluster: SweepCluster
  /** The records that the disks have from the start. */
  readonly written: readonly string[]
  /** The folder of a built kdr. */
  readonly checkout: string
  /** Whether the team's monitoring looks at the outage before the operator does. */
  readonly isMonitored: boolean
  log(text: string): void
}

interface Output {
  readonly text: string
  readonly ending: string
}

/** `signal` interrupts a program that runs without an end. Any other has a timeout. */
const runProgram = ({ cluster, log }: Play, title: string, [program = '', ...args]: string[], signal?: AbortSignal) =>
  new Promise<Output>((resolve) => {
    const home = { XDG_STATE_HOME: cluster.folder, XDG_CONFIG_HOME: cluster.folder, KDR_CONFIG: cluster.kdrConfig }
    const options = { env: { ...process.env, ...home, NO_COLOR: '1' }, timeout: signal ? 0 : COMMAND_TIMEOUT_MS }
    const child = execFile(program, args, { ...options, maxBuffer: Number.POSITIVE_INFINITY }, (_, out, err) => {
      const ending = child.killed ? 'interrupted after its time was up' : `exit ${child.exitCode}`
      log(`$ ${title}\n${err}${out}${ending}`)
      resolve({ text: `${err}${out}`, ending })
    })
    signal?.addEventListener('abort', () => child.kill('SIGKILL'))
    child.stdin?.end()
  })

export const runShellLine = (play: Play, line: string, signal?: AbortSignal): Promise<Output> =>
  runProgram(play, line, ['bash', '-c', line], signal)

export const changesCluster = ([command, action]: readonly string[]): boolean =>
  command === 'recover' || action === 'resume'

/** A command that changes the cluster gets every grant but that of a loss. */
export const runKdr = (play: Play, words: readonly string[]): Promise<Output> => {
  const args = [...words, ...(changesCluster(words) && !words.includes('--non-interactive') ? GRANTS : [])]
  return runProgram(play, `kdr ${args.join(' ')}`, [process.execPath, path.join(play.checkout, 'bin/kdr.js'), ...args])
}
