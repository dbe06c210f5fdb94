// Writes `start.sh`, the script that runs one node as a local process, and reads the files that this script leaves.
// Both kdr and an operator can run it. It begins a new log file, formats the new directories of a KRaft node, runs the
// node, and writes its exit code to a file.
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

const START_LOG_CHUNK_BYTES = 64 * KIB
/**
 * The most that kdr reads from the end of a log. A log that was truncated while its process was writing can begin with
 * gigabytes of zeros without a line break.
 */
const MAX_TAIL_BYTES = 8 * MIB

/**
 * Returns the last `count` lines of a file, oldest first, or none if there is no such file. It reads backwards from the
 * end, and no more than `MAX_TAIL_BYTES`.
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
    const minStart = Math.max(0, start - MAX_TAIL_BYTES)
    const parts: Buffer[] = []
    let lineBreaks = 0
    while (start > minStart && lineBreaks <= count) {
      const length = Math.min(START_LOG_CHUNK_BYTES, start - minStart)
      start -= length
      const { buffer, bytesRead } = await file.read(Buffer.alloc(length), 0, length, start)
      const part = buffer.subarray(0, bytesRead)
      parts.unshift(part)
      for (let at = part.indexOf(10); at >= 0; at = part.indexOf(10, at + 1)) lineBreaks += 1
    }

    const tail = Buffer.concat(parts)
    let leadingZeros = 0
    while (tail[leadingZeros] === 0) leadingZeros += 1
    return splitOutputLines(tail.subarray(leadingZeros).toString('utf8')).slice(-count)
  } finally {
    await file.close()
  }
}

/**
 * Returns how the node's last process ended, as `start.sh` recorded it. For a running node, that is the process before
 * the current one. The result is unknown if the script was killed too, or the machine went down.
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

/** Returns the commands that rename each log to the next higher number, the oldest first. */
const buildLogRotation = (): readonly string[] => {
  const name = (at: number) => (at === 0 ? NODE_LOG_FILE : `out.${at}.log`)
  return Array.from({ length: ROTATED_LOG_COUNT }, (_, at) => ROTATED_LOG_COUNT - 1 - at).map(
    (at) => `[ -f ${name(at)} ] && mv -f ${name(at)} ${name(at + 1)}`,
  )
}

/** How to format those directories of a node that have no meta.properties yet. */
export interface StorageFormat {
  /** The command that formats the new directories and leaves the others as they are. */
  readonly argv: readonly string[]
  /** All directories of the node. If one of them has data but no meta.properties, none is formatted. */
  readonly dirs: readonly string[]
  /**
   * If true, the script formats only when kdr runs it, after kdr's safety checks, and never when an operator does. This
   * is set if the disks have the quorum's log, or may be unmounted.
   */
  readonly guarded: boolean
}

/** The argument with which kdr tells the script that its safety checks have passed, so that it may format. */
export const GUARDED_START_ARG = 'guarded'

/**
 * Returns the format command from the cluster's state file, with which a lab starts its nodes. Null if there is none.
 */
export const getStateFileFormat = ({ format, dataDirs }: ProcessNode): StorageFormat | null =>
  format === null ? null : { argv: [...format, '--ignore-formatted'], dirs: dataDirs, guarded: false }

/**
 * Returns the lines of the script that format the node's new directories. They format nothing if a directory has data
 * but no meta.properties.
 */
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

/**
 * Writes the node's `start.sh`. The file is replaced atomically, because a shell reads its script while it runs, and so
 * must keep the old file.
 */
export const writeStartScript = (node: ProcessNode, format: StorageFormat | null = getStateFileFormat(node)): void =>
  replaceFileAtomically(getStartScriptPath(node), renderStartScript(node, format), 0o755)
