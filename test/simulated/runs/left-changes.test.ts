// The list of what a run has left changed: in its ending, in the diagnosis and in the handover.

import { describe, expect, it } from 'vitest'
import { listPlaces, listRunbookOutlines } from '../../../src/cli/run/own-steps.ts'
import { unique } from '../../../src/collections.ts'
import { readJournal } from '../../../src/engine/journal.ts'
import { readTemporaryChanges } from '../../../src/engine/left-changes/journal.ts'
import { observeLeftChanges } from '../../../src/engine/left-changes/observe.ts'
import { TEMPORARY_TASKS } from '../../../src/engine/left-changes/tasks.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { isHarmlessEffect } from '../../../src/engine/task.ts'
import type { DescribedChange } from '../../../src/model/left-changes.ts'
import { outlinePairRunbook } from '../../../src/scenarios/failover/runbook.ts'
import { seconds } from '../../../src/units.ts'
import { useCommandLine } from '../command-line.ts'
import { composeRebuild, openLostCluster } from '../complete-loss-setup.ts'
import { GRANTS, stageLoss } from '../restore-outages.ts'
import { RUNBOOK_CASES } from '../runbook-cases.ts'

/** The tasks whose change is meant to stay, or that only ask for a confirmation. */
const REPAIRS = `
  abort-transactions accept-failover accept-loss accept-unfenced allow-connect-reads cancel-leaderless-moves
  cancel-moves clear-leftovers commit-groups compact-schemas-topic
  confirm-connect-stopped confirm-streams-state copy-longer-replicas copy-replicas copy-schemas
  copy-topic-settings create-empty-topics create-missing-sets create-needed-objects
  create-uncopied-topics delete-returned-filler elect-beside-lost elect-preferred
  empty-foreign-member end-moves first-commit-groups first-delete-returned-filler first-restore-unknown-configs
  grow-volume import-schemas
  install-metadata-log leave-damaged-copies leave-out-stranded lift-cancelled-throttle lift-leftover-throttle
  move-files-aside move-replicas
  move-vote overwrite-schema-ids place-snapshot reconnect-broker reconnect-member repair-offsets replace-controller
  replace-schemas-topic
  replay-schemas replay-stranded reset-early-groups restart-operator restore-acls restore-broker-settings
  restore-client-settings restore-last-acls restore-quotas restore-schemas restore-unknown-configs
  restore-users seed-mirror seed-outgoing-mirror set-data-aside
  set-groups set-odd-data-aside set-offsets set-old-disks-aside start-empty start-on-kept-volumes start-other-services written-commit-groups
  written-delete-returned-filler written-restore-unknown-configs
`
  .trim()
  .split(/\s+/)

it('classes every task that changes something as a repair or as a temporary change', async () => {
  // These options add tasks that no listing has.
  const failback = outlinePairRunbook('failback')
  const loss = await openLostCluster()
  const rebuilds = [{ compareDisks: 'all' }, { fromBackup: 'kept' }] as const
  const tasks = listPlaces([
    ...(await listRunbookOutlines()).flatMap(({ parts }) => parts),
    ...failback.runbook.steps({ ...failback.options, replay: false }),
    ...rebuilds
      .map((each) => composeRebuild(loss, each).deps)
      .flatMap(({ scenario, options }) => scenario.steps(options)),
  ])
  const changing = tasks.flatMap((task) => (task.kind === 'step' && !isHarmlessEffect(task.effect) ? [task.id] : []))
  expect(unique(changing.filter((id) => !(id in TEMPORARY_TASKS))).sort()).toEqual(REPAIRS)
})

const summarize = (left: readonly DescribedChange<unknown>[] = []) =>
  left.map(({ kind, state, items }) => `${state} ${kind} ${items.map(({ name }) => name).sort()}`)

const openIncident = (id: string) => RUNBOOK_CASES.find((each) => each.id === id)!.open()

describe('a run that is killed without the result of a change', () => {
  it.each([
    ['complete-loss', 'step.intent', 'hold-applications', []],
    ['complete-loss', 'step.acted', 'hold-applications', ['present stopped-applications billing,shop']],
    ['topic', 'step.intent', 'load-data', ['present loading-topics orders']],
    [
      'failover-planned',
      'step.acted',
      'stop-mirror',
      ['present write-block orders,prices', 'present write-block orders,prices', 'present stopped-mirror incoming'],
    ],
  ])('%s at %s of %s has left %j', async (id, type, step, expected) => {
    const incident = await openIncident(id)
    await executeRun(
      await incident.boot((event) => event.type === type && 'step' in event && event.step === step),
    ).catch(() => {})
    const { store, ports, observe } = await incident.boot()
    const changes = readTemporaryChanges(readJournal(store.find(store.list()[0]!)).lines)
    expect(changes).not.toEqual([])
    expect(
      summarize(await observeLeftChanges(changes, { ports, observe, survey: null, timeout: seconds(10) })),
    ).toEqual(expected)
  })
})

it('ends within 2 s of Ctrl-C although the brokers hang, and still checks the applications', async () => {
  const deps = await (await openIncident('complete-loss')).boot()
  const [ctrlC, { clock }] = [new AbortController(), deps.ports]
  let pressedAt = 0
  const { verdict } = await executeRun({
    ...deps,
    interrupt: { signal: ctrlC.signal, cause: () => 'SIGINT' },
    events: (event) => {
      if (event.type !== 'step.settled' || event.step !== 'create-topics') return
      pressedAt = clock.now()
      ctrlC.abort()
    },
    observe: async (...request) => {
      if (ctrlC.signal.aborted && request[0].includes('partitions')) await clock.sleep(seconds(60), request[2])
      return deps.observe(...request)
    },
  })
  expect(clock.now() - pressedAt).toBeLessThanOrEqual(seconds(2))
  expect(verdict.left?.slice(0, 2)).toMatchObject([
    { kind: 'stopped-applications', state: 'present', items: [{ replicas: 1 }, { name: 'shop', replicas: 3 }] },
    { kind: 'loading-topics', state: 'unchecked', why: 'no answer within 2 s' },
  ])
})

const openCommandLine = useCommandLine()

it('shows the same list in the ending, the diagnosis and the handover, until a later rebuild ends it', async () => {
  const commandLine = openCommandLine()
  const { kdr } = commandLine
  const { restore } = (await stageLoss(commandLine, { restore: 'rebuild', mode: 'kraft' })).write
  const { producer } = restore
  Object.assign(restore, { producer: () => Promise.reject(new Error('no producer')) })
  const ending = await kdr(`recover complete-loss ${GRANTS}`)
  Object.assign(restore, { producer })
  expect(ending.text).toMatch(/Left: application shop \(3 instances\) is still stopped.* To give up: kdr runs abandon/)

  const expectLeft = async (...expected: readonly string[]) => {
    for (const command of ['diagnose', 'runs handover']) {
      expect(summarize(JSON.parse((await kdr(`${command} -o json`)).out).left), command).toEqual(expected)
      const shown = await kdr(command)
      expect(/Left:? application shop/.test(shown.text), shown.text).toBe(expected.length > 0)
      expect(shown.text.includes('runs resume'), shown.text).toBe(expected.length === 2)
    }
  }
  await expectLeft('present stopped-applications shop', 'present loading-topics bills,orders')
  const abandon = await kdr(`runs abandon --topics delete --producers-stopped ${GRANTS}`)
  expect(abandon.code, abandon.text).toBe(0)
  await expectLeft('present stopped-applications shop')
  await kdr(`recover complete-loss ${GRANTS}`)
  await expectLeft()
})
