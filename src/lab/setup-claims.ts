// Keeps two kdr processes that set up labs at the same time apart: each claims the folder of its lab and a block of
// ports. This file also cleans up after a setup that has failed.
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmdirSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { createServer, type Server } from 'node:net'
import { tmpdir } from 'node:os'
import { basename, dirname, join } from 'node:path'
import { readProcessTable } from '../adapters/process/process-table.ts'
import { errorMessage, hasCode, KdrError, usageError } from '../errors.ts'
import { advise, kdr } from '../model/advice.ts'
import type { LabProfile, LabService, LabStandbyOptions, LabVersion } from '../model/lab.ts'
import type { LabTask } from './kafka-runtime.ts'
import { probeLoopbackPort } from './probe.ts'
import { LAB_LOOPBACK, type LabControllerMode, type LabLogin } from './properties.ts'

export interface LabUpOptions extends LabTask {
  readonly name: string
  readonly platform: 'process' | 'docker'
  readonly kafka: LabVersion
  /** Root of all labs: `<state home>/kdr/labs`. */
  readonly home: string
  /** kdr's cache folder, `<cache home>/kdr`, with jars in `kafka/<version>`. */
  readonly cache: string
  /** `KAFKA_HOME`: an unpacked Kafka with the jars; null: Maven fetches them. */
  readonly kafkaHome: string | null
  /**
   * How the cluster is built: `tidy`, the default, or `messy`, like an old production cluster. Docker has only `tidy`.
   */
  readonly profile?: LabProfile
  /** `combined`: KRaft brokers are also the voters. Default: by the profile. */
  readonly controllers?: LabControllerMode
  /** Broker ids in place of the profile's, at most nine. It works only with processes. */
  readonly brokerIds?: readonly number[]
  /** Starts one broker in place of the profile's, to try out a real backup. It works only with processes. */
  readonly isSingleBroker?: true
  /** With `isSingleBroker`: the only login that the broker accepts. */
  readonly login?: LabLogin
  /** The services in addition to the brokers and their quorum. Connect is available only in Docker. */
  readonly with?: readonly LabService[]
  /** A second cluster, and a mirror to it. Not with ZooKeeper, and only for the tidy profile. */
  readonly standby?: LabStandbyOptions
  /** Whether to add topics, records and a consumer group. Default: no. */
  readonly sample?: boolean
}

/** The kdr process that sets a lab up. Its start time is needed, too, because process ids are reused. */
interface LabSetupOwner {
  readonly pid: number
  readonly start: string
}

export const getOwnSetupOwner = async (): Promise<LabSetupOwner> => {
  const row = (await readProcessTable()).find((each) => each.pid === process.pid)
  return { pid: process.pid, start: row?.start ?? '' }
}

const isSetupOwnerAlive = async ({ pid, start }: LabSetupOwner): Promise<boolean> =>
  (await readProcessTable()).some((row) => row.pid === pid && row.start === start)

const labBusyError = (name: string, owner: LabSetupOwner | null, cause?: unknown): KdrError =>
  new KdrError(`lab ${name} is being set up by another kdr${owner === null ? '' : ` (process ${owner.pid})`}`, {
    code: 'lab-busy',
    exit: 'locked',
    cause,
  })

export const labExistsError = (name: string, actual: string, requested: string): KdrError =>
  usageError(
    `lab ${name} exists and runs ${actual}, not ${requested}`,
    advise`Choose another name, or remove it first: ${kdr('lab', 'down', '--name', name)}`,
    'lab-exists',
  )

type RemoveLab = (folder: string) => Promise<unknown>

/**
 * Returns the state of the complete lab in this folder, or null if there is none. A damaged or incomplete lab is
 * removed first. Throws `lab-busy` if another kdr is still setting it up.
 */
export const reuseOrRemoveLab = async <State extends { readonly settingUp: LabSetupOwner | null }>(
  folder: string,
  { name, progress }: LabUpOptions,
  readState: () => State,
  remove: RemoveLab,
): Promise<State | null> => {
  if (!existsSync(folder)) return null
  let state: State | null = null
  try {
    state = readState()
  } catch {
    progress(`${name}: its state file is damaged; removing the rest of the lab`)
  }

  // `settingUp` names the kdr process that sets the lab up, and is null once the lab is complete.
  if (state?.settingUp === null) return state
  if (state?.settingUp && (await isSetupOwnerAlive(state.settingUp))) throw labBusyError(name, state.settingUp)
  if (state !== null) progress(`${name}: its setup was interrupted; removing the rest of the lab`)
  await remove(folder)
  return null
}

/**
 * Creates the lab's folder: `write` fills a temporary folder, which is then renamed. If two kdr processes try this at
 * once, only one gets the name, and the other throws `lab-busy`.
 */
export const claimLabFolder = (folder: string, name: string, write: (temporary: string) => void): void => {
  const temporary = mkdtempSync(join(dirname(folder), `.${basename(folder)}-`))
  try {
    write(temporary)
    renameSync(temporary, folder)
  } catch (cause) {
    rmSync(temporary, { recursive: true, force: true })
    // Ports are claimed by folder: if another kdr has the folder now, releasing them would release that kdr's ports.
    if (existsSync(folder)) throw labBusyError(name, null, cause)
    releaseLabPorts(folder)
    throw cause
  }
}

/** Runs `setUp`, and removes the lab if it fails. If the removal fails too, the error names both failures. */
export const setUpOrRollBack = (
  folder: string,
  name: string,
  remove: RemoveLab,
  setUp: () => Promise<void>,
): Promise<void> =>
  setUp().catch(async (error: unknown) => {
    await remove(folder).catch((cleanupError: unknown) => {
      const message = `${errorMessage(error)}; then the lab could not be removed: ${errorMessage(cleanupError)}`
      throw new KdrError(message, {
        code: 'lab-not-removed',
        hint: advise`Remove it: ${kdr('lab', 'down', '--name', name)}`,
        cause: error,
      })
    })
    throw error
  })

// Finds a block of free ports for a lab and claims it, so that two labs that start at the same time choose different
// ports. A file claims the block among this user's labs, for as long as the lab exists. Other users cannot see that
// file, so kdr also listens on a marker port of the block until it exits. By then the lab uses its ports.

/** Below the range from which systems assign ports (32768 and up on Linux, 49152 on macOS). */
const FIRST_PORT = 19_000
const LAST_PORT = 29_000
const PORTS_PER_BLOCK = 50

/**
 * Returns the folder of this user's port claims. It avoids `os.userInfo`, which throws in a container whose user is not
 * in the password file.
 */
const getClaimsFolder = (): string => join(tmpdir(), `kdr-ports-${process.getuid?.() ?? 0}`)

const arePortsFree = async (ports: readonly number[]): Promise<boolean> => {
  for (const port of ports) if ((await probeLoopbackPort(port).catch(() => null)) === null) return false
  return true
}

const isPidAlive = (pid: number): boolean => {
  try {
    return process.kill(pid, 0)
  } catch (error) {
    return hasCode(error, 'EPERM')
  }
}

/** Reads a port claim, which is a file that is named after the first port of its block. `lab` is the lab's folder. */
const readClaim = (claim: string): { lab: string; pid: number } | null => {
  try {
    return JSON.parse(readFileSync(claim, 'utf8')) as { lab: string; pid: number }
  } catch {
    return null
  }
}

/** Returns whether a claim is stale, because its lab's folder is gone and the kdr that wrote it has ended. */
const isClaimStale = (claim: string): boolean => {
  const content = readClaim(claim)
  return content !== null && !existsSync(content.lab) && !isPidAlive(content.pid)
}

/** Creates a claim's file, and returns false if it exists. Of two processes that try at once, only one succeeds. */
const tryClaim = (file: string, lab: string): boolean => {
  if (existsSync(file) && isClaimStale(file)) rmSync(file, { force: true })
  try {
    writeFileSync(file, JSON.stringify({ lab, pid: process.pid }), { flag: 'wx', mode: 0o600 })
    return true
  } catch {
    return false
  }
}

/** The marker ports on which this process listens, by the file of their claim. */
const markers = new Map<string, Server>()

/** Listens on the marker port of a block, and returns false if it is taken. They lie just below the first block. */
const tryMarker = (claim: string, base: number): Promise<boolean> =>
  new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy()).once('error', () => resolve(false))
    const port = FIRST_PORT - 1 - (base - FIRST_PORT) / PORTS_PER_BLOCK
    server.unref().listen({ port, host: LAB_LOOPBACK, exclusive: true }, () => {
      markers.set(claim, server)
      resolve(true)
    })
  })

const dropClaim = (claim: string): void => {
  markers.get(claim)?.close()
  markers.delete(claim)
  rmSync(claim, { force: true })
}

/**
 * Claims a block of ports for the lab in the folder `lab`, and returns its first port. Every port at one of the
 * `offsets` from there is free. Throws `no-free-ports`.
 */
export const claimLabPorts = async (lab: string, offsets: readonly number[]): Promise<number> => {
  for (let base = FIRST_PORT; base < LAST_PORT; base += PORTS_PER_BLOCK) {
    // Another kdr removes the folder when it releases the last claim, which may happen during this loop.
    mkdirSync(getClaimsFolder(), { recursive: true, mode: 0o700 })
    const claim = join(getClaimsFolder(), String(base))
    if (!tryClaim(claim, lab)) continue
    if ((await tryMarker(claim, base)) && (await arePortsFree(offsets.map((offset) => base + offset)))) return base
    dropClaim(claim)
  }
  const hint = advise`Take a lab down: ${kdr('lab', 'status')}, ${kdr('lab', 'down', '--name', 'NAME')}`
  throw new KdrError(`there is no block of free ports on 127.0.0.1 between ${FIRST_PORT} and ${LAST_PORT}`, {
    code: 'no-free-ports',
    hint,
  })
}

/** Releases all ports that the lab at `lab` has claimed. */
export const releaseLabPorts = (lab: string): void => {
  if (!existsSync(getClaimsFolder())) return
  for (const name of readdirSync(getClaimsFolder())) {
    const file = join(getClaimsFolder(), name)
    if (readClaim(file)?.lab === lab) dropClaim(file)
  }
  try {
    // This removes only an empty folder, so the claim that another kdr is writing just now stays.
    rmdirSync(getClaimsFolder())
  } catch {
    // Other labs have claims, or another kdr has removed the folder.
  }
}
