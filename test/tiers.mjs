// What each tier of the tests needs of the machine: whether it is there, and how CI brings it up.
import { spawn, spawnSync } from 'node:child_process'
import path from 'node:path'

const here = import.meta.dirname
const succeeds = (command, args, env = {}) =>
  spawnSync(command, args, { stdio: 'ignore', env: { ...process.env, ...env } }).status === 0

const findKafkaObstacle = () => {
  // Not Java alone: the corpus of the backups is compiled against the jars of each version.
  if (!succeeds('javac', ['--release', '25', '-version'])) return 'a JDK 25 is not installed'
  return process.env.KAFKA_HOME || succeeds('mvn', ['-version']) ? null : 'neither Maven nor KAFKA_HOME is there'
}

const findChromiumObstacle = () => (succeeds('chromium', ['--version']) ? null : 'chromium is not installed')

const hasCompose = (env) =>
  succeeds('docker', ['compose', 'version'], env) ||
  succeeds('docker-compose', ['version'], env) ||
  succeeds({ ...process.env, ...env }.KDR_DOCKER_COMPOSE ?? 'false', ['version'], env)

const findDockerObstacle = (env) => {
  if (!succeeds('docker', ['version'], env)) return 'no Docker daemon answers (npm run lab:docker -- up)'
  return hasCompose(env) ? findKafkaObstacle() : 'there is no compose CLI (npm run lab:docker -- up)'
}

const DISPOSABLE = 'kdr.dev/disposable'

const findKubernetesObstacle = async (env) => {
  const kubeconfig = env.KUBECONFIG ?? process.env.KUBECONFIG
  if (!kubeconfig) return 'KUBECONFIG names no cluster (npm run lab:kubernetes -- up)'
  try {
    const { CoreV1Api, KubeConfig } = await import('@kubernetes/client-node')
    const config = new KubeConfig()
    config.loadFromFile(kubeconfig)
    const { metadata } = await config.makeApiClient(CoreV1Api).readNamespace({ name: 'default' })
    const marks = { ...metadata?.annotations, ...metadata?.labels }
    if (marks[DISPOSABLE] !== 'true')
      return `the cluster is not marked disposable (kubectl label namespace default ${DISPOSABLE}=true)`
  } catch (error) {
    return `the cluster of ${kubeconfig} does not answer: ${String(error).split('\n')[0]}`
  }
  // Some tests break nodes, and reach only those of the lab.
  return kubeconfig.includes(path.join('kdr', 'kubernetes'))
    ? null
    : 'the tests break nodes, and need the lab (npm run lab:kubernetes -- up)'
}

/**
 * Its standard output; its errors go to ours. Rejects with its exit code and its last errors, for the end of the log.
 */
const runLabScript = (file, ...args) =>
  new Promise((resolve, reject) => {
    const child = spawn(path.join(here, 'lab', file), args, { stdio: ['ignore', 'pipe', 'pipe'] })
    let output = ''
    let errors = ''
    child.stdout.setEncoding('utf8').on('data', (text) => {
      output += text
    })
    child.stderr.setEncoding('utf8').on('data', (text) => {
      errors += text
      process.stderr.write(text)
    })
    child.on('error', reject)
    child.on('close', (code) => {
      if (code === 0) resolve(output.trim())
      else
        reject(
          new Error(`${file} ${args.join(' ')} ended with ${code}: ${errors.trim().split('\n').slice(-3).join(' | ')}`),
        )
    })
  })

/** Up, with what its users need in the environment, or why not. */
const defineLab = (file, toEnv) => ({
  up: async () => {
    try {
      return { env: await toEnv(await runLabScript(file, 'up')) }
    } catch (error) {
      return { why: error.message }
    }
  },
  down: () => runLabScript(file, 'down').catch((error) => console.error(error.message)),
})

const dockerLab = defineLab('docker/daemon', async () => {
  const lines = (await runLabScript('docker/daemon', 'env')).matchAll(/^export (\w+)=(.*)$/gm)
  return Object.fromEntries([...lines].map(([, name, value]) => [name, value.replace(/^(["'])(.*)\1$/, '$2')]))
})

/** Its ssh, which knows the hosts, comes first in PATH. */
const hostsLab = defineLab('hosts/lab', async (output) => ({
  PATH: `${output.split('\n').at(-1)}:${process.env.PATH}`,
}))

const findHostsObstacle = async (env) =>
  (env.PATH ?? process.env.PATH).includes(path.join('kdr', 'hosts', 'bin'))
    ? findKafkaObstacle()
    : 'no hosts are there: test/lab/hosts/lab up, then put the folder that it prints first in PATH'

const kubernetesLab = defineLab('kubernetes/lab', async (output) => ({
  KUBECONFIG: output
    .split('\n')
    .at(-1)
    .replace(/^export KUBECONFIG=/, ''),
}))

export const NEEDS_KAFKA = { findObstacle: findKafkaObstacle }
export const NEEDS_CHROMIUM = { findObstacle: findChromiumObstacle }
export const DOCKER = { findObstacle: findDockerObstacle, lab: dockerLab }
export const HOSTS = { findObstacle: findHostsObstacle, lab: hostsLab }
export const KUBERNETES = {
  findObstacle: findKubernetesObstacle,
  lab: kubernetesLab,
  cleanUp: () => runLabScript('kubernetes/lab', 'clean').catch((error) => console.error(error.message)),
}
