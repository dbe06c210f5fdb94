// Runs the whole command line on simulated clusters, with a real store folder. Only the opening of a cluster is
// replaced.
import { EventEmitter } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import { beforeAll } from 'vitest'
import type { ChosenCluster, World } from '../../src/operations/world.ts'
import { expectPastableCommands } from '../helpers/pasted-commands.ts'
import { createTestFolder } from '../helpers/temp-folder.ts'

/** These load late, so that a test file can replace a module first. */
const loadModules = async () => ({
  ...(await import('../../src/cli/main.ts')),
  ...(await import('../../src/adapters/simulated/open.ts')),
  ...(await import('../../src/adapters/system/file-reader.ts')),
  ...(await import('../../src/survey/observe.ts')),
})
type Modules = Awaited<ReturnType<typeof loadModules>>
type WorldOptions = Partial<Parameters<Modules['createSimWorld']>[0]>

/** Call it at the top of a file. Each test calls the result with the names of its configured clusters. */
export const useCommandLine = () => {
  let modules: Modules
  const clusters = new Map<string, ReturnType<Modules['startProcessLife']>>()

  const composeWorld = async (chosen: ChosenCluster, access: string): Promise<World> => {
    const life = clusters.get(chosen.name)
    if (life === undefined) throw new Error(`${chosen.name} is not deployed`)
    const { ports, write, endpoints, lock, zookeeperServers: zookeeper } = life
    return {
      ...chosen,
      endpoints,
      lock,
      ports: { ...ports, files: modules.createFileReader() },
      write: access === 'write' ? write : null,
      observe: modules.createSurveyTaker(ports, { endpoints, zookeeper, deadline: 8000 }),
      surveyTimeout: 8000,
      close: async () => {},
    }
  }

  beforeAll(async () => {
    modules = await loadModules()
  })

  return (names: readonly string[] = ['prod']) => {
    clusters.clear()
    const home = createTestFolder('command-line')
    const [store, config] = [join(home, 'store'), join(home, 'kdr.yaml')]
    const settings = { platform: { process: { state: 'none.json' } }, kafka: { bootstrap: ['127.0.0.1:1'] } }
    mkdirSync(store)

    /** Starts a cluster on empty disks, in place of the one with its name. */
    const deploy = (options: WorldOptions = {}, host = '127.0.0.1') => {
      const begins = Math.max(Date.now(), ...[...clusters.values()].map(({ ports }) => ports.clock.now() + 60_000))
      const world = modules.createSimWorld({ seed: 1, mode: 'zookeeper', cluster: 'prod', begins, ...options })
      for (const node of world.cluster.brokers)
        Object.assign(node, { address: node.address.replace('127.0.0.1', host) })
      const life = modules.startProcessLife(world)
      clusters.set(options?.cluster ?? 'prod', life)
      return { ...life, state: world.cluster }
    }

    let signals = new EventEmitter()
    /**
     * `screen` has both output streams, and `text` has them on one line. Each `machine` has journals of its own. The
     * operator presses Ctrl-C as soon as the screen matches `until`.
     */
    const kdr = async (line: string, machine = 'laptop', until?: RegExp) => {
      const result = { code: 0, out: '', text: '' }
      const [stdin, stdout, stderr] = [new PassThrough(), new PassThrough(), new PassThrough()]
      stdout.on('data', (chunk) => {
        result.out += chunk
      })
      for (const stream of [stdout, stderr])
        stream.on('data', (chunk) => {
          result.text += chunk
          if (!until?.test(result.text)) return
          until = undefined
          signals.emit('SIGINT', 'SIGINT')
        })
      const env = {
        HOME: home,
        XDG_STATE_HOME: join(home, machine),
        KDR_CONFIG: config,
        DOCKER_HOST: `unix://${join(home, 'no-docker.sock')}`,
      }
      const exit = (code: number) => {
        result.code = code
      }
      const host = Object.assign(new EventEmitter(), { stdin, stdout, stderr, env, exit })
      signals = host
      await modules.start(['node', 'kdr', ...line.split(' ')], host as unknown as NodeJS.Process, { composeWorld })
      // Backups are named by the second.
      for (const { ports } of clusters.values()) await ports.clock.sleep(2000)
      if (!/ (-o|--output|--help|--offline)\b|^(show|runs report|readiness install)/.test(line))
        expectPastableCommands(result.text.split('\n'))
      return { ...result, screen: result.text, text: result.text.replaceAll(/\s+/g, ' ') }
    }
    /** Gives every cluster these further keys. */
    const configure = (more: object = {}) =>
      writeFileSync(
        config,
        JSON.stringify({
          default: names[0],
          clusters: Object.fromEntries(names.map((name) => [name, { ...settings, ...more }])),
          backup: { store, shareRuns: false },
        }),
      )
    configure()
    /** Puts an earlier deployment back in its place. */
    const select = (life: ReturnType<typeof deploy>) => void clusters.set('prod', life)
    return { store, deploy, select, kdr, configure, pressCtrlC: () => signals.emit('SIGINT', 'SIGINT') }
  }
}
