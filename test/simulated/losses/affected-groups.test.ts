// A loss names the consumer groups that had read the lost records: in its question, and at the end of the run.
import { describe, expect, it } from 'vitest'
import { formatRunEnding } from '../../../src/cli/output/run-messages.ts'
import type { createDrillApprover } from '../../../src/engine/approval.ts'
import { KdrError } from '../../../src/errors.ts'
import { readRunSummary } from '../../../src/report/history.ts'
import { buildIncidentReport } from '../../../src/report/report.ts'
import { makeGrantApprover } from '../harness.ts'
import { AT, commit, getLeaderEpoch, growLog, kill, openCluster, openLoss, recover } from './cut-log-setup.ts'

const STOP_CLIENTS = 'Stop producers and consumers first'

const REPAIR = {
  kind: 'set-groups-back',
  groups: ['billing'],
  text: expect.stringContaining('let kdr set'),
  command: 'kdr recover offsets --after-loss',
}
const SUSPECTED = { ...REPAIR, command: 'kdr recover offsets --after-loss --group billing' }

const toOffset = (committed: string, certain: boolean) => ({
  ...AT,
  committed,
  logEnd: '10',
  certain,
  cutKnown: true,
  topicId: expect.any(String),
  leaderEpoch: expect.any(Number),
})

const BILLING = {
  kind: 'reset-offsets',
  groups: ['billing'],
  offsets: [toOffset('20', true)],
  text: expect.stringContaining('it skips new records: orders-0 ended at offset 10'),
  command: expect.stringContaining('--reset-offsets --group billing --topic orders:0 --to-offset 10 --execute'),
}

describe.each(['zookeeper', 'kraft'] as const)(
  'the report of affected consumer groups after a loss of records, with %s',
  (mode) => {
    it.each(['logs that are cut short', 'a deleted folder', 'an emptied disk'] as const)(
      'names the group that will skip records in the approval prompt and in the final summary after %s',
      async (kind) => {
        const { question, followUps } = await recover(await openLoss(kind, mode))
        expect(question?.groups).toEqual({ affected: ['billing'], complete: true })
        expect(question?.text.at(-1)).toContain(`billing read lost records, and will skip new ones. ${STOP_CLIENTS}`)
        expect(followUps).toEqual([REPAIR, BILLING])
      },
    )

    it('warns in the approval prompt if no group coordinator runs, and names the affected group in the final summary', async () => {
      const { question, followUps } = await recover(await openLoss('a power cut', mode))
      expect(question?.groups).toEqual({ affected: [], complete: false })
      expect(question?.text.at(-1)).toContain(STOP_CLIENTS)
      expect(followUps).toEqual([REPAIR, BILLING])
    })

    it('names the affected group after the disks were rolled back to an older state, although no prompt asked to accept that loss', async () => {
      expect((await recover(await openLoss('older disks', mode))).followUps).toEqual([REPAIR, BILLING])
    })

    it('names the affected group although the log has grown past its committed offset', async () => {
      const simulation = await openLoss('a deleted folder', mode)
      expect((await recover(simulation, growLog(simulation))).followUps).toEqual([REPAIR, BILLING])
      expect(simulation.world.log(2, AT.topic, AT.partition).end).toBe(40)
    })

    it('names no group that has kept reading after an outage without a loss', async () => {
      const simulation = await openCluster(mode)
      await kill(simulation, 2, 1)
      const readOn = () => void commit(simulation, 'billing', 40, { leaderEpoch: getLeaderEpoch(simulation) })
      const { finished, followUps } = await recover(simulation, growLog(simulation, readOn))
      expect(finished.exitCode).toBe(0)
      expect(followUps).toEqual([])
    })
  },
)

it('says that a group may have skipped records if it has committed again since the loss', async () => {
  const simulation = await openLoss('a deleted folder')
  const readOn = () => void commit(simulation, 'billing', 40, { leaderEpoch: getLeaderEpoch(simulation) })
  expect((await recover(simulation, growLog(simulation, readOn))).followUps).toEqual([
    SUSPECTED,
    {
      ...BILLING,
      offsets: [toOffset('40', false)],
      text: expect.stringContaining('may have skipped'),
    },
  ])
})

it('says nothing about groups that had not reached the lost records', async () => {
  const simulation = await openLoss('a deleted folder')
  commit(simulation, 'billing', 10)
  const { question, followUps } = await recover(simulation)
  expect(question?.text.join()).not.toMatch(/group/i)
  expect(followUps).toEqual([])
})

it('warns about a running group, which may have read further than it has committed', async () => {
  const simulation = await openLoss('a deleted folder')
  commit(simulation, 'billing', 9, { isRunning: true })
  expect((await recover(simulation)).question?.text.at(-1)).toContain('billing may have read lost records')
})

it('gives the offsets at which the shortened logs ended, instead of naming groups, if it cannot read the consumer groups', async () => {
  const simulation = await openLoss('a deleted folder')
  const groupOffsets = () => Promise.reject(new KdrError('not allowed', { code: 'groups-incomplete' }))
  const ports = { ...simulation.ports, backup: { ...simulation.ports.backup, groupOffsets } }
  const { finished, followUps } = await recover(simulation, { ports })
  expect(finished.verdict?.incident?.over).toBe(true)
  expect(followUps).toMatchObject([{ kind: 'check-groups', text: expect.stringContaining('ended at offset 10') }])
})

it('names the affected group in the summary of a run that stops after the loss', async () => {
  let hasAccepted = false
  const ask: ReturnType<typeof createDrillApprover>['ask'] = async ({ effect }) => {
    const approved = !hasAccepted
    hasAccepted ||= effect === 'lose-data'
    return { approved, by: 'operator', answer: approved ? 'y' : 'n' }
  }
  const { finished, followUps } = await recover(await openLoss('logs that are cut short'), { approver: { ask } })
  expect(finished.outcome).toBe('stopped')
  expect(followUps).toEqual([REPAIR, { ...BILLING, offsets: [toOffset('20', false)] }])
})

it('warns about affected groups in an unattended run, before --accept-loss is given', async () => {
  const approver = makeGrantApprover('simulated', 'restart', 'change')
  const typed = { words: ['recover'], grants: [] }
  const { events } = await recover(await openLoss('logs that are cut short'), { approver, typed })
  expect(events).toContainEqual(expect.objectContaining({ type: 'note', text: expect.stringContaining(STOP_CLIENTS) }))
})

it('prints the offset reset command on a line of its own, and includes it in the report', async () => {
  const simulation = await openLoss('a deleted folder')
  const { finished, followUps } = await recover(simulation)
  const command = followUps[1]?.command ?? ''
  const pasted = formatRunEnding(finished, null, { columns: 40 }).filter((line) => /--after-loss|--execute/.test(line))
  expect(pasted).toEqual([`  ${REPAIR.command}`, `  ${command}`])
  const summary = readRunSummary(simulation.store, finished.run)
  const report = buildIncidentReport({ ...summary, unreadable: null, detected: null, earlier: null, next: null })
  expect(report.actions.immediate).toContainEqual(expect.stringContaining(command))
})
