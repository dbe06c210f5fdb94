// Starts a compose file of the corpus in a folder of its own, and breaks it with the docker command.

import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { runProgramOrThrow } from '../../../src/adapters/system/programs.ts'
import type { LabVersion } from '../../../src/model/lab.ts'
import { createDockerSandbox } from '../../docker/harness.ts'
import { findFreePorts } from '../../real/harness.ts'
import type { Deployment, RunningDeployment } from '../deployment.ts'
import { openComposeProject } from './compose-project.ts'
import { expectFewInspects } from './count-inspects.ts'
import { buildRegistryImage, buildVendorImage, docker, type Vendor } from './images.ts'

/** Its nodes are named by their services, and its compose file is NAME.yaml. */
interface ComposeRow extends Omit<Deployment, 'start'> {
  readonly vendor: Vendor
  readonly kafka: LabVersion
  /** Of a plain listener of the first broker. */
  readonly port: number
  /** The user sets IMAGE only to build the cluster, so compose cannot read the file at other times. */
  readonly hidesImage?: boolean
}

const CERTIFICATE_ARGS = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=kafka -keyout -'

/** Returns the compose file. */
const writeProjectFolder = async (row: ComposeRow, folder: string, image: string): Promise<string> => {
  const file = path.join(folder, 'compose.yaml')
  mkdirSync(path.join(folder, 'secrets'), { recursive: true })
  copyFileSync(path.join(import.meta.dirname, `${row.name}.yaml`), file)
  copyFileSync(path.join(import.meta.dirname, 'small.env'), path.join(folder, 'small.env'))
  const pem = await runProgramOrThrow('openssl', CERTIFICATE_ARGS.split(' '), {})
  writeFileSync(path.join(folder, 'secrets', 'broker.pem'), pem)
  const variables = (await findFreePorts(row.brokers.length)).map((port, at) => `PORT_${at + 1}=${port}`)
  if (!row.hidesImage) variables.push(`IMAGE=${image}`)
  if (readFileSync(file, 'utf8').includes('REGISTRY_IMAGE'))
    variables.push(`REGISTRY_IMAGE=${await buildRegistryImage(row.kafka)}`)
  writeFileSync(path.join(folder, '.env'), variables.join('\n'))
  return file
}

const startComposeRow = async (row: ComposeRow) => {
  const image = await buildVendorImage(row.vendor, row.kafka)
  const project = `corpus-${row.name}`
  const sandbox = createDockerSandbox()
  const file = await writeProjectFolder(row, path.join(sandbox.home, project), image)
  const [service = ''] = row.brokers
  const client = { service, bootstrap: `${service}:${row.port}` }
  const opened = await openComposeProject(project, file, client, { IMAGE: image })
  const { compose, waitForBrokers, createTopic } = opened
  /** Compose removes no anonymous volume that an earlier container has left. */
  const leftVolumes: string[] = []
  const destroy = async () => void (await compose(['down', '--volumes', '--timeout', '0']))
  const running = {
    flags: ['--project', project],
    cluster: project,
    rebuildFlags: ['--deployment', file],
    kdr: (args) => {
      if (args.includes(file)) return sandbox.kdr(args, { env: { IMAGE: image } })
      if (args[0] !== 'diagnose') return sandbox.kdr(args)
      const relay = path.join(sandbox.home, 'relay.sock')
      return expectFewInspects(relay, (host) => sandbox.kdr(args, { env: { DOCKER_HOST: host } }))
    },
    ...opened,
    destroy,
    remove: async () => {
      await destroy().finally(sandbox.clear)
      for (const name of leftVolumes) await docker('volume', 'rm', '--force', name)
    },
  } satisfies RunningDeployment
  try {
    await destroy()
    await compose(['up', '--detach'])
    await waitForBrokers(row.brokers.length)
    await createTopic(row.brokers.length)
    return { ...running, leftVolumes }
  } catch (error) {
    await running.remove()
    throw error
  }
}

export const defineComposeDeployment = (row: ComposeRow) => ({ ...row, start: () => startComposeRow(row) })
