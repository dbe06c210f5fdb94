// The script that runs a node, started by kdr or by a person, and the files that it writes. It formats new directories
// of a KRaft broker, begins a new log for each start, and writes the exit code after the process has ended.
import { open, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { errorMessage, hasCode, KdrError } from '../../errors.ts'
import { NON_DATA_FILES } from '../../model/disks.ts'
import { shellQuote } from '../../model/escaping.ts'
import { type Known, known, unknown } from '../../model/known.ts'
import type { NodeExitStatus } from '../../model/node.ts'
import { KIB, MIB } from '../../units.ts'
import { toNodeExitStatus } from '../system/platforms.ts'
import { splitOutputLines } from '../system/programs.ts'
import { replaceFileAtomically } from '../system/state-folder.ts'
import { getStartScriptPath } from './process-table.ts'
import type { ProcessNode } from './state-file.ts'

export const NODE_LOG_FILE = 'out.log'
/** How many logs of earlier starts are kept: `out.1.log` is the one before the current. */
const ROTATED_LOG_COUNT = 3

export const getNodeLogPath = ({ home }: ProcessNode, previous: boolean): string =>
  join(home, previous ? 'out.1.log' : NODE_LOG_FILE)

const CHUNK_BYTES = 64 * KIB
/** A log that was truncated while a process wrote it begins with a hole: perhaps gigabytes of zeros without a line. */
const MAX_TAIL_BYTES = 8 * MIB

/**
 * The last `count` lines of a file, oldest first; reads no more than needed, 8 MiB at most. Empty when there is no such
 * file.
 */
export const readFileTail = async (path: string, count: number): Promise<readonly string[]> => {
  if (count <= 0) return []
  const file = await open(path, 'r').catch((cause) => {
    if (hasCode(cause, 'ENOENT')) return null
    throw new KdrError(`cannot read ${path}: ${errorMessage(cause)}`, { code: 'log-unreadable', cause })
  })
  if (file === null) return []
  try {
    let start = (await file.stat()).size
    const first = Math.max(0, start - MAX_TAIL_BYTES)
    const parts: Buffer[] = []
    let lines = 0
    while (start > first && lines <= count) {
      const length = Math.min(CHUNK_BYTES, start - first)
      start -= length
      const { buffer, bytesRead } = await file.read(Buffer.alloc(length), 0, length, start)
      const part = buffer.subarray(0, bytesRead)
      parts.unshift(part)
      for (let at = part.indexOf(10); at >= 0; at = part.indexOf(10, at + 1)) lines += 1
    }
    const read = Buffer.concat(parts)
    let hole = 0
    while (read[hole] === 0) hole += 1
    return splitOutputLines(read.subarray(hole).toString('utf8')).slice(-count)
  } finally {
    await file.close()
  }
}

/**
 * How the node's last run ended, as `start.sh` wrote it; for a running node, the run before. Unknown
 * when that shell was killed, too, or the machine went down.
 */
export const readProcessLastExit = async (
  node: ProcessNode,
  running: boolean,
): Promise<Known<NodeExitStatus | null>> => {
  const path = join(node.home, running ? 'exit.1' : 'exit')
  const text = await readFile(path, 'utf8').catch(() => null)
  const log = await readFileTail(getNodeLogPath(node, running), 20)
  // With -XX:+ExitOnOutOfMemoryError, Java's last line says so, and it exits with 3.
  const oomKilled = log.some((line) => line.includes('Terminating due to java.lang.OutOfMemoryError'))
  if (text !== null && /^\d+\s*$/.test(text)) return known(toNodeExitStatus(Number(text), oomKilled), path)
  return log.length === 0
    ? known(null, `${node.home}: there is no earlier run`)
    : unknown('its exit was not recorded', path)
}

const buildLogRotation = (): readonly string[] => {
  const name = (at: number) => (at === 0 ? NODE_LOG_FILE : `out.${at}.log`)
  return Array.from({ length: ROTATED_LOG_COUNT }, (_, at) => ROTATED_LOG_COUNT - 1 - at).map(
    (at) => `[ -f ${name(at)} ] && mv -f ${name(at)} ${name(at + 1)}`,
  )
}

/** How to format those directories of a node that have no meta.properties yet. */
export interface StorageFormat {
  /** Formats every such directory, and leaves the others as they are. */
  readonly argv: readonly string[]
  /** All directories of the node: none is formatted while one holds data without meta.properties. */
  readonly dirs: readonly string[]
  /**
   * Set where the disks hold the quorum's log or may be unmounted: then only kdr formats them, after its
   * guards, never a person who runs the script.
   */
  readonly guarded: boolean
}

/** The argument that kdr passes to the script after its guards. */
export const GUARDED_START_ARG = 'guarded'

/** The format command of the state file: for the start of a lab. */
export const getStateFileFormat = ({ format, dataDirs }: ProcessNode): StorageFormat | null =>
  format === null ? null : { argv: [...format, '--ignore-formatted'], dirs: dataDirs, guarded: false }

const buildFormatLines = ({ argv, dirs, guarded }: StorageFormat): readonly string[] => {
  const ignored = NON_DATA_FILES.map((name) => `-e ${shellQuote(`^${name.replace('.', '[.]')}`)}`).join(' ')
  return [
    'new=',
    `for dir in ${dirs.map(shellQuote).join(' ')}; do`,
    '  [ -f "$dir/meta.properties" ] && continue',
    `  if ls -A "$dir" 2> /dev/null | grep -qv ${ignored}; then new=; break; fi`,
    '  new="$new $dir"',
    'done',
    `if [ -n "$new" ]${guarded ? ` && [ "$1" = ${GUARDED_START_ARG} ]` : ''}; then`,
    `  mkdir -p ${dirs.map(shellQuote).join(' ')}`,
    `  ${argv.map(shellQuote).join(' ')} >> ${NODE_LOG_FILE} 2>&1 || { echo $? > ./exit; exit 1; }`,
    'fi',
  ]
}

const renderStartScript = (node: ProcessNode, format: StorageFormat | null): string =>
  [
    '#!/bin/sh',
    `# Runs ${node.name} until it ends. Written by kdr; in the background: ` +
      `nohup sh ${shellQuote(getStartScriptPath(node))} > /dev/null 2>&1 &`,
    `cd ${shellQuote(node.home)} || exit 1`,
    'rm -f exit.1',
    '[ -f exit ] && mv -f exit exit.1',
    ...buildLogRotation(),
    `: > ${NODE_LOG_FILE}`,
    ...(format === null ? [] : buildFormatLines(format)),
    `${node.argv.map(shellQuote).join(' ')} >> ${NODE_LOG_FILE} 2>&1`,
    'echo $? > ./exit',
    '',
  ].join('\n')

/** Replaces the file in one step: a shell reads its script while it runs, so a running shell must keep the old file. */
export const writeStartScript = (node: ProcessNode, format: StorageFormat | null = getStateFileFormat(node)): void =>
  replaceFileAtomically(getStartScriptPath(node), renderStartScript(node, format), 0o755)
