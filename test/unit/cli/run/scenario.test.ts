// A resumed run has the options that it began with, although its journal has no secrets.
import { expect, it } from 'vitest'
import { pickStartFlags, validateScenarioFlags } from '../../../../src/cli/run/scenario.ts'
import {
  type ClusterSettings,
  DEFAULT_REGISTRY_SETTINGS,
  DEFAULT_STABILITY_WAIT_MS,
} from '../../../../src/config/load.ts'
import { Journal } from '../../../../src/engine/journal.ts'
import { encodeJournalValue } from '../../../../src/engine/journal-values.ts'
import { createRedactor } from '../../../../src/engine/redact.ts'
import { loadRunState } from '../../../../src/engine/runner.ts'
import {
  buildResumedOptions,
  buildScenarioOptions,
  resolveScenario,
} from '../../../../src/operations/recover/options.ts'
import type { RebuildOptions } from '../../../../src/scenarios/shared/scenario.ts'
import { DEFAULT_RESTORE_OPTIONS } from '../../../simulated/restore-setup.ts'
import { createSimulation } from '../../../simulated/simulation.ts'

const REBUILD = {
  deployment: ['/srv/kafka/compose.yaml'],
  applications: [
    { name: 'kafka-ui', health: ['http://ui/health?token=abc123'] },
    { name: 'shop', health: ['http://shop/health'] },
  ],
  event: { url: 'http://shop/events?token=abc123', topic: 'kafka-events' },
}
const settings = (rebuild: ClusterSettings['rebuild']): ClusterSettings => ({
  name: 'prod',
  platform: { kind: 'none' },
  bootstrap: [],
  tls: null,
  sasl: null,
  zookeeper: [],
  connect: null,
  schemaRegistry: DEFAULT_REGISTRY_SETTINGS,
  thresholds: {},
  stabilityInterval: DEFAULT_STABILITY_WAIT_MS,
  ...(rebuild === undefined ? {} : { rebuild }),
  notes: null,
})

/** The options as read from a journal that hides the password `kafka`. */
const journalled = async () => {
  const rebuild: RebuildOptions = {
    ...REBUILD,
    backup: { ...DEFAULT_RESTORE_OPTIONS, store: 's3://kafka-backups/prod' },
    goneNodes: ['kafka2'],
  }
  const options = await buildScenarioOptions(settings(REBUILD), {}, { rebuild })
  const { store, clock } = createSimulation({ seed: 1, mode: 'kraft' })
  const folder = store.create('run-1')
  const journal = new Journal(folder, { clock, redact: createRedactor(['kafka']), events: () => {}, check: () => {} })
  journal.record({
    type: 'run.started',
    schema: 'kdr/events/1',
    run: 'run-1',
    scenario: 'complete-loss',
    title: 'Complete cluster loss',
    cluster: 'prod',
    platform: 'simulated',
    identity: 'prod',
    options: encodeJournalValue(options),
    mode: 'scripted',
    actor: { user: 'ada', host: 'laptop', pid: 1 },
    rtoTargetSeconds: 1,
    rpoTargetRecords: 0,
    rpoTargetSeconds: null,
    pastRunsSeconds: [],
    fence: 1,
    planDigest: '',
  })
  return { options, kept: loadRunState(folder).options, text: folder.read().lines.join() }
}

it('a resumed run takes its options from the journal, except URLs that contain a token, which it reads from the configuration again', async () => {
  const { options, kept, text } = await journalled()
  expect(text).not.toContain('abc123')
  const today = { ...REBUILD, deployment: ['/elsewhere'], applications: REBUILD.applications.toReversed() }
  expect(await buildResumedOptions(kept, settings(today), { rebuilds: true })).toEqual(options)
})

it('kdr refuses to resume a run if a URL is redacted in the journal and is no longer in the configuration', async () => {
  const { kept } = await journalled()
  const gone = buildResumedOptions(kept, settings({ ...REBUILD, event: null }), { rebuilds: true })
  await expect(gone).rejects.toMatchObject({
    code: 'url-lacking',
    message: expect.stringContaining('http://shop/events?token='),
  })
})

it('rejects --no-fence for a scenario that restores no topic, but accepts its default value', () => {
  const validate = (fence: boolean) => () =>
    validateScenarioFlags(resolveScenario('single-broker'), { fence } as object)
  expect(validate(false)).toThrow('--no-fence applies to complete-loss, topic only')
  expect(validate(true)).not.toThrow()
})

it.each([
  ['multi-broker', { maxStarts: 2, parallelPods: true }, '--max-starts 2 --parallel-pods'],
  ['quorum', { maxStarts: 2 }, '--max-starts 2'],
  ['single-broker', {}, ''],
])('plain kdr recover hands %s only the start flags that it takes', (id, options, command) => {
  const given = { maxStarts: 2, parallelPods: true }
  validateScenarioFlags(null, given)
  const picked = pickStartFlags(resolveScenario(id), given)
  expect(picked.options).toStrictEqual(options)
  expect(picked.words.join(' ')).toBe(command)
})
