// Starts a compose file of the corpus in a folder of its own, and breaks it with the docker command.

import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { findComposeCommand } from '../../../src/adapters/docker/compose.ts'
import { runProgramOrThrow } from '../../../src/adapters/system/programs.ts'
import type { LabVersion } from '../../../src/model/lab.ts'
import { minutes } from '../../../src/units.ts'
import { createDockerSandbox } from '../../docker/harness.ts'
import { findFreePorts } from '../../real/harness.ts'
import { waitForValue } from '../../real/waiting.ts'
import { type Deployment, type RunningDeployment, TOPIC } from '../deployment.ts'
import { expectFewInspects } from './count-inspects.ts'
import { buildRegistryImage, buildVendorImage, docker, KCAT, type Vendor } from './images.ts'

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
  const [program = '', ...words] = (await findComposeCommand(process.env)) ?? []
  const compose = (args: readonly string[], input = '') =>
    runProgramOrThrow(program, [...words, '-p', project, '-f', file, ...args], {
      env: { ...process.env, IMAGE: image },
      input,
      timeout: minutes(8),
    })
  const [first = ''] = row.brokers
  const bootstrap = `${first}:${row.port}`
  const kcat = (args: string, input?: string) =>
    compose(['exec', '-T', first, ...KCAT, '-b', bootstrap, '-m', '30', ...args.split(' ')], input)
  const destroy = async () => void (await compose(['down', '--volumes', '--timeout', '0']))
  const findContainers = async (services: readonly string[]) =>
    (await compose(['ps', '--quiet', ...services])).trim().split('\n')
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
    produce: async (values) =>
      void (await kcat(
        `-P -t ${TOPIC} -X enable.idempotence=true -X sticky.partitioning.linger.ms=0`,
        values.join('\n'),
      )),
    consume: async () => (await kcat(`-C -t ${TOPIC} -e -q`)).trim().split('\n'),
    // No restart policy undoes docker kill.
    kill: async (services) => void (await docker('kill', ...(await findContainers(services)))),
    destroy,
    remove: () => destroy().finally(sandbox.clear),
  } satisfies RunningDeployment
  try {
    await destroy()
    await compose(['up', '--detach'])
    const count = row.brokers.length
    const allServe = async () => (await kcat('-L').catch(() => '')).includes(` ${count} brokers:`)
    await waitForValue(`the brokers of ${project} serve`, allServe, { timeout: minutes(8), every: 3000 })
    const create = `--bootstrap-server ${bootstrap} --create --topic ${TOPIC} --partitions 3 --replication-factor ${count}`
    await compose(['exec', '-T', first, 'env', '-u', 'JMX_PORT', 'kafka-topics', ...create.split(' ')])
    return running
  } catch (error) {
    await running.remove()
    throw error
  }
}

export const defineComposeDeployment = (row: ComposeRow): Deployment => ({ ...row, start: () => startComposeRow(row) })
