// What each tier of the tests needs of the machine: whether it is there, and how CI brings it up.
import { spawn, spawnSync } from 'node:child_process'
import path from 'node:path'

const here = import.meta.dirname
const runs = (command, args, env = {}) => spawnSync(command, args, { stdio: 'ignore', env: { ...process.env, ...env } }).status === 0

export const kafkaReason = () => {
  // Not Java alone: the corpus of the backups is compiled against the jars of each version.
  if (!runs('javac', ['-version'])) return 'a JDK 17 is not installed'
  return process.env.KAFKA_HOME || runs('mvn', ['-version']) ? null : 'neither Maven nor KAFKA_HOME is there'
}

export const chromiumReason = () => (runs('chromium', ['--version']) ? null : 'chromium is not installed')

const hasCompose = (env) =>
  runs('docker', ['compose', 'version'], env) ||
  runs('docker-compose', ['version'], env) ||
  runs({ ...process.env, ...env }.KDR_DOCKER_COMPOSE ?? 'false', ['version'], env)

export const dockerReason = (env) => {
  if (!runs('docker', ['version'], env)) return 'no Docker daemon answers (npm run lab:docker -- up)'
  return hasCompose(env) ? kafkaReason() : 'there is no compose CLI (npm run lab:docker -- up)'
}

const DISPOSABLE = 'kdr.dev/disposable'

export const kubernetesReason = async (env) => {
  const kubeconfig = env.KUBECONFIG ?? process.env.KUBECONFIG
  if (!kubeconfig) return 'KUBECONFIG names no cluster (npm run lab:kubernetes -- up)'
  try {
    const { CoreV1Api, KubeConfig } = await import('@kubernetes/client-node')
    const config = new KubeConfig()
    config.loadFromFile(kubeconfig)
    const { metadata } = await config.makeApiClient(CoreV1Api).readNamespace({ name: 'default' })
    const marks = { ...metadata?.annotations, ...metadata?.labels }
    if (marks[DISPOSABLE] !== 'true') return `the cluster is not marked disposable (kubectl label namespace default ${DISPOSABLE}=true)`
  } catch (error) {
    return `the cluster of ${kubeconfig} does not answer: ${String(error).split('\n')[0]}`
  }
  return null
}

/** For tests that break nodes: only those of the lab can be reached. */
export const kubernetesLabReason = async (env) => {
  const inLab = (env.KUBECONFIG ?? process.env.KUBECONFIG ?? '').includes(path.join('kdr', 'kubernetes'))
  return (await kubernetesReason(env)) ?? (inLab ? null : 'they break nodes, and need the lab (npm run lab:kubernetes -- up)')
}

/** Its standard output; its errors go to ours. Rejects with its exit code and its last errors, for the end of the log. */
const script = (file, ...args) =>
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
      else reject(new Error(`${file} ${args.join(' ')} ended with ${code}: ${errors.trim().split('\n').slice(-3).join(' | ')}`))
    })
  })

/** Up, with what its users need in the environment, or why not. */
const lab = (file, envOf) => ({
  up: async () => {
    try {
      return { env: await envOf(await script(file, 'up')) }
    } catch (error) {
      return { why: error.message }
    }
  },
  down: () => script(file, 'down').catch((error) => console.error(error.message)),
})

export const dockerLab = lab('docker/daemon', async () => {
  const lines = (await script('docker/daemon', 'env')).matchAll(/^export (\w+)=(.*)$/gm)
  return Object.fromEntries([...lines].map(([, name, value]) => [name, value.replace(/^(["'])(.*)\1$/, '$2')]))
})

/** Its ssh, which knows the hosts, comes first in PATH. */
export const hostsLab = lab('hosts/lab', async (output) => ({ PATH: `${output.split('\n').at(-1)}:${process.env.PATH}` }))

export const hostsReason = async (env) =>
  (env.PATH ?? process.env.PATH).includes(path.join('kdr', 'hosts', 'bin'))
    ? kafkaReason()
    : 'no hosts are there: test/lab/hosts/lab up, then put the folder that it prints first in PATH'

export const kubernetesLab = lab('kubernetes/lab', async (output) => ({
  KUBECONFIG: output
    .split('\n')
    .at(-1)
    .replace(/^export KUBECONFIG=/, ''),
}))
