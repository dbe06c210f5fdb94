// Opens the cluster of a drill: the lab that --cluster names, a new lab of processes or in Docker, or a simulated
// cluster. Prints which one and why. The cluster's backups are in a folder beside the runs, where a resumed run finds
// them again, and also in the store that --store names.
import fs, { rmSync } from 'node:fs'
import { join } from 'node:path'
import { openVerifiedChain } from '../../../backup/read/chain.ts'
import type { ArchiveSource } from '../../../backup/restore/options.ts'
import { compact } from '../../../collections.ts'
import { resolveStateDir } from '../../../config/load.ts'
import type { DrillApplication, DrillBackups } from '../../../drill/prepare.ts'
import type { DrillReport } from '../../../drill/report.ts'
import { errorMessage, KdrError, usageError } from '../../../errors.ts'
import { shellQuote } from '../../../model/escaping.ts'
import { LAB_APPLICATION_TOPIC, LAB_PROFILES, type LabService } from '../../../model/lab.ts'
import type { BackupStore } from '../../../ports/backup-store.ts'
import type { FaultInjector } from '../../../ports/faults.ts'
import type { RunStore } from '../../../ports/run-store.ts'
import type { WritePorts } from '../../../ports/world.ts'
import { VERSION } from '../../../version.ts'
import { getTextOption, type Invocation, isFlagSet } from '../../invocation.ts'
import { writeOutputFile } from '../../output/atomic-file.ts'
import { chooseBackupStore, chooseStoreAt, openBackupStore } from '../../wiring/backup-store.ts'
import { chooseNamedCluster, getLabsFolder } from '../../wiring/cluster-names.ts'
import { composeWorld } from '../../wiring/compose-world.ts'
import { describeProcessLabBlocker, getCacheFolder, loadLabApi, openSimulatedWorld } from '../../wiring/labs.ts'
import { inspectStateFolder, openLabLookup, openLocalState, type World } from '../../wiring/world.ts'

export interface DrillCluster {
  readonly world: World
  readonly write: WritePorts
  readonly faults: FaultInjector
  readonly kafka: string
  /** The application that uses the cluster; null if there is none. */
  readonly application: DrillApplication | null
  /** The files to rebuild the cluster from; undefined if the platform has them. */
  readonly deployment?: readonly string[]
  /** A temporary run store, if this machine cannot keep run folders; null: use those of this machine. */
  readonly store: RunStore | null
  /** Saves a file for the run, also for a resumed one, and returns its path. Only its owner can read it. */
  saveFile(name: string, text: string): string
  readonly phases: DrillReport['phases']
  close(): Promise<void>
}

export const DEFAULT_DRILL_KAFKA_VERSION = '4'
type DrillServices = readonly LabService[]

/** The platform that the flags name; else local processes if Java and Maven (or KAFKA_HOME) exist; else simulated. */
const chooseDrillPlatform = async (invocation: Invocation): Promise<'process' | 'docker' | 'kubernetes' | 'simulated'> => {
  const requested = getTextOption(invocation, 'platform')
  if (isFlagSet(invocation, 'simulated')) {
    if (requested !== undefined && requested !== 'simulated')
      throw usageError(`--simulated and --platform ${requested} contradict each other`, 'use one of them')
    return 'simulated'
  }
  if (requested === 'simulated' || requested === 'process' || requested === 'docker' || requested === 'kubernetes') return requested
  const missing = await describeProcessLabBlocker(invocation.env)
  const print = (line: string) => invocation.terminal.err(line)
  if (missing === null) {
    print('The drill uses local Kafka processes: this machine has Java and Maven (or KAFKA_HOME).')
    return 'process'
  }
  print(`The drill is simulated: ${missing}. With Java 17 and Maven it runs on real Kafka.`)
  return 'simulated'
}

/** Throws the errors of starting a lab, and `usageError`. */
export const openDrillCluster = async (invocation: Invocation, services: DrillServices): Promise<DrillCluster> => {
  const existing = await findNamedLab(invocation)
  if (existing !== null) return openExistingLab(invocation, existing)
  const platform = await chooseDrillPlatform(invocation)
  if (platform !== 'process' && getTextOption(invocation, 'profile') === 'messy' && platform !== 'kubernetes')
    throw usageError(`--profile messy needs a lab of processes, not ${platform}`, 'remove --profile or --platform')
  if (platform === 'kubernetes') return (await import('./kubernetes.ts')).openKubernetesDrillCluster(invocation, services)
  return platform === 'simulated' ? openSimulatedCluster(invocation, services) : openDrillLab(invocation, platform, services)
}

/**
 * The lab that --cluster names, or null. A drill never uses a configured cluster, except on Kubernetes, where a cluster can be
 * marked disposable.
 */
const findNamedLab = async (invocation: Invocation): Promise<string | null> => {
  const { cluster } = invocation.globals
  const elsewhere = isFlagSet(invocation, 'simulated') || ['simulated', 'kubernetes'].includes(getTextOption(invocation, 'platform') ?? '')
  return cluster !== undefined && !elsewhere && (await openLabLookup(invocation.env)).list().includes(cluster) ? cluster : null
}

/** Returns a function that saves a file for a drill of this cluster. A newer file of the same name replaces it. */
export const createDrillFileSaver =
  (env: Invocation['env'], cluster: string) =>
  (name: string, text: string): string => {
    const folder = join(resolveStateDir(env), 'drills', cluster)
    fs.mkdirSync(folder, { recursive: true, mode: 0o700 })
    const path = join(folder, name)
    writeOutputFile(path, text, true)
    return path
  }

const openLabWorld = async (invocation: Invocation, name: string): Promise<Pick<DrillCluster, 'world' | 'write' | 'faults' | 'saveFile' | 'application'>> => {
  const { env } = invocation
  const { findLab, openFaults } = await loadLabApi()
  const chosen = chooseNamedCluster({ ...invocation, globals: { ...invocation.globals, cluster: name } }, await openLabLookup(env))
  const world = await composeWorld(chosen, 'write', invocation)
  const lab = findLab(name, getLabsFolder(env))
  if (world.write === null || lab === null) throw new KdrError(`lab ${name} is gone`, { code: 'lab-not-found', hint: 'run the drill again' })
  const application = lab.application === null ? null : { name: lab.application.name, url: `http://${lab.application.address}`, topic: LAB_APPLICATION_TOPIC }
  return { world, write: world.write, faults: openFaults(lab.stateFile), saveFile: createDrillFileSaver(env, name), application }
}

/** Uses an existing lab and keeps it afterwards, so that several drills can use one lab. */
const openExistingLab = async (invocation: Invocation, name: string): Promise<DrillCluster> => {
  const { findLab } = await loadLabApi()
  const drillCluster = await openLabWorld(invocation, name)
  return {
    ...drillCluster,
    kafka: findLab(name, getLabsFolder(invocation.env))?.kafka ?? 'unknown',
    store: null,
    phases: [],
    close: () => drillCluster.world.close(),
  }
}

const openSimulatedCluster = async (invocation: Invocation, services: DrillServices): Promise<DrillCluster> => {
  const kafka = getTextOption(invocation, 'kafka') ?? DEFAULT_DRILL_KAFKA_VERSION
  const text = getTextOption(invocation, 'seed') ?? '1'
  const seed = Number(text)
  if (!Number.isSafeInteger(seed) || seed < 0) throw usageError(`--seed ${text} is not a whole number`, 'give a seed such as 7')
  const problem = (await inspectStateFolder(invocation.env)).problem()
  if (problem !== null) invocation.terminal.err(`note: this drill will have no record: ${problem.message}`)
  const {
    world,
    faults,
    write,
    store,
    keep: saveFile,
  } = await openSimulatedWorld({
    seed,
    // The record of the drill is among those of real runs.
    begins: (await openLocalState(invocation.env)).clock.now(),
    mode: kafka === '3.5' ? 'zookeeper' : 'kraft',
    cluster: `drill-simulated-${kafka}`,
    registries: services.includes('schema-registry') ? 2 : 0,
    applications: services.includes('application') ? [{ name: 'app1', topic: LAB_APPLICATION_TOPIC }] : [],
  })
  const application = services.includes('application') ? { name: 'app1', url: 'http://app1', topic: LAB_APPLICATION_TOPIC } : null
  return { world, faults, write, store: problem === null ? null : store, saveFile, application, kafka, phases: [], close: () => world.close() }
}

/** The drill's own lab, named after platform and version. Reuses a complete lab that runs; recreates any other. */
const openDrillLab = async (invocation: Invocation, platform: 'process' | 'docker', services: DrillServices): Promise<DrillCluster> => {
  const { env, terminal, interruption } = invocation
  const { labUp, labDown, labStatus, parseLabVersion } = await loadLabApi()
  const home = getLabsFolder(env)
  const kafka = getTextOption(invocation, 'kafka') ?? DEFAULT_DRILL_KAFKA_VERSION
  const profile = LAB_PROFILES.find((each) => each === getTextOption(invocation, 'profile')) ?? 'tidy'
  const name = compact(['drill', platform, kafka, profile !== 'tidy' && profile, ...services]).join('-')
  const progress = (line: string) => {
    if (!terminal.quiet) terminal.err(`lab: ${line}`)
  }
  const existing = await labStatus(name, home).catch(() => null)
  const isReusable = existing?.complete === true && existing.members.every(({ state }) => state === 'running')
  if (existing !== null && !isReusable) {
    progress(`an earlier drill left ${name} broken; recreating it`)
    await labDown(name, home)
  }
  const start = performance.now()
  await labUp({
    name,
    platform,
    with: services,
    kafka: parseLabVersion(kafka),
    profile,
    // The sample topics make a messy cluster complete.
    sample: profile !== 'tidy',
    home,
    cache: getCacheFolder(env),
    kafkaHome: env['KAFKA_HOME'] || null,
    progress,
    signal: interruption.signal,
  })
  const phases = [{ name: isReusable ? 'lab (it was up)' : 'lab up', seconds: (performance.now() - start) / 1000 }]
  const keep = isReusable || isFlagSet(invocation, 'keep')
  const cleanUp = async (): Promise<void> => {
    if (keep) return progress(`${name} keeps running; to remove it: kdr lab down --name ${shellQuote(name)}`)
    progress(`removing ${name}`)
    await labDown(name, home)
  }
  try {
    const drillCluster = await openLabWorld(invocation, name)
    const close = async (): Promise<void> => {
      await drillCluster.world.close()
      await cleanUp()
    }
    return { ...drillCluster, kafka, store: null, phases, close }
  } catch (error) {
    await cleanUp().catch((second: unknown) => progress(errorMessage(second)))
    throw error
  }
}

/** Deletes everything in a store that has only a drill's backups. */
const clearStore = async (store: BackupStore, signal: AbortSignal): Promise<void> => {
  const names: string[] = []
  for (const prefix of ['', 'surveys/']) for await (const { name } of store.list({ prefix }, signal)) names.push(name)
  await store.remove([...new Set(names)], signal)
}

/**
 * Opens a folder of the drill's own in the store that `--store` names, so that the drill touches no other backups; null without
 * `--store`.
 */
const openStoreFromFlag = async (invocation: Invocation, cluster: string): Promise<BackupStore | null> => {
  if (getTextOption(invocation, 'store') === undefined) return null
  const chosen = chooseBackupStore(invocation)
  const store = await openBackupStore({ ...chosen, where: `${chosen.where}/kdr-drill-${cluster}` }, { create: true })
  await clearStore(store, invocation.interruption.signal)
  return store
}

/** Deletes the backups of an earlier drill on this cluster. */
export const openDrillBackups = async (
  invocation: Invocation,
  { world: { name: cluster }, application, deployment = [] }: DrillCluster,
): Promise<DrillBackups & { readonly source: ArchiveSource }> => {
  const folder = join(resolveStateDir(invocation.env), 'drills', cluster, 'backups')
  rmSync(folder, { recursive: true, force: true })
  const own = await openBackupStore(chooseStoreAt(invocation, folder), { create: true })
  const named = await openStoreFromFlag(invocation, cluster)
  const first = named ?? own
  const source: ArchiveSource = {
    open: async (name, progress, signal) => ({ archives: await openVerifiedChain(first, name, null, progress, signal), lossy: null }),
  }
  const remove = async (): Promise<void> => {
    if (named !== null) await clearStore(named, AbortSignal.timeout(20_000))
    await Promise.all([named?.close(), own.close()])
    rmSync(folder, { recursive: true, force: true })
  }
  return { stores: named === null ? [own] : [named, own], kdrVersion: VERSION, application, deployment, source, remove }
}
