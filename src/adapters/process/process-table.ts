// Finds a node's process by its command line, never by a stored process id: where pid_max is 32768, ids
// are reused within minutes, and kill(2) accepts thread ids, too.
import { readFileSync } from 'node:fs'
import { readdir, readFile } from 'node:fs/promises'
import { basename } from 'node:path'
import { errorMessage, KdrError } from '../../errors.ts'
import { type Instant, MIB } from '../../units.ts'
import { readProcStatFields } from '../system/actor.ts'
import { runProgramOrThrow } from '../system/programs.ts'
import { getMainClass, type ProcessNode } from './state-file.ts'

export interface NodeProcess {
  readonly pid: number
  /** `<pid>@<start>`: the start time distinguishes the process from a later one with the same id. */
  readonly uid: string
  readonly startedAt: Instant
  readonly paused: boolean
  /**
   * True if this is only the shell that runs the node's `start.sh`. The node is then about to run, or has just ended.
   */
  readonly shell: boolean
}

/** One process as the table shows it. `args` is null where only the joined command line is known. */
export interface ProcessTableRow {
  readonly pid: number
  /** The start time as the system gives it. It is only compared, as a part of the process's uid. */
  readonly start: string
  readonly startedAt: Instant
  /** The state's letter, such as `T` for paused or `Z` for a zombie. */
  readonly state: string
  readonly args: readonly string[] | null
  readonly command: string
}

/** USER_HZ of Linux's ABI: 100 on every architecture that Java runs on. */
const TICKS_PER_SECOND = 100
/**
 * The machine's boot time, which is read only once. The kernel derives it from the wall clock, so a later reading may
 * differ by 1 s, and an old process would then look new.
 */
let cachedBootSeconds: Promise<number> | null = null

const readBootSeconds = (): Promise<number> => {
  cachedBootSeconds ??= readFile('/proc/stat', 'utf8').then((text) => Number(/^btime (\d+)$/m.exec(text)?.[1] ?? 0))
  return cachedBootSeconds
}

/**
 * Reads one process from /proc, or returns null if it is gone. The reads are synchronous: /proc is in memory, and
 * handing each file to a thread would cost much more than reading it.
 */
const readProcRow = (pid: number, boot: number): ProcessTableRow | null => {
  try {
    const cmdline = readFileSync(`/proc/${pid}/cmdline`, 'utf8')
    // Kernel threads and zombies have no command line.
    if (cmdline === '') return null
    const fields = readProcStatFields(pid)
    // This field has the start time, in ticks since the boot.
    const start = fields[19] ?? '0'
    const args = cmdline.replace(/\0$/, '').split('\0')
    return {
      pid,
      start,
      startedAt: Math.round((boot + Number(start) / TICKS_PER_SECOND) * 1000),
      state: fields[0] ?? '?',
      args,
      command: args.join(' '),
    }
  } catch {
    return null
  }
}

const readTableFromProc = async (names: readonly string[]): Promise<readonly ProcessTableRow[]> => {
  const boot = await readBootSeconds()
  return names.filter((name) => /^\d+$/.test(name)).flatMap((name) => readProcRow(Number(name), boot) ?? [])
}

const PS_LINE_PATTERN = /^\s*(\d+)\s+(\S+\s+\S+\s+\d+\s+[\d:]+\s+\d+)\s+(\S+)\s+(.*)$/

/** Parses a line of `ps -axo pid=,lstart=,state=,command=`. ps gives the start time only to the second. */
export const parsePsLine = (line: string): ProcessTableRow | null => {
  const [, pid, started, state, command] = PS_LINE_PATTERN.exec(line) ?? []
  if (pid === undefined || started === undefined || state === undefined || command === undefined) return null
  const startedAt = Date.parse(started)
  return {
    pid: Number(pid),
    start: `${Math.round(startedAt / 1000)}s`,
    startedAt,
    state: state.charAt(0),
    args: null,
    command,
  }
}

const readTableFromPs = async (): Promise<readonly ProcessTableRow[]> => {
  try {
    // LC_ALL keeps the month's name readable to Date.parse.
    const env = { PATH: process.env.PATH ?? '/usr/bin:/bin', LC_ALL: 'C' }
    const stdout = await runProgramOrThrow('ps', ['-axo', 'pid=,lstart=,state=,command='], {
      env,
      maxOutputBytes: 64 * MIB,
    })
    return stdout.split('\n').flatMap((line) => parsePsLine(line) ?? [])
  } catch (cause) {
    throw new KdrError(`cannot read the process table: ${errorMessage(cause)}`, {
      code: 'process-table-unreadable',
      cause,
    })
  }
}

/** Returns every process of this machine except zombies and dead ones. Throws `process-table-unreadable`. */
export const readProcessTable = async (): Promise<readonly ProcessTableRow[]> => {
  const names: readonly string[] = await readdir('/proc').catch(() => [])
  const rows = names.includes('stat') ? await readTableFromProc(names) : await readTableFromPs()
  return rows.filter((row) => row.state !== 'Z' && row.state !== 'X')
}

/**
 * Returns whether the command line has these arguments in a row. If only the joined command line is known, it looks for
 * their text between spaces.
 */
const hasArgs = (row: ProcessTableRow, expected: readonly string[]): boolean => {
  if (row.args === null) return `${row.command} `.includes(` ${expected.join(' ')} `)
  const { args } = row
  return args.some((_, at) => at > 0 && expected.every((arg, offset) => args[at + offset] === arg))
}

const getProgramName = (row: ProcessTableRow): string => basename(row.args?.[0] ?? row.command.split(' ', 1)[0] ?? '')

/**
 * Returns whether a process is this node's server: it runs the node's program, with the main class directly followed by
 * the node's properties file. An editor or a format tool that names the file does not match.
 */
export const isNodeProcess = (row: ProcessTableRow, node: ProcessNode): boolean =>
  getProgramName(row) === basename(node.argv[0] ?? '') && hasArgs(row, [getMainClass(node), node.file])

export const getStartScriptPath = (node: ProcessNode): string => `${node.home}/start.sh`

const isSupervisingShell = (row: ProcessTableRow, node: ProcessNode): boolean =>
  getProgramName(row).endsWith('sh') && hasArgs(row, [getStartScriptPath(node)])

/**
 * Returns the node's Java process, or else the shell of its start script, or else null. If several processes match, it
 * returns the oldest, because the younger ones cannot bind the node's ports.
 */
export const findNodeProcess = (table: readonly ProcessTableRow[], node: ProcessNode): NodeProcess | null => {
  const oldest = (rows: readonly ProcessTableRow[]) => [...rows].sort((a, b) => a.startedAt - b.startedAt)[0]
  const java = oldest(table.filter((row) => isNodeProcess(row, node)))
  const found = java ?? oldest(table.filter((row) => isSupervisingShell(row, node)))
  if (found === undefined) return null
  return {
    pid: found.pid,
    uid: `${found.pid}@${found.start}`,
    startedAt: found.startedAt,
    paused: found.state === 'T',
    shell: java === undefined,
  }
}
