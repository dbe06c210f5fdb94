// What kdr wrote at 1cfabf4 opens in this one, whole, and its open runs go on.
import { mkdtempSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, describe, expect, it } from 'vitest'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import { createFileRunStore, installJournal } from '../../src/adapters/system/run-store.ts'
import { listSavedSurveys, readSavedSurvey } from '../../src/backup/saved-surveys.ts'
import { toRunListJson } from '../../src/cli/commands/runs/list.ts'
import { resolveBackupName } from '../../src/cli/wiring/backup-store.ts'
import type { JournalLine } from '../../src/engine/journal.ts'
import { executeRun } from '../../src/engine/runner.ts'
import { isHarmlessEffect } from '../../src/engine/step.ts'
import { readRunSummary } from '../../src/report/history.ts'
import { readBookmarks } from '../../src/survey/mirror/bookmarks.ts'
import { readPairRecord } from '../../src/survey/pair/record.ts'
import { createRoom, makeLampRunbook, switchOn, verifyLight } from '../helpers/lamps.ts'
import { createMemoryStore, type MemoryStore } from '../helpers/memory-store.ts'
import { createTeamMachine } from '../helpers/team.ts'
import { openSimulation } from '../simulated/harness.ts'
import { appendRecord } from '../simulated/pair-mirror.ts'
import { composeRestore, dumpPartition, signal } from '../simulated/restore-setup.ts'
import { RUNBOOK_CASES } from '../simulated/runbook-cases.ts'
import { unpackReleasedSamples } from './release-samples.ts'

const released = unpackReleasedSamples('1cfabf4')
afterAll(released.remove)
const at = (...path: readonly string[]) => join(released.folder, ...path)
const readLines = (...path: readonly string[]) =>
  readFileSync(at(...path), 'utf8')
    .split('\n')
    .slice(0, -1)

const fillStore = (store: MemoryStore, folder: string): MemoryStore => {
  store.objects.clear()
  for (const entry of readdirSync(folder, { withFileTypes: true }))
    if (entry.isFile()) store.objects.set(entry.name, readFileSync(join(folder, entry.name)))
  return store
}

it('restores exactly the records and offsets that kdr protect has saved', async () => {
  const store = fillStore(createMemoryStore(), at('store'))
  const target = openSimulation({ mode: 'kraft', topics: [], begins: Date.parse('2026-12-27T09:00:00Z') })
  const name = await resolveBackupName(store, 'latest', signal)
  const result = await executeRun(composeRestore(target, store, { name }).deps)
  expect(result.exit, result.why).toBe('ok')
  const records: string[] = []
  for (const { topic, index } of target.world.partitions().filter((each) => !each.topic.name.startsWith('__')))
    for (const line of (await dumpPartition(target, topic.name, index)).slice(1))
      records.push([topic.name, index, ...line.split(' ').slice(1, -1)].join(' '))
  expect(records.sort()).toEqual(readLines('records.txt').sort())
  const [billing] = await target.ports.backup.groupOffsets(['billing'], signal)
  expect(billing?.offsets.map(({ offset }) => offset)).toEqual([7n, 7n])
})

it('reads the surveys', async () => {
  const store = openDirectoryStore({ path: at('store') })
  const surveys = await Promise.all(
    (await listSavedSurveys(store, signal)).map(({ name }) => readSavedSurvey(store, name, signal)),
  )
  expect(surveys.map(({ cluster }) => cluster)).toEqual(Array(6).fill('rel'))
})

it('shows an incomplete recovery with the exit code of its process, not that of its journal', () => {
  const summary = readRunSummary(createFileRunStore(released.folder), '20260115-030006-topic-e32cff')
  expect(summary.lines.at(-1)).toMatchObject({ exitCode: 0 })
  expect(toRunListJson(summary)).toMatchObject({
    exitCode: 20,
    result: 'recovered, the restore is incomplete',
    verdict: { shortfalls: [{ what: expect.stringContaining('at least 500') }] },
  })
})

it('keeps the lock of a killed run in the store, and lets a colleague finish the run', async () => {
  const room = createRoom('hall', 'stairs')
  const runbook = makeLampRunbook(switchOn(room, 'hall'), switchOn(room, 'stairs'), verifyLight('stairs'))
  const bob = createTeamMachine({ home: released.folder, where: at('team') }, 'bob')
  expect((await (await bob.run(room, runbook)).result).exit).toBe('locked')
  const { result } = await bob.run(room, runbook, { resume: '20261227-115501-lights-fe1dda' })
  expect([(await result).outcome, room.switched]).toEqual(['recovered', ['stairs']])
})

it('reads the record and the bookmarks of a pair', async () => {
  const { state, ports } = openSimulation({ mode: 'kraft', ids: [1], combined: 1, topics: [] })
  for (const { topic, key, value } of JSON.parse(readFileSync(at('pair-topics.json'), 'utf8')))
    appendRecord(state, topic, 0, key, value)
  const side = { alias: 'b', cluster: 'west', ports } as Parameters<typeof readPairRecord>[0]
  expect(await readPairRecord(side, { alias: 'a' }, signal)).toMatchObject({ active: 'b' })
  const groups = [
    { group: 'audit', offset: 11n },
    { group: 'billing', offset: 57n },
  ]
  expect(
    await readBookmarks(ports, { source: 'a', target: 'b', policy: 'identity', separator: '.' }, signal),
  ).toMatchObject({ value: { partitions: [{ groups }, { groups }] } })
})

describe.each(readdirSync(at('open')))('an open run of %s', (id) => {
  const texts = readLines('open', id, 'journal.ndjson')
  const changes = texts
    .map((text) => JSON.parse(text) as JournalLine)
    .filter((line) => line.type === 'step.intent' || line.type === 'step.settled')
    .filter(({ effect }) => !isHarmlessEffect(effect))

  it.each([
    ['before its first', changes[0]!],
    ['after its last', changes.at(-1)!],
  ])('resumes if it was killed %s change', async (_, { type, key, seq }) => {
    const incident = await RUNBOOK_CASES.find((each) => each.id === id)!.open()
    if (incident.backups !== null) fillStore(incident.backups, at('open', id, 'store'))
    // This kdr brings the cluster to the same point. Its journal is then put aside for the old one.
    let takeOver: string | null = null
    const killed = await incident.boot((event) => {
      if (event.type === 'run.started') takeOver = event.run
      return event.type === type && event.key === key
    })
    await expect(executeRun(killed)).rejects.toThrow('killed')
    if (type === 'step.settled') await incident.runClients()
    const [home, { run }] = [mkdtempSync(at('home-')), JSON.parse(texts[0]!)]
    installJournal(home, run, texts.slice(0, seq + 1))
    const result = await executeRun({ ...(await incident.boot()), store: createFileRunStore(home), takeOver }, run)
    expect(result.exit, result.why).toBe('ok')
    if (type === 'step.settled') expect(result.gates).toEqual([])
  })
})
