// The survey that a run saves: complete for any secrets, and never missing without a message.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { createFileRunStore } from '../../../src/adapters/system/run-store.ts'
import { parseSavedSurvey } from '../../../src/backup/store/saved-surveys.ts'
import { createRedactor, REDACTED } from '../../../src/engine/redact.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { serializeSavedSurvey } from '../../../src/model/saved-survey.ts'
import { createBaselineCapture } from '../../../src/operations/saved-survey.ts'
import type { ReadWorld } from '../../../src/ports/world.ts'
import { saveNodeEvidence } from '../../../src/steps/outage/evidence.ts'
import { takeSavedSurvey } from '../../../src/survey/saved-survey.ts'
import { formatInstant, seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { withKafkaDelays } from '../../helpers/slow-ports.ts'
import { makeHealthySurvey } from '../../helpers/survey.ts'
import { createSuiteFolder } from '../../helpers/temp-folder.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { openSourceCluster } from '../restore-setup.ts'

const root = createSuiteFolder('save-survey')

it('keeps topic names and numbers that happen to equal a secret in a saved cluster state, and redacts secrets in its errors', async () => {
  const cluster = await openSourceCluster()
  const survey = await takeSavedSurvey(cluster.ports, { cluster: 'simulated', timeout: seconds(60) }, NO_ABORT)
  const redact = createRedactor([
    'orders',
    'hunter22',
    formatInstant(survey.takenAt).slice(0, 4),
    String(survey.columns.lastTimestamp.find((at) => at !== null)).slice(0, 5),
  ])
  const baseline = async () => serializeSavedSurvey({ ...survey, missing: ['login hunter22 failed'] })
  const { run } = await executeRun(composeRun(cluster, { store: createFileRunStore(root), redact, baseline }).deps)
  const text = readFileSync(join(root, 'runs', run, 'evidence', 'saved-survey.json'), 'utf8')
  expect(parseSavedSurvey(text, 'x')).toEqual({ ...survey, missing: [`login ${REDACTED} failed`] })
})

it('keeps the field names of earlier releases for a node in the evidence files of a run', async () => {
  const files = new Map<string, string>()
  const { clock } = openSimulation({}).ports
  const world = { clock, survey: async () => makeHealthySurvey(), saveEvidence: files.set.bind(files) }
  await saveNodeEvidence(world as unknown as ReadWorld, [])
  const [node] = JSON.parse(files.get('survey.json') ?? '').members.value
  expect(node).toMatchObject({ revives: 'never', node: { value: 'laptop' } })
})

it("says in the journal that the cluster's state could not be saved before the run", async () => {
  const cluster = await openSourceCluster()
  const baseline = () => Promise.reject(new Error('no broker answered'))
  const { deps, events } = composeRun(cluster, { baseline })
  await executeRun(deps)
  expect(events).toContainEqual(
    expect.objectContaining({ type: 'note', text: expect.stringContaining('was not saved before the run') }),
  )
})

it.each([
  ['waits longer to read the state of a large cluster', 10_000, {}, true],
  ['gives up reading the state of a small cluster that answers late', 3, {}, false],
  ["waits for the cluster's state as long as --timeout says", 3, { timeout: seconds(30) }, true],
  ["waits for the cluster's state no longer than --timeout says", 10_000, { timeout: seconds(9) }, false],
])('%s', async (_, partitions, chosen, saved) => {
  const cluster = openSimulation()
  const large = openSimulation({ topics: [{ name: 'orders', partitions, configs: {} }], groups: [] }).ports
  // The run is about a small cluster, so that only the saved survey takes long.
  const seen = await large.backup.topics(null, NO_ABORT)
  const ports = { ...cluster.ports, backup: { ...cluster.ports.backup, topics: async () => seen } }
  const baseline = createBaselineCapture({
    name: 'simulated',
    ports: withKafkaDelays(ports, { offsets: seconds(5.5) }),
    ...chosen,
  })
  const { deps, events } = composeRun(cluster, { baseline })
  await executeRun(deps)
  expect(events.some((event) => event.type === 'evidence.kept' && event.file.endsWith('saved-survey.json'))).toBe(saved)
})

it('names the extended timeout in the error if reading the state of a large cluster times out', async () => {
  const { ports } = openSimulation({ topics: [{ name: 'orders', partitions: 4000, configs: {} }], groups: [] })
  const taking = takeSavedSurvey(
    withKafkaDelays(ports, { offsets: seconds(60) }),
    { cluster: 'simulated', timeout: seconds(8) },
    NO_ABORT,
  )
  await expect(taking).rejects.toThrow(/^no answer within 9\.\d s$/)
})

it('looks up no offset by time for a state that is saved every minute', async () => {
  const { ports } = await openSourceCluster()
  const kinds = new Set<string>()
  const offsets: typeof ports.kafka.offsets = (query, ...rest) => {
    kinds.add(query.kind)
    return ports.kafka.offsets(query, ...rest)
  }
  const request = { cluster: 'simulated', timeout: seconds(60), isMinutely: true }
  const { takenAt, columns } = await takeSavedSurvey(
    { ...ports, kafka: { ...ports.kafka, offsets } },
    request,
    NO_ABORT,
  )
  expect([...kinds].sort()).toEqual(['high-watermark', 'last-stable', 'log-start'])
  // No record below the high watermark is newer than the time that stands for it.
  const times = columns.lastTimestamp.filter((_, at) => (columns.highWatermark[at] ?? 0n) > 0n)
  expect(Math.min(...times.map(Number))).toBeGreaterThanOrEqual(takenAt)
  expect(times).not.toEqual([])
})
