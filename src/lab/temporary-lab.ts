// Runs a temporary lab of one broker, into which a drill restores a real backup. It holds real records, so it must not
// outlive the kdr that started it, and its broker accepts only a random login.
//
// Each one has a hidden folder among the labs, so that no other command takes it for a cluster. Three things remove it:
// 1. kdr itself, also after a failure or a first Ctrl-C.
// 2. A watchdog, if kdr is killed or exits at once. The watchdog is a shell that waits for the end of a pipe from kdr.
// 3. The next kdr that starts such a lab, if the machine went down with both.
import { createHash, randomUUID } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { readProcessStart } from '../adapters/system/actor.ts'
import { startProgram } from '../adapters/system/programs.ts'
import { errorMessage, KdrError, onCode } from '../errors.ts'
import { shellQuote } from '../model/escaping.ts'
import { INSTALL_PATHS } from './installed.ts'
import { findLab, type LabInfo, labNotFoundError } from './labs.ts'
import { startLab, takeLabDown } from './lifecycle.ts'
import type { LabLogin } from './properties.ts'
import type { LabUpOptions } from './setup-claims.ts'

const LAB_NAME = 'drill'
const FOLDER_PATTERN = /^\.temporary-(\d+)-[0-9a-f]+$/

/** Names the folder after its process. The start time is part of the name, because process ids are reused. */
const formatFolderName = (pid: number): string =>
  `.temporary-${pid}-${createHash('sha256')
    .update(`${readProcessStart(pid)}`)
    .digest('hex')
    .slice(0, 6)}`

/** The folder in which this kdr keeps its temporary lab. `home` is the root of all labs. */
export const getTemporaryLabFolder = (home: string): string => join(home, formatFolderName(process.pid))

/** Stops the lab in this folder, and deletes the folder. Throws `lab-not-removed`. */
const removeTemporaryFolder = async (folder: string): Promise<void> => {
  try {
    await takeLabDown(LAB_NAME, folder).catch(onCode(null, 'lab-not-found'))
    rmSync(folder, { recursive: true, force: true })
  } catch (cause) {
    throw new KdrError(`real records are still in ${folder}, because kdr cannot remove it: ${errorMessage(cause)}`, {
      code: 'lab-not-removed',
      hint: `end the java process that uses this folder, then run rm -rf ${shellQuote(folder)}`,
      cause,
    })
  }
}

/** Removes the temporary labs whose kdr no longer runs, and returns their folders. Throws `lab-not-removed`. */
export const removeAbandonedLabs = async (home: string): Promise<readonly string[]> => {
  const abandoned = (existsSync(home) ? readdirSync(home) : []).filter((name) => {
    const pid = FOLDER_PATTERN.exec(name)?.[1]
    // If the name for this process id differs now, the process has ended, or the id belongs to another one.
    return pid !== undefined && name !== formatFolderName(Number(pid))
  })

  const folders = abandoned.map((name) => join(home, name))
  for (const folder of folders) await removeTemporaryFolder(folder)
  return folders
}

/**
 * The watchdog, which removes the lab when its standard input closes. If a line arrives first, it exits without doing
 * anything. It ignores SIGTERM, which systemd sends to all processes of a unit.
 */
const WATCHDOG_SCRIPT = `trap '' HUP INT TERM
read -r _ && exit
"$1" "$2" lab down --name ${LAB_NAME} > /dev/null 2>&1
rm -rf -- "$KDR_LABS"`

/** Starts the watchdog for this folder, and returns a function that dismisses it. */
const startWatchdog = async (folder: string): Promise<() => Promise<unknown>> => {
  const { PATH = '/usr/bin:/bin', HOME, TMPDIR } = process.env
  const args = ['-c', WATCHDOG_SCRIPT, 'kdr-watchdog', process.execPath, join(INSTALL_PATHS.root, 'bin', 'kdr.js')]
  const env = { PATH, HOME, TMPDIR, KDR_LABS: folder }
  const { child, exit } = await startProgram('/bin/sh', args, { env, cwd: '/', stdin: 'pipe', detached: true })
  child.stdout.resume()

  return () => {
    child.stdin.on('error', () => {}).end('\n')
    return exit
  }
}

/**
 * Starts a lab of one broker, calls `use`, and removes the lab. `use` may keep files of its own in the folder of
 * `getTemporaryLabFolder`. Throws the errors of `startLab` and `use`, and `lab-not-removed`.
 */
export const withTemporaryLab = async <T>(
  options: Pick<LabUpOptions, 'kafka' | 'home' | 'cache' | 'kafkaHome' | 'progress' | 'signal'>,
  use: (lab: LabInfo, login: LabLogin) => Promise<T>,
): Promise<T> => {
  const folder = getTemporaryLabFolder(options.home)
  const dismissWatchdog = await startWatchdog(folder)

  try {
    mkdirSync(folder, { recursive: true, mode: 0o700 })
    const login: LabLogin = { mechanism: 'plain', username: 'kdr-drill', password: randomUUID() }
    await startLab({ ...options, name: LAB_NAME, home: folder, platform: 'process', isSingleBroker: true, login })
    const lab = findLab(LAB_NAME, folder)
    if (lab === null) throw labNotFoundError(LAB_NAME)
    return await use(lab, login)
  } finally {
    await removeTemporaryFolder(folder)
    await dismissWatchdog()
    options.progress('removed, with all its records')
  }
}
