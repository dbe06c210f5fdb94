// A platform keeps its identity if its Kafka cluster is replaced, so a resume also compares Kafka's cluster ids.
import { expect, it } from 'vitest'
import { readJournal } from '../../../src/engine/journal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { KdrError } from '../../../src/errors.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { openSimulation } from '../harness.ts'
import { onceAt, openLiveLoss } from '../live-clients-setup.ts'
import { backUpSimulation, composeRestore, openSourceCluster } from '../restore-setup.ts'

const REFUSAL = /belongs to kafka cluster \S+, but the target is now kafka cluster another/

/** Kills a restore before it loads its records, and gives the cluster another id. */
const interruptRestore = async () => {
  const store = createMemoryStore()
  const name = await backUpSimulation(await openSourceCluster({ mode: 'kraft' }), store)
  const killed = openSimulation({ mode: 'kraft', seed: 2, topics: [], groups: [] })
  const events = (event: { readonly type: string; readonly step?: string }) => {
    if (event.type === 'step.started' && event.step === 'load-data') killed.kill()
  }
  await expect(executeRun({ ...composeRestore(killed, store, { name }).deps, events })).rejects.toThrow('killed')

  const target = killed.reboot()
  const [run = ''] = target.store.list()
  const ownId = target.state.clusterId
  target.state.clusterId = 'another'
  const deps = { ...composeRestore(target, store, { name }).deps, takeOver: run }
  const countIntents = () =>
    readJournal(target.store.find(run)).lines.filter(({ type }) => type === 'step.intent').length
  return { target, run, ownId, deps, countIntents }
}

it('refuses to resume a restore on another cluster id, and resumes it on its own', async () => {
  const { target, run, ownId, deps } = await interruptRestore()
  await expect(executeRun(deps, run)).rejects.toMatchObject({
    code: 'target-changed',
    exit: 'refused',
    message: expect.stringMatching(REFUSAL),
  })
  target.state.clusterId = ownId
  const { exit, why } = await executeRun(deps, run)
  expect(exit, why).toBe('ok')
})

it('changes nothing on another cluster that answers only after the resume has begun', async () => {
  const { run, deps, countIntents } = await interruptRestore()
  const before = countIntents()
  let calls = 0
  const partialMetadata: typeof deps.ports.kafka.partialMetadata = (...given) => {
    calls += 1
    return calls === 1
      ? Promise.reject(new KdrError('no broker answered', { code: 'no-broker-answered' }))
      : deps.ports.kafka.partialMetadata(...given)
  }
  const ports = { ...deps.ports, kafka: { ...deps.ports.kafka, partialMetadata } }
  expect((await executeRun({ ...deps, ports }, run)).why).toMatch(REFUSAL)
  // That resume has journalled the other id, which must not make it the run's own.
  await expect(executeRun(deps, run)).rejects.toThrow(REFUSAL)
  expect(countIntents()).toBe(before)
})

it.each([
  ['accepts the new id of the cluster that it builds', 'await-built-brokers', true],
  ['refuses another id than that of the cluster that it has built', 'load-data', false],
])('the resume of a rebuild %s', async (_, step, isAccepted) => {
  const loss = await openLiveLoss()
  await expect(loss.run({ client: onceAt(step, () => loss.simulation.kill()) })).rejects.toThrow('killed')
  loss.simulation = loss.simulation.reboot()
  loss.simulation.state.clusterId = 'another'
  const resumed = loss.run({ resume: loss.simulation.store.list()[0] ?? '' })
  if (isAccepted) expect(await resumed).toMatchObject({ exit: 'ok' })
  else await expect(resumed).rejects.toThrow(REFUSAL)
})
