// Opens the cluster that a drill will break and recover, and the folders for the drill's backups.
//
// The drill uses the lab that --cluster names, a new lab of processes or in Docker, or a simulated cluster. Its backups
// go into kdr's state folder, where a resumed recovery finds them again, and also into the store that --store names.
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { compact } from '../../../collections.ts'
import { findClusterSection, resolveStateDir } from '../../../config/load.ts'
import type { DrillBackups } from '../../../drill/prepare.ts'
import { errorMessage, KdrError, usageError } from '../../../errors.ts'
import { advise, kdr } from '../../../model/advice.ts'
import {
  LAB_APPLICATION_TOPIC,
  type LabService,
  type LabStandbyOptions,
  ZOOKEEPER_LAB_VERSION,
} from '../../../model/lab.ts'
import type { BackupStore } from '../../../ports/backup-store.ts'
import type { Invocation } from '../../invocation.ts'
import { chooseBackupStore, chooseStoreByLocation, openBackupStore } from '../../wiring/backup-store.ts'
import {
  chooseNamedCluster,
  describeNamedClusters,
  getLabsFolder,
  loadCommandConfig,
  readNamedClusters,
} from '../../wiring/cluster-names.ts'
import { composeWorld } from '../../wiring/compose-world.ts'
import { describeProcessLabBlocker, getLabPaths, loadLabApi, openSimulatedWorld } from '../../wiring/labs.ts'
import { abortAfter } from '../../wiring/timeouts.ts'
import { inspectStateFolder, openLabLookup, openLocalState } from '../../wiring/world.ts'
import {
  createDrillFileSaver,
  createLabProgressPrinter,
  DEFAULT_DRILL_KAFKA_VERSION,
  type DrillCluster,
  type DrillClusterInvocation,
  type DrillPlatform,
  openWithCleanUp,
} from './cluster.ts'

type DrillServices = readonly LabService[]

/**
 * Returns the platform that the flags name. The default is local processes if Java and Maven (or KAFKA_HOME) exist, and
 * otherwise the simulation. With --non-interactive that notice goes unread, so it throws `usageError` instead.
 */
const chooseDrillPlatform = async ({
  options: { platform, simulated, nonInteractive },
  env,
  terminal,
}: DrillClusterInvocation): Promise<DrillPlatform> => {
  if (simulated && platform !== undefined && platform !== 'simulated')
    throw usageError(`--simulated and --platform ${platform} contradict each other`, 'use one of them')
  if (simulated) return 'simulated'
  if (platform !== undefined) return platform
  const blocker = await describeProcessLabBlocker(env)
  if (blocker !== null && nonInteractive)
    throw usageError(
      `the drill cannot start real brokers: ${blocker}`,
      'install Java 25 and Maven, or add --simulated to use a simulated cluster',
    )
  if (blocker === null)
    terminal.err('The drill uses local Kafka processes: this machine has Java and Maven (or KAFKA_HOME).')
  else terminal.err(`The drill is simulated: ${blocker}. With Java 25 and Maven it runs on real Kafka.`)
  return blocker === null ? 'process' : 'simulated'
}

/** Opens or starts the cluster that the drill will break. Throws the errors of starting a lab, and `usageError`. */
export const openDrillCluster = async (
  invocation: DrillClusterInvocation,
  services: DrillServices,
): Promise<DrillCluster> => {
  const existing = await findNamedLab(invocation)
  // A lab that the operator has named is not removed afterwards, so that several drills can use it.
  if (existing !== null) return openLabCluster(invocation, existing)
  const platform = await chooseDrillPlatform(invocation)
  if (platform !== 'process' && invocation.options.profile === 'messy' && platform !== 'kubernetes')
    throw usageError(`--profile messy needs a lab of processes, not ${platform}`, 'remove --profile or --platform')
  if (platform === 'kubernetes')
    return (await import('./kubernetes.ts')).openKubernetesDrillCluster(invocation, services)
  return platform === 'simulated'
    ? openSimulatedCluster(invocation, services)
    : openDrillLab(invocation, platform, services)
}

/**
 * Returns the lab that --cluster names. Returns null without that flag, and with --platform kubernetes, which opens the
 * named cluster itself. Otherwise it throws `usageError`, so that a drill never passes on another cluster.
 */
export const findNamedLab = async (invocation: DrillClusterInvocation): Promise<string | null> => {
  const { cluster } = invocation.globals
  const { simulated, platform } = invocation.options
  if (cluster === undefined || platform === 'kubernetes') return null
  if (simulated || platform === 'simulated')
    throw usageError(`a simulated drill does not use ${cluster}`, 'remove --cluster', 'other-cluster')

  const labs = await openLabLookup(invocation.env)
  if (labs.list().includes(cluster)) return cluster

  const [scenario = ''] = invocation.args
  const ownCluster = advise`${kdr('drill', scenario)} starts a disposable cluster of its own`
  const section = findClusterSection(loadCommandConfig(invocation), cluster)
  if (section?.platform?.kubernetes !== undefined && scenario !== 'failover')
    throw usageError(
      `a drill breaks its cluster, so kdr uses ${cluster} only with --platform kubernetes`,
      advise`if ${cluster} is labelled disposable, run
        ${kdr('drill', scenario, '--platform', 'kubernetes', '--cluster', cluster)}. Otherwise, ${ownCluster}`,
      'other-cluster',
    )
  const known = describeNamedClusters(readNamedClusters(invocation, labs))
  throw usageError(
    `this drill breaks only a lab, and there is no lab ${cluster}; ${known}`,
    ownCluster,
    'lab-not-found',
  )
}

const openLabCluster = async (invocation: Invocation, name: string): Promise<DrillCluster> => {
  const { env } = invocation
  const { findLab, openLabFaults } = await loadLabApi()
  const chosen = chooseNamedCluster(
    { ...invocation, globals: { ...invocation.globals, cluster: name } },
    await openLabLookup(env),
  )
  const world = await composeWorld(chosen, 'write', invocation, { waitsForPlatform: true })
  const lab = findLab(name, getLabsFolder(env))
  if (lab === null) throw new KdrError(`lab ${name} is gone`, { code: 'lab-not-found', hint: 'run the drill again' })

  const application =
    lab.application === null
      ? null
      : { name: lab.application.name, url: `http://${lab.application.address}`, topic: LAB_APPLICATION_TOPIC }
  const [faults, saveFile] = [openLabFaults(lab.stateFile), createDrillFileSaver(env, name)]

  return { world, faults, saveFile, application, kafka: lab.kafka, store: null, phases: [], close: world.close }
}

const openSimulatedCluster = async (
  invocation: DrillClusterInvocation,
  services: DrillServices,
): Promise<DrillCluster> => {
  const { kafka = DEFAULT_DRILL_KAFKA_VERSION, seed: text = '1' } = invocation.options
  const seed = Number(text)
  if (!Number.isSafeInteger(seed) || seed < 0)
    throw usageError(`--seed ${text} is not a whole number`, 'give a seed such as 7')

  const problem = (await inspectStateFolder(invocation.env)).problem()
  if (problem !== null) invocation.terminal.err(`note: this drill will have no record: ${problem.message}`)
  const { store, ...simulated } = await openSimulatedWorld({
    seed,
    // Start the simulated clock at the real time, because the drill appears in `kdr runs list` among real runs.
    begins: (await openLocalState(invocation.env)).clock.now(),
    mode: kafka === ZOOKEEPER_LAB_VERSION ? 'zookeeper' : 'kraft',
    cluster: `drill-simulated-${kafka}`,
    registries: services.includes('schema-registry') ? 2 : 0,
    applications: services.includes('application') ? [{ name: 'app1', topic: LAB_APPLICATION_TOPIC }] : [],
  })

  const application = services.includes('application')
    ? { name: 'app1', url: 'http://app1', topic: LAB_APPLICATION_TOPIC }
    : null

  const { close } = simulated.world
  return {
    ...simulated,
    store: problem === null ? null : store,
    application,
    kafka,
    phases: [],
    isTemporary: true,
    close,
  }
}

/**
 * Starts the drill's own lab, which is named after its platform and version. If an earlier drill has left that lab, kdr
 * reuses it if all its nodes run, and otherwise recreates it.
 */
export const startDrillLab = async (
  invocation: DrillClusterInvocation,
  platform: 'process' | 'docker',
  services: DrillServices,
  standby?: LabStandbyOptions,
) => {
  const { env, terminal, interruption } = invocation
  const { startLab, takeLabDown, readLabStatus } = await loadLabApi()
  const home = getLabsFolder(env)
  const { kafka = DEFAULT_DRILL_KAFKA_VERSION, profile = 'tidy' } = invocation.options
  const name = compact(['drill', platform, kafka, profile !== 'tidy' && profile, ...services, standby && 'pair']).join(
    '-',
  )
  const progress = createLabProgressPrinter(terminal)
  const existing = await readLabStatus(name, home).catch(() => null)

  // Never reuse a lab with a standby, because an earlier drill may have left either cluster as the active one.
  const isReusable =
    !standby && existing?.complete === true && existing.members.every(({ state }) => state === 'running')
  if (existing !== null && !isReusable) {
    progress(`an earlier drill left ${name}${standby ? '' : ' broken'}; recreating it`)
    await takeLabDown(name, home)
  }

  const start = performance.now()
  // The profile `messy` imitates an irregular real cluster, and needs the sample topics for that.
  const sample = profile !== 'tidy'
  await startLab({
    name,
    platform,
    with: services,
    kafka,
    profile,
    sample,
    ...(standby && { standby }),
    ...getLabPaths(env),
    progress,
    signal: interruption.signal,
  })

  const phases = [{ name: isReusable ? 'lab (it was up)' : 'lab up', seconds: (performance.now() - start) / 1000 }]
  const keep = isReusable || invocation.options.keep
  const cleanUp = async (): Promise<void> => {
    if (keep) return progress(advise`${name} keeps running; to remove it: ${kdr('lab', 'down', '--name', name)}`)
    progress(`removing ${name}`)
    await takeLabDown(name, home)
  }

  return { name, kafka, phases, isTemporary: !keep, cleanUp }
}

const openDrillLab = async (
  invocation: DrillClusterInvocation,
  platform: 'process' | 'docker',
  services: DrillServices,
): Promise<DrillCluster> => {
  const { name, cleanUp, ...started } = await startDrillLab(invocation, platform, services)
  const open = async () => ({ ...(await openLabCluster(invocation, name)), ...started })
  return openWithCleanUp(open, cleanUp, (error) => createLabProgressPrinter(invocation.terminal)(errorMessage(error)))
}

/** Deletes everything in a store that has only a drill's backups. */
const clearStore = async (store: BackupStore, signal: AbortSignal): Promise<void> => {
  const names: string[] = []
  for (const prefix of ['', 'surveys/', 'resets/', 'reading/', 'verified/', 'restored/', 'index/'])
    for await (const { name } of store.list({ prefix }, signal)) names.push(name)
  await store.remove([...new Set(names)], signal)
}

/**
 * Opens an empty subfolder for the drill in the store that `--store` names, so that the drill touches no other backups.
 * Returns null without `--store`.
 */
const openStoreFromFlag = async (invocation: Invocation, cluster: string): Promise<BackupStore | null> => {
  if (invocation.options.store === undefined) return null
  const chosen = chooseBackupStore(invocation)
  const store = await openBackupStore({ ...chosen, where: `${chosen.where}/kdr-drill-${cluster}` }, { create: true })
  await clearStore(store, invocation.interruption.signal)
  return store
}

/** Opens the stores for the drill's backups, and deletes the backups of an earlier drill on this cluster. */
export const openDrillBackups = async (
  invocation: Invocation,
  { world: { name: cluster }, application, deployment = [] }: DrillCluster,
): Promise<DrillBackups> => {
  const folder = join(resolveStateDir(invocation.env), 'drills', cluster, 'backups')
  rmSync(folder, { recursive: true, force: true })
  const localStore = await openBackupStore(chooseStoreByLocation({ ...invocation, options: {} }, folder), {
    create: true,
  })
  const namedStore = await openStoreFromFlag(invocation, cluster)
  const remove = async (): Promise<void> => {
    if (namedStore !== null) await clearStore(namedStore, abortAfter(20_000))
    await Promise.all([namedStore?.close(), localStore.close()])
    rmSync(folder, { recursive: true, force: true })
  }

  // The recovery reads from the store of --store if there is one, and otherwise from the local folder.
  const stores = namedStore === null ? ([localStore] as const) : ([namedStore, localStore] as const)
  return { stores, application, deployment, remove }
}
