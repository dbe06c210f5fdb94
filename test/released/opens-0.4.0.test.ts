import { join } from 'node:path'
import { afterAll, describe, expect, it } from 'vitest'
import type { JournalLine } from '../../src/engine/journal.ts'
import { readTemporaryChanges } from '../../src/engine/left-changes/journal.ts'
import { observeLeftChanges } from '../../src/engine/left-changes/observe.ts'
import { executeRun } from '../../src/engine/runner.ts'
import { hasLoadModeConfigs } from '../../src/model/contents.ts'
import { listFenceMarkerNames } from '../../src/model/fence-acls.ts'
import { type LeftKind, listLeftItems } from '../../src/model/left-changes.ts'
import { seconds } from '../../src/units.ts'
import { KILLS_ALL } from '../helpers/repetitions.ts'
import { quorumRunbook } from '../helpers/runbooks.ts'
import { composeRun, makeGrantApprover } from '../simulated/harness.ts'
import type { Simulation } from '../simulated/simulation.ts'
import { unpackReleasedSamples } from './release-samples.ts'
import { replayCompleteLoss } from './replay-loss.ts'
import { readSampleJournal, testProtectedStore } from './samples.suite.ts'
import { COMPLETE_LOSS_CASES, openPowerCut } from './unfinished-cases.ts'

const released = unpackReleasedSamples('0.4.0')
afterAll(released.remove)
const at = (...path: readonly string[]) => join(released.folder, ...path)

testProtectedStore(at, '2026-12-30T06:00:00Z', [7n], { passphrase: 'correct-horse', excluded: 'shop.clicks' })

describe.each(COMPLETE_LOSS_CASES)(
  'an unfinished complete-loss recovery of an earlier release: $id',
  ({ id, cluster, backup }) => {
    const { run, lines, install } = readSampleJournal(at, `open/${id}`)
    const built = lines.findIndex((line) => line.type === 'step.settled' && line.key === 'plan-fence')
    const isUsualCut = (line: JournalLine) =>
      line.type === 'step.intent' && /^(first-load-data|lift-fence|written-(replace-topics|load-data))$/.test(line.step)
    const cuts = lines
      .map((line, index) => ({ line, count: index + 1, name: `${line.type} ${'key' in line ? line.key : ''}` }))
      .slice(built, -1)
      .filter(({ line }) => KILLS_ALL || isUsualCut(line))

    it.each(cuts)('reaches the same result when it is resumed after journal line $count ($name)', async ({ count }) => {
      const loss = await replayCompleteLoss(at('open', id), cluster, count)
      const { state, store } = loss.simulation
      const { ports, observe } = composeRun(loss.simulation).deps
      const left = await observeLeftChanges(readTemporaryChanges(lines.slice(0, count)), {
        ports,
        observe,
        survey: null,
        timeout: seconds(10),
      })
      const listLeft = (kind: LeftKind) =>
        listLeftItems(left, kind)
          .map(({ name }) => name)
          .sort()
      const { topics, groups } = listFenceMarkerNames([...(state.security.acls?.values() ?? [])])
      expect(listLeft('fence')).toEqual([...topics, ...groups].sort())
      expect(listLeft('loading-topics')).toEqual(
        [...state.topics].flatMap(([name, { configs }]) => (hasLoadModeConfigs(configs) ? [name] : [])).sort(),
      )

      const result = await loss.run({ backup, store: install(count), resume: run, takeOver: store.list()[0]! })

      expect(result.exit, result.why).toBe('ok')
      await loss.expectAllRecords()
      expect((await loss.readOffsets())?.toSorted()).toEqual([...(id === 'first' ? [3n] : []), 55n, 56n, 57n])
      expect(result.opened.join().split(',').sort()).toEqual(['billing', 'empty', 'orders', 'people'])
      expect([...(state.security.acls?.values() ?? [])]).toEqual(cluster.rights?.acls ?? [])
      expect([...state.topics.values()].filter(({ configs }) => hasLoadModeConfigs(configs))).toEqual([])
    })
  },
)

describe('an unfinished quorum recovery of an earlier release', () => {
  const { run, lines, install } = readSampleJournal(at, 'open/copy')
  const compose = (simulation: Simulation) =>
    composeRun(simulation, {
      scenario: quorumRunbook,
      pace: { poll: seconds(2), heartbeat: seconds(60) },
      approver: makeGrantApprover('simulated', 'restart', 'change', 'stop', 'delete'),
    }).deps

  it.each(['step.intent', 'step.settled'])(
    'resumes after the journal event %s of the step that copies replicas',
    async (type) => {
      const isCut = (line: { readonly type: string }) =>
        line.type === type && 'step' in line && line.step === 'copy-replicas'
      // This kdr brings the cluster to the same point. Its journal is then put aside for the old one.
      const killed = await openPowerCut()
      await expect(
        executeRun({ ...compose(killed), events: (event) => isCut(event) && killed.kill() }),
      ).rejects.toThrow('killed')
      const simulation = killed.reboot()
      const [store, takeOver] = [install(lines.findIndex(isCut) + 1), simulation.store.list()[0]!]

      const result = await executeRun({ ...compose(simulation), store, takeOver }, run)

      expect(result.exit, result.why).toBe('ok')
      const { world } = simulation
      const ends = [0, 1, 2].flatMap((partition) =>
        [1, 2, 3].map((broker) => world.log(broker, 'orders', partition).end),
      )
      expect(ends).toEqual(Array(9).fill(10))
      expect(world.lost()).toEqual([])
    },
  )
})
