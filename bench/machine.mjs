import { existsSync, mkdtempSync, readdirSync, rmSync, statfsSync } from 'node:fs'
import { homedir, tmpdir } from 'node:os'
import path from 'node:path'
import { measure } from './measure.mjs'

const KDR = path.join(import.meta.dirname, '..', 'bin', 'kdr.js')
/** linux/magic.h */
const TMPFS = 0x01021994

const environment = (home) => {
  const env = {
    ...process.env,
    XDG_STATE_HOME: home,
    XDG_CONFIG_HOME: home,
    NODE_COMPILE_CACHE: path.join(home, 'compiled'),
  }
  env.XDG_CACHE_HOME ??= path.join(homedir(), '.cache')
  if (env.JAVA_HOME) env.PATH = `${path.join(env.JAVA_HOME, 'bin')}:${env.PATH}`
  env.JAVA_HOME = path.join(import.meta.dirname, 'java')
  for (const name of ['KDR_CONFIG', 'NODE_EXTRA_CA_CERTS', 'NODE_OPTIONS']) delete env[name]
  return env
}

/** A lab that could not be removed needs its folder: kdr finds its processes by that. */
const closing = (home) => () => {
  const labs = path.join(home, 'kdr', 'labs')
  const left = existsSync(labs) ? readdirSync(labs).find((name) => !name.startsWith('.')) : undefined
  if (left === undefined) rmSync(home, { recursive: true, force: true })
  else
    console.error(
      `The cluster of this run still exists. Remove it: XDG_STATE_HOME=${home} npx kdr lab down --name ${left}`,
    )
}

/**
 * `words`: what a reader has to know about this machine's figures. `baseline` is the same machine with another version
 * of kdr.
 */
export const openMachine = (baseline) => {
  const node = process.execPath
  const home = mkdtempSync(path.join(path.resolve(process.env.KDR_BENCH_HOME ?? tmpdir()), 'kdr-bench-'))
  const env = environment(home)
  const program = [node, KDR]
  const run = (argv, more = {}) => measure(argv, { env: { ...env, ...more.env }, cwd: home, signal: more.signal })
  /**
   * The peak memory of each command of kdr, in MiB. Not of `kdr lab up`: the system counts the Java programs that it
   * runs, too.
   */
  const peaks = new Map()
  const createKdr = (name, argv) => async (args, more) => {
    const used = await run([...argv, ...args], more)
    const command = args.slice(0, ['backup', 'lab', 'runs', 'config'].includes(args[0]) ? 2 : 1).join(' ')
    if (argv === program && command !== 'lab up') peaks.set(command, Math.max(used.rss, peaks.get(command) ?? 0))
    console.error(
      `  ${name} ${command}: ${used.wall.toFixed(2)} s, CPU ${used.cpu.toFixed(2)} s (main thread ${used.main.toFixed(2)} s), ${Math.round(used.rss)} MiB`,
    )
    return used
  }
  const machine = {
    home,
    node,
    program,
    run,
    kdr: createKdr('kdr', program),
    peaks,
    onDisk: statfsSync(home).type !== TMPFS,
    words: `Node ${process.version}, with its compile cache`,
    close: closing(home),
  }
  return {
    ...machine,
    baseline: baseline && { ...machine, kdr: createKdr('baseline', [node, baseline]) },
  }
}
