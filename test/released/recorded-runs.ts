// Replays a run that an earlier release has recorded on the simulated cluster: its journal, and each of its writes to
// the cluster and the backup store. No step of this kdr takes part, so the replay leaves what that release left.
import { existsSync, mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'vitest'
import type { SimCluster } from '../../src/adapters/simulated/cluster.ts'
import { createFileRunStore, installJournal } from '../../src/adapters/system/run-store.ts'
import type { RunEvent } from '../../src/engine/events.ts'
import type { RunDeps } from '../../src/engine/interaction.ts'
import type { JournalLine } from '../../src/engine/journal.ts'
import type { RunStore } from '../../src/ports/run-store.ts'
import { parseInstant, seconds } from '../../src/units.ts'
import type { MemoryStore } from '../helpers/memory-store.ts'
import { KILLS_ALL } from '../helpers/repetitions.ts'
import { readLines, readRecordedWrites } from './samples.suite.ts'

/** A simulated incident as it was before the recorded run began. */
interface RecordedIncident {
  readonly deps: RunDeps<unknown>
  readonly clusters: readonly SimCluster[]
  readonly backups: MemoryStore
}

interface RecordedCall {
  /** How many lines the journal had. 0: the call came before the run. */
  readonly lines: number
  readonly at: number
  /** A path below the result of `listCallTargets`, such as `write.restore.createTopics`. */
  readonly call: string
  readonly args: readonly unknown[]
}

/** The run was killed when it had written so many journal lines, and had made so many calls. */
interface Cut {
  readonly lines: number
  readonly calls: number
  readonly name: string
}

interface ClusterIds {
  readonly clusterId: string
  readonly topics: Readonly<Record<string, string>>
}

/** The simulator draws ids, so the replay sets those that the journal names. */
const setIds = (cluster: SimCluster, { clusterId, topics }: ClusterIds): void => {
  cluster.clusterId = clusterId
  for (const [name, id] of Object.entries(topics)) Object.assign(cluster.topics.get(name)!, { id })
}

const listCallTargets = ({ deps, clusters, backups }: RecordedIncident) => ({
  write: deps.write,
  objects: backups.objects,
  setIds: (index: number, ids: ClusterIds) => setIds(clusters[index]!, ids),
})

const applyCall = (targets: object, { call, args }: RecordedCall): unknown => {
  const path = call.split('.')
  const owner = path.slice(0, -1).reduce((parent, name) => Reflect.get(parent, name), targets)
  return Reflect.apply(Reflect.get(owner, path.at(-1)!), owner, args)
}

const readRunId = (journal: readonly string[]): string => JSON.parse(journal[0]!).run

export const readRecordedRun = (folder: string) => {
  const journal = readLines(join(folder, 'journal.ndjson'))
  const earlierFile = join(folder, 'earlier-journal.ndjson')
  const lines = journal.map((text) => JSON.parse(text) as JournalLine)
  const readCalls = () => readRecordedWrites<RecordedCall>(join(folder, 'writes.ndjson'))
  const calls = readCalls()

  const describeLine = (count: number): string => {
    const line = lines[count - 1]!
    return 'key' in line ? `${line.type} ${line.key}` : line.type
  }
  const afterLines = lines.slice(0, -1).map((_, index) => ({
    lines: index + 1,
    calls: calls.filter((each) => each.lines <= index).length,
    name: describeLine(index + 1),
  }))
  const afterWrites = calls.flatMap(({ lines: count, call }, index) => {
    if (count === 0 || !call.startsWith('write.')) return []
    const hasNewIds = (at: number) => calls[at]?.call === 'setIds'
    let end = index + 1
    while (hasNewIds(end)) end += 1
    return [{ lines: count, calls: end, name: `${call.split('.').at(-1)} in ${describeLine(count).split(' ').at(-1)}` }]
  })

  const installJournals = (count: number): RunStore => {
    const home = mkdtempSync(join(folder, 'home-'))
    const earlier = existsSync(earlierFile) ? [readLines(earlierFile)] : []
    for (const texts of [...earlier, journal.slice(0, count)]) installJournal(home, readRunId(texts), texts)
    return createFileRunStore(home)
  }

  /** Brings the incident to the cut, and returns the run folders as they were then. */
  const replay = async (incident: RecordedIncident, cut: Cut): Promise<RunStore> => {
    const { ports, events } = incident.deps
    const sleepUntil = (time: number) => ports.clock.sleep(Math.max(0, time - ports.clock.now()))
    const targets = listCallTargets(incident)
    // A write may change its arguments, so each replay reads them again.
    const replayed = readCalls().slice(0, cut.calls)
    incident.backups.objects.clear()
    for (let count = 0; count <= cut.lines; count += 1) {
      const line = lines[count - 1]
      if (line !== undefined) {
        await sleepUntil(parseInstant(line.at))
        // The simulated operator moves the clients when the run says so.
        if (line.type === 'phase.started') events(line as RunEvent)
      }
      for (const call of replayed.filter((each) => each.lines === count)) {
        await sleepUntil(call.at)
        await applyCall(targets, call)
      }
    }
    await ports.clock.sleep(seconds(1))
    return installJournals(cut.lines)
  }

  const cuts: readonly Cut[] = [...afterLines, ...afterWrites]
  const end: Cut = { lines: lines.length, calls: calls.length, name: describeLine(lines.length) }
  return { run: readRunId(journal), cuts, end, replay }
}

/**
 * Reads a run with only the named cuts, or with all of them under KDR_KILLS=all. Of several cuts with one name, such as
 * the writes of a load, it takes the middle one.
 */
export const readRecordedCuts = (folder: string, usualCuts: readonly string[]) => {
  const { cuts, ...recorded } = readRecordedRun(folder)
  const findMiddleCut = (name: string) => {
    const named = cuts.filter((cut) => cut.name === name)
    return named[Math.floor(named.length / 2)] ?? expect.fail(`the run has no cut "${name}"`)
  }
  return { ...recorded, cuts: KILLS_ALL ? cuts : usualCuts.map(findMiddleCut) }
}
