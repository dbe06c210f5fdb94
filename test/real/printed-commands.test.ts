// Kafka's own tools take every command that kdr prints for people, with a login and without. No broker is needed: each
// tool reads all its arguments, then refuses the address.
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { withCommandConfig } from '../../src/cli/wiring/compose-world.ts'
import { executeRun } from '../../src/engine/runner.ts'
import { ensureKafkaJars, requireJava } from '../../src/lab/kafka-runtime.ts'
import { getToolClasses, KAFKA_RELEASES } from '../../src/lab/versions.ts'
import { completeToolArgs, formatToolInput } from '../../src/model/kafka-tools.ts'
import { STANDARD_ASPECTS } from '../../src/model/survey.ts'
import type { PlatformCommands } from '../../src/ports/platform.ts'
import type { ReadPorts } from '../../src/ports/world.ts'
import { SCENARIOS } from '../../src/scenarios/index.ts'
import { loadRunbook } from '../../src/scenarios/shared/scenario.ts'
import { listManualCommands } from '../../src/scenarios/verify/report.ts'
import { createMemoryStore } from '../helpers/memory-store.ts'
import { KDR_CACHE_FOLDER } from '../lab/real-lab.ts'
import { composeRun, openSimulation } from '../simulated/harness.ts'
import { backUpSimulation, composeRestore, openSourceCluster } from '../simulated/restore-setup.ts'

const NOWHERE = '127.0.0.1:1x'
const REFUSES_ADDRESS = /Invalid url in bootstrap.servers|valid host:port/
const folder = mkdtempSync(path.join(tmpdir(), 'kdr-printed-'))
const login = path.join(folder, 'client.properties')
writeFileSync(login, '')
afterAll(() => rmSync(folder, { recursive: true, force: true }))

/** One command of each form: the same options with other values count once. */
const printed = new Map<string, readonly string[]>()
const keep: PlatformCommands['kafka'] = (tool, args, input) => {
  const words = [tool, ...completeToolArgs(tool, args, NOWHERE)]
  const form = words.filter((word, at) => at === 0 || word.startsWith('--')).join(' ')
  if (printed.has(form)) return words.join(' ')
  const file = path.join(folder, `input-${printed.size}`)
  if (input !== undefined) writeFileSync(file, formatToolInput(input))
  printed.set(
    form,
    words.map((word) => (word === '/dev/stdin' ? file : word)),
  )
  return words.join(' ')
}

const listening = (ports: ReadPorts): ReadPorts => {
  const commands = withCommandConfig(
    { ...ports.platform.commands, kafka: keep },
    { tls: null, sasl: {} as never, bootstrap: [], commandConfig: login },
  )
  return { ...ports, platform: { ...ports.platform, commands } }
}

const recoverAll = async (): Promise<void> => {
  for (const entry of SCENARIOS.filter(({ rebuilds }) => rebuilds !== true))
    for (const mode of ['zookeeper', 'kraft'] as const)
      for (const fault of openSimulation().faults.supported.filter((each) => each in entry.drill.faults)) {
        const simulation = openSimulation({ mode, registries: 2 })
        const broken = await simulation.faults.inject(fault, {}, new AbortController().signal).catch(() => null)
        if (broken !== null)
          await executeRun(
            composeRun(simulation, { scenario: await loadRunbook(entry), ports: listening(simulation.ports) }).deps,
          )
      }
}

const restore = async (): Promise<void> => {
  const store = createMemoryStore()
  const name = await backUpSimulation(await openSourceCluster(), store)
  const empty = openSimulation({ topics: [], groups: [] })
  const { deps } = composeRestore(empty, store, { name })
  expect((await executeRun({ ...deps, ports: listening(empty.ports) })).outcome).toBe('recovered')
}

const verify = async (): Promise<void> => {
  const { ports, endpoints } = openSimulation({ mode: 'kraft' })
  const now = await composeRun(openSimulation({ mode: 'kraft' })).deps.observe(
    STANDARD_ASPECTS,
    null,
    new AbortController().signal,
  )
  const about = { now, commands: listening(ports).platform.commands, options: { endpoints } as never }
  for (const id of ['quorum', 'under-min-isr', 'disk', 'canary', 'lag', 'group-state', 'throughput'])
    listManualCommands(id, about)
}

it.each(['3.5', '4'] as const)('prints only commands whose options the tools of Kafka %s accept', async (version) => {
  if (printed.size === 0) await Promise.all([recoverAll(), restore(), verify()])
  const classes = getToolClasses(KAFKA_RELEASES[version])
  const all = [...printed.values()].filter(([tool]) => tool !== 'zookeeper-shell')
  expect(all.length).toBeGreaterThan(30)
  const input = all
    .map(([tool = '', ...args]) => [classes[tool] ?? `no class of ${tool}`, ...args].join('\t'))
    .join('\n')
  const quiet = { progress: () => {}, signal: new AbortController().signal }
  const jars = await ensureKafkaJars(
    KAFKA_RELEASES[version],
    KDR_CACHE_FOLDER,
    process.env['KAFKA_HOME'] ?? null,
    quiet,
  )
  const said = execFileSync(
    await requireJava(),
    ['-cp', path.join(jars, '*'), path.join(import.meta.dirname, 'tools', 'Accepts.java')],
    {
      input,
      encoding: 'utf8',
    },
  )
  const answers = said.trimEnd().split('\n')
  expect(answers).toHaveLength(all.length)
  expect(
    all.flatMap((words, at) =>
      REFUSES_ADDRESS.test(answers[at] ?? '') ? [] : [`${words.join(' ')}: ${answers[at]?.slice(0, 300)}`],
    ),
  ).toEqual([])
})
