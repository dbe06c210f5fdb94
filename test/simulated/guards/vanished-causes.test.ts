// No step stops, restarts or deletes anything, or loses data, once its cause is gone. The steps come from the runbooks,
// so a new one fails here until it has a case in vanished-causes.ts, or an exemption.
import { describe, expect, it } from 'vitest'
import { listPlaces, listRunbookOutlines } from '../../../src/cli/run/own-steps.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import type { Approver, RunResult } from '../../../src/engine/interaction.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { isDestructiveEffect, isWriteTask, type RunbookPart } from '../../../src/engine/task.ts'
import { seconds } from '../../../src/units.ts'
import type { Simulation } from '../simulation.ts'
import { type CurableIncident, VANISHING_CAUSES } from '../vanished-causes.ts'

const PAIR_PREFIX = 'pair/'

/** Steps that act on the operator's wish and not on a diagnosis, so that no cause can vanish. */
const EXEMPTIONS: readonly { readonly reason: string; readonly steps: readonly string[] }[] = [
  {
    reason: 'The operator has typed kdr failover or kdr failback, which also move the clients of a healthy cluster.',
    steps: [
      'accept-failover',
      'accept-unfenced',
      'fence-source',
      'hold-applications',
      'hold-primary',
      'overwrite-schema-ids',
      'stop-mirror',
      'stop-outgoing-mirror',
      'stop-unseeded-mirror',
    ].map((id) => `${PAIR_PREFIX}${id}`),
  },
  {
    reason: 'The operator has named the topics or the backup that replace what the cluster has.',
    steps: ['replace-topic', 'delete-topics', 'written-replace-topics', 'overwrite-schema-ids'],
  },
  {
    reason: 'They apply the retention that the restored topics have by the settings of the operator.',
    steps: ['expire-old', 'manage-expiring-topics'],
  },
  { reason: 'It takes back a change of this run, which kdr must do after a cure too.', steps: ['order-ordinals'] },
]

/** A step that can raise its effect counts too: a start may make a loss final, or replace a volume. */
const mayDoHarm = (part: RunbookPart): boolean =>
  part.kind === 'step' &&
  isWriteTask(part) &&
  (isDestructiveEffect(part.effect) || part.effect === 'restart' || part.raiseEffect !== undefined)

it('these tests have a case or an exemption for every recovery step that can do harm, and for no other step', async () => {
  const harmful = (await listRunbookOutlines()).flatMap(({ parts, isForPair }) =>
    listPlaces(parts)
      .filter(mayDoHarm)
      .map(({ id }) => `${isForPair ? PAIR_PREFIX : ''}${id}`),
  )
  const covered = new Set(VANISHING_CAUSES.flatMap(({ steps }) => steps))
  const exempt = EXEMPTIONS.flatMap(({ steps }) => steps)
  expect([...covered, ...exempt].sort()).toEqual([...new Set(harmful)].sort())
})

/** Runs the incident, and removes its cause when the run has come to the step. */
type Timing = (incident: CurableIncident, step: string) => Promise<{ result: RunResult; after: RunEvent[] | null }>

const PACE = { poll: seconds(2), heartbeat: seconds(60) }
/** An operator, because some steps accept no other approval. */
const APPROVE_ALL: Approver = { ask: async ({ challenge }) => ({ approved: true, by: 'operator', answer: challenge }) }

const removeCause = async (incident: CurableIncident, { clock }: Simulation): Promise<void> => {
  await incident.removeCause(clock)
  await clock.sleep(seconds(30))
}

const duringQuestion: Timing = async (incident, step) => {
  const events: RunEvent[] = []
  let removedAt = null as number | null
  const ask: Approver['ask'] = async (...question) => {
    if (removedAt === null && events.findLast((event) => event.type === 'gate.asked')?.step === step) {
      await removeCause(incident, incident.simulation)
      removedAt = events.length
    }
    return APPROVE_ALL.ask(...question)
  }
  const deps = incident.compose(incident.simulation)
  const result = await executeRun({ ...deps, pace: PACE, approver: { ask }, events: (event) => events.push(event) })
  return { result, after: removedAt === null ? null : events.slice(removedAt) }
}

/** kdr is killed when the journal has the intent, and nothing is done yet. */
const beforeResume: Timing = async (incident, step) => {
  const first = incident.simulation
  let wasKilled = false
  const killAtIntent = (event: RunEvent): void => {
    if (event.type !== 'step.intent' || event.step !== step) return
    wasKilled = true
    first.kill()
  }
  const given = { pace: PACE, approver: APPROVE_ALL }
  const ended = await executeRun({ ...incident.compose(first), ...given, events: killAtIntent }).catch(
    (error: unknown) => (wasKilled ? null : Promise.reject(error)),
  )
  if (ended !== null && !wasKilled) return { result: ended, after: null }

  const second = first.reboot()
  await removeCause(incident, second)
  const [run = ''] = second.store.list()
  const after: RunEvent[] = []
  const deps = { ...incident.compose(second), ...given, takeOver: run, events: (event: RunEvent) => after.push(event) }
  return { result: await executeRun(deps, run), after }
}

const TIMINGS = [
  ["while kdr waits for the operator's approval", duringQuestion],
  ['between a kill and the resume', beforeResume],
] as const

describe.each(VANISHING_CAUSES)('when $name', ({ steps, open, unverified, releases }) => {
  describe.each(steps)('the step %s', (step) => {
    it.each(TIMINGS)('does nothing harmful if the reason for the step disappears %s', async (_, play) => {
      const incident = await open()
      const { result, after } = await play(incident, step)
      expect(after, `the run never came to the step: ${result.why}`).not.toBeNull()

      const harm = (after ?? []).flatMap((event) =>
        event.type === 'step.intent' &&
        event.step !== releases &&
        (event.step === step || event.effect === 'restart' || isDestructiveEffect(event.effect))
          ? [event.key]
          : [],
      )
      expect(harm).toEqual([])
      if (unverified === undefined) expect(result.exit, result.why).toBe('ok')
    })
  })
})
