// An open run of `kdr recover topic` from 0.10.0, whose targets had one topic instead of a list, resumes in this kdr.
// 0.10.0 recorded each run on its simulated cluster, and `result.json` has what it left when nothing stopped it. With
// KDR_KILLS=all, each run is cut at every journal line and after every write.
import { join } from 'node:path'
import { afterAll, describe, expect, it } from 'vitest'
import type { RunDeps } from '../../src/engine/interaction.ts'
import { readJournal } from '../../src/engine/journal.ts'
import { executeRun } from '../../src/engine/runner.ts'
import { topicScenario } from '../../src/scenarios/topic/index.ts'
import { readRecordedCuts } from './recorded-runs.ts'
import { unpackReleasedSamples } from './release-samples.ts'
import { readRecordedWrites } from './samples.suite.ts'
import { openTopicCase, TOPIC_CASES } from './topic-cases.ts'

const released = unpackReleasedSamples('0.10.0-open-topics')
afterAll(released.remove)

const CUTS = [
  'step.settled find-topic',
  'step.settled plan-topic',
  'produceRaw in load-data',
  'step.settled report-restore',
]

describe.each(TOPIC_CASES)('an open recovery of the topic in the case $id', (incident) => {
  const folder = join(released.folder, incident.id)
  const { run, cuts, replay } = readRecordedCuts(folder, CUTS)

  it.each(cuts)('ends with the records and offsets of 0.10.0, after line $lines ($name)', async (cut) => {
    const { shop, flags } = await openTopicCase(incident)
    const deps = (await shop.compose(topicScenario, flags)).deps as RunDeps<unknown>
    const store = await replay({ deps, clusters: [shop.simulation.state], backups: shop.store }, cut)

    const acls = structuredClone(shop.simulation.state.security.acls)

    const result = await executeRun({ ...deps, store }, run)

    expect(result.exit, result.why).toBe('ok')
    const unread = { billing: await shop.listUnread('billing'), slow: await shop.listUnread('slow') }
    const [recorded] = readRecordedWrites(join(folder, 'result.json')) as unknown as [{ unread: typeof unread }]
    // Unless 0.10.0 has planned its offsets already, no group is placed beyond the first appended record.
    const resumed = readJournal(store.find(run)).lines.slice(cut.lines)
    const isPlacedNow = resumed.some((line) => line.type === 'step.settled' && line.step === 'map-groups')
    const repeated = isPlacedNow && incident.repeated ? { billing: incident.repeated.toSorted() } : {}
    expect({ records: await shop.read(), unread }).toEqual({ ...recorded, unread: { ...recorded.unread, ...repeated } })
    expect((await shop.readKeys()).flat().sort()).toEqual(incident.keys.toSorted())
    expect(shop.simulation.state.security.acls).toEqual(acls)
    const notes = readJournal(store.find(run)).lines.flatMap((line) => (line.type === 'note' ? [line.text] : []))
    expect(notes.filter((text) => text.includes('deciding again'))).toEqual([])
  })
})
