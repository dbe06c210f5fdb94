// Starts the compose project of a seed, and breaks it with the docker command.
import { mkdirSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { generateClusterId } from '../../../src/adapters/system/cluster-id.ts'
import { createDockerSandbox } from '../../docker/harness.ts'
import { findFreePorts } from '../../real/harness.ts'
import { type RunningDeployment, TOPIC } from '../deployment.ts'
import { openComposeProject } from '../docker/compose-project.ts'
import { buildVendorImage, docker } from '../docker/images.ts'
import { buildProjectFiles, nameExternalVolume, type ProjectPlan } from './project-files.ts'
import { drawServers, drawServices, type GeneratedServer } from './servers.ts'
import { drawTraits, type Traits } from './traits.ts'

const NEIGHBOUR_TRAITS = {
  shape: 'combined',
  settings: 'file',
  reach: 'both',
  decoy: 'none',
  image: 'tag',
  sidecar: 'none',
} as const

const writeProject = async (plan: ProjectPlan, home: string) => {
  const { project, servers, traits, baseImage } = plan
  const folder = path.join(home, project)
  mkdirSync(path.join(folder, 'image'), { recursive: true })
  for (const [name, text] of Object.entries(buildProjectFiles(plan)))
    writeFileSync(path.join(folder, name), text, { mode: 0o755 })
  const file = path.join(folder, 'compose.yaml')
  const brokers = servers.filter(({ roles }) => roles.includes('broker'))
  const opened = await openComposeProject(project, file, brokers[0] as GeneratedServer)
  const externals =
    traits.volume === 'external' ? servers.map(({ service }) => nameExternalVolume(project, service)) : []
  const destroy = async (): Promise<void> => {
    await opened.compose([
      'down',
      '--volumes',
      '--timeout',
      '0',
      ...(traits.image === 'build' ? ['--rmi', 'local'] : []),
    ])
    for (const name of externals) await docker('volume', 'rm', '--force', name)
    if (traits.volume === 'bind')
      await docker(
        'run',
        '--rm',
        '--user',
        '0',
        '--volume',
        `${folder}:/project`,
        baseImage,
        'rm',
        '-rf',
        '/project/data',
      )
  }
  const up = async (): Promise<void> => {
    if (traits.image === 'tag') await docker('build', '--quiet', '--tag', project, path.join(folder, 'image'))
    for (const name of externals) await docker('volume', 'create', name)
    await opened.compose(['up', '--detach'])
  }
  const remove = async (): Promise<void> => {
    await destroy()
    if (traits.image === 'tag') await docker('rmi', '--force', project)
  }
  return { ...opened, file, brokers: brokers.length, up, destroy, remove }
}

const baseImages: Partial<Record<'3.5' | '4', Promise<string>>> = {}

const startGenerated = async (seed: number, traits: Traits) => {
  const kafka = traits.shape === 'zookeeper' ? '3.5' : '4'
  baseImages[kafka] ??= buildVendorImage('unknown', kafka)
  const baseImage = await baseImages[kafka]
  const [project, sandbox] = [`drawn-${seed}`, createDockerSandbox()]
  const free = await findFreePorts(4)
  const [published, decoy] = [free.slice(0, 2), free.slice(2)]
  const write = (name: string, drawn: Traits, ports: readonly number[]) => {
    const servers = drawServers(seed, drawn, { published: ports, decoy }, generateClusterId())
    return writeProject({ seed, traits: drawn, project: name, servers, baseImage }, sandbox.home)
  }
  const own = await write(project, traits, published)
  const all = traits.neighbour ? [own, await write(`${project}-dev`, { ...traits, ...NEIGHBOUR_TRAITS }, decoy)] : [own]
  // No flag shortens the minute that a recovery watches the cluster. This file says only that, and the project.
  const config = path.join(sandbox.home, 'short-stability.json')
  const cluster = { platform: { docker: { project } }, stability: { interval: '1s' } }
  writeFileSync(config, JSON.stringify({ clusters: { [project]: cluster } }))
  const shorten = (arg: string) => (arg === '--project' ? ['--config', config, '--cluster'] : arg)
  const running = {
    ...own,
    flags: ['--project', project],
    cluster: project,
    rebuildFlags: ['--deployment', own.file],
    kdr: (args) => sandbox.kdr(args[0] === 'recover' ? args.flatMap(shorten) : args),
    remove: async () => void (await Promise.all(all.map((each) => each.remove())).finally(sandbox.clear)),
  } satisfies RunningDeployment
  try {
    for (const each of all) await each.up()
    for (const each of all) await each.waitForBrokers(each.brokers)
    // The brokers create it, which saves a JVM.
    await own.kcat(`-L -t ${TOPIC} -X allow.auto.create.topics=true`)
    return running
  } catch (error) {
    await running.remove()
    throw error
  }
}

/** `fixed` replaces drawn traits. */
export const generateDeployment = (seed: number, fixed: Partial<Traits> = {}) => {
  const traits = { ...drawTraits(seed), ...fixed }
  const services = drawServices(seed, traits)
  const described = Object.entries(traits).map((pair) => pair.join(': '))
  return {
    name: `seed ${seed} (${described.join(', ')})`,
    brokers: services.filter(({ roles }) => roles.includes('broker')).map(({ service }) => service),
    voters: services.slice(0, 1).map(({ service }) => service),
    start: () => startGenerated(seed, traits),
  }
}
