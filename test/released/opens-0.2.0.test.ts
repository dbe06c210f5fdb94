// What kdr 0.2.0 wrote opens in this one, whole, and its open runs go on.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import { createFileRunStore } from '../../src/adapters/system/run-store.ts'
import { listSavedSurveys, readSavedSurvey } from '../../src/backup/store/saved-surveys.ts'
import { toRunListJson } from '../../src/cli/commands/runs/list.ts'
import { readRunSummary } from '../../src/report/history.ts'
import { readBookmarks } from '../../src/survey/mirror/bookmarks.ts'
import { readPairRecord } from '../../src/survey/pair/record.ts'
import { createRoom, makeLampRunbook, switchOn, verifyLight } from '../helpers/lamps.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { createTeamMachine } from '../helpers/team.ts'
import { openSimulation } from '../simulated/harness.ts'
import { appendRecord } from '../simulated/pair-mirror.ts'
import { unpackReleasedSamples } from './release-samples.ts'
import { testOpenRuns, testProtectedStore } from './samples.suite.ts'

const released = unpackReleasedSamples('0.2.0')
afterAll(released.remove)
const at = (...path: readonly string[]) => join(released.folder, ...path)

testProtectedStore(at, '2026-12-27T09:00:00Z', [7n, 7n])

it('reads the cluster states that an earlier release saved', async () => {
  const store = openDirectoryStore({ path: at('store') })
  const surveys = await Promise.all(
    (await listSavedSurveys(store, NO_ABORT)).map(({ name }) => readSavedSurvey(store, name, NO_ABORT)),
  )
  expect(surveys.map(({ cluster }) => cluster)).toEqual(Array(6).fill('rel'))
})

it('shows an incomplete recovery of an earlier release with exit code 20, although its journal says 0', () => {
  const [store, run] = [createFileRunStore(released.folder), '20260115-030006-topic-e32cff']
  const summary = readRunSummary(store, run)
  expect(store.find(run).read().lines.at(-1)).toContain('"exitCode":0')
  expect(toRunListJson(summary)).toMatchObject({
    exitCode: 20,
    result: 'recovered, the restore is incomplete',
    verdict: { shortfalls: [{ what: expect.stringContaining('at least 500') }] },
  })
})

it('respects the cluster lock that a killed run of an earlier release left in the shared store, and lets a colleague finish that run', async () => {
  const room = createRoom('hall', 'stairs')
  const runbook = makeLampRunbook(switchOn(room, 'hall'), switchOn(room, 'stairs'), verifyLight('stairs'))
  const bob = createTeamMachine({ home: released.folder, where: at('team') }, 'bob')
  expect((await (await bob.run(room, runbook)).result).exit).toBe('locked')
  const { result } = await bob.run(room, runbook, { resume: '20261227-115501-lights-fe1dda' })
  expect([(await result).outcome, room.switched]).toEqual(['recovered', ['stairs']])
})

it('reads the active cluster and the consumer group positions that an earlier release saved for a failover pair', async () => {
  const { state, ports } = openSimulation({ mode: 'kraft', ids: [1], combined: 1, topics: [] })
  for (const { topic, key, value } of JSON.parse(readFileSync(at('pair-topics.json'), 'utf8')))
    appendRecord(state, topic, 0, key, value)
  const side = { alias: 'b', cluster: 'west', ports } as Parameters<typeof readPairRecord>[0]
  expect(await readPairRecord(side, { alias: 'a' }, NO_ABORT)).toMatchObject({ active: 'b' })
  const groups = [
    { group: 'audit', offset: 11n },
    { group: 'billing', offset: 57n },
  ]
  expect(
    await readBookmarks(ports, { source: 'a', target: 'b', policy: 'identity', separator: '.' }, NO_ABORT),
  ).toMatchObject({ value: { partitions: [{ groups }, { groups }] } })
})

testOpenRuns(at, ['failback', 'failover-planned'])
