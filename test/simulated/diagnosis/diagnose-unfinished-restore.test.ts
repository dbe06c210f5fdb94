// What `kdr diagnose`, `kdr recover` and `kdr readiness` say about a cluster whose restore was killed.
import { describe, expect, it } from 'vitest'
import { toDiagnosisJson } from '../../../src/cli/commands/diagnose/diagnose.ts'
import { toDiagnosedState } from '../../../src/cli/commands/recover/loop.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { toAclKey } from '../../../src/model/contents.ts'
import { toFenceMarker } from '../../../src/model/fence-acls.ts'
import { unknownBecause } from '../../../src/model/known.ts'
import type { Survey } from '../../../src/model/survey.ts'
import { buildDiagnosisView } from '../../../src/operations/diagnose/view.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { recoverUntilHealthy } from '../../../src/scenarios/shared/recovery-loop.ts'
import { days, seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { findReadinessIssues, makeReadyFacts } from '../../helpers/readiness.ts'
import { parseAcl } from '../authorizer.ts'
import { composeRebuild, openBackedUpCluster, openLostCluster } from '../complete-loss-setup.ts'
import { formatScreen, readDiagnosisView } from '../diagnose-screen.ts'
import { runCommand } from '../follow-next.ts'
import { composeRealRun, openSimulation } from '../harness.ts'
import { composeRestore } from '../restore-setup.ts'
import type { Simulation } from '../simulation.ts'

const WITH_ACLS = { mode: 'kraft', rights: { acls: [parseAcl('ALLOW User:app ALL TOPIC *')] } } as const

const hasLoadingTopic = ({ state }: Simulation): boolean =>
  [...state.topics.values()].some(({ configs }) => configs.get('delete.retention.ms') === '86400537')

/** Kills kdr before its first change after a topic has entered load mode. */
const killInLoad = (simulation: Simulation) => (event: RunEvent) => {
  if (event.type === 'step.intent' && hasLoadingTopic(simulation)) simulation.kill()
}

const killRebuild = async (options: Parameters<typeof openLostCluster>[0] = WITH_ACLS) => {
  const loss = await openLostCluster(options)
  const simulation = loss.simulation.beside()
  const { ports } = composeRealRun(simulation)
  const { deps } = composeRebuild({ ...loss, simulation }, {}, { ports, events: killInLoad(simulation) })
  await expect(executeRun(deps)).rejects.toThrow()
  return { loss, cluster: loss.simulation, run: loss.simulation.store.list()[0] ?? '' }
}

/** The view of a colleague who has no journal. */
const viewWithoutJournal = (survey: Survey) =>
  buildDiagnosisView({ cluster: 'prod', hasPlatform: true }, survey, diagnoseCluster(survey), null)

const readSurvey = async (cluster: Simulation): Promise<Survey> => (await readDiagnosisView(cluster)).survey

describe('a rebuild that was killed while it restored records', () => {
  it('is diagnosed as at risk with the advice to resume, and as healthy after the resume', async () => {
    const { loss, cluster, run } = await killRebuild()
    const view = await readDiagnosisView(cluster)
    expect(view).toMatchObject({ diagnosis: { verdict: 'at-risk' }, next: ['runs', 'resume', run] })
    expect(toDiagnosisJson(view)).toMatchObject({
      next: [],
      unfinishedRestore: {
        loadingTopics: expect.arrayContaining(['orders']),
        fencedTopics: expect.arrayContaining(['orders']),
      },
    })

    await executeRun(composeRebuild({ ...loss, simulation: cluster.beside() }).deps, run)
    expect(await readDiagnosisView(cluster)).toMatchObject({ diagnosis: { verdict: 'healthy' }, next: [] })
  })

  it('is still diagnosed with the advice to resume after two days', async () => {
    const { cluster, run } = await killRebuild()
    await cluster.clock.sleep(days(2))
    expect((await readDiagnosisView(cluster)).next).toEqual(['runs', 'resume', run])
  })

  it("is diagnosed on one screen, with the half-restored topics and the operator's options, even if the journal of the run is missing", async () => {
    const view = viewWithoutJournal(await readSurvey((await killRebuild()).cluster))
    const screen = await formatScreen(view)
    const text = screen.join(' ').replaceAll(/ +/g, ' ')
    expect(view.next).toEqual([])
    expect(screen.length).toBeLessThanOrEqual(22)
    expect(text).toMatch(/Verdict: at-risk a restore has not finished: .*orders.* temporary settings; its DENY ACLs/)
    expect(text).toMatch(/kdr runs resume .* kdr recover complete-loss .* remove what the restore has left/)
  })

  it.each([
    ['with its journal', 'decision', readDiagnosisView],
    ['without a journal', 'by-hand', async (cluster: Simulation) => viewWithoutJournal(await readSurvey(cluster))],
  ])('makes kdr recover refuse and start nothing, %s', async (_, end, readView) => {
    // kdr has stopped the registry, whose recovery would otherwise come next.
    const { cluster } = await killRebuild({ ...WITH_ACLS, registries: 1 })
    const result = await recoverUntilHealthy({
      diagnose: async () => toDiagnosedState(await readView(cluster)),
      testWrites: () => Promise.reject(new Error('kdr has tested writes')),
      run: ({ scenario }) => Promise.reject(new Error(`kdr has started ${scenario}`)),
      wait: (duration) => cluster.clock.sleep(duration),
      now: () => cluster.clock.monotonic(),
      takeOver: null,
      isDryRun: false,
    })
    expect(result).toMatchObject({ end, exit: 'refused', state: { diagnosis: { verdict: 'at-risk' } } })
  })

  it("is diagnosed as at risk even if the DENY ACLs that the restore created hide the topics from kdr's login", async () => {
    const { cluster } = await killRebuild()
    Object.assign(cluster.state.hooks, { hiddenTopics: [...cluster.state.topics.keys()] })
    const { diagnosis } = await readDiagnosisView(cluster)
    expect(diagnosis).toMatchObject({ verdict: 'at-risk', unfinishedRestore: { loadingTopics: [] } })
    expect(diagnosis.because).toMatch(/DENY ACLs keep clients out of .*orders/)
  })

  it('is a critical finding of kdr readiness, which does not advise compacting the half-restored topics', async () => {
    const { cluster, run } = await killRebuild({ ...WITH_ACLS, registries: 1 })
    const survey = await readSurvey(cluster)
    const facts = makeReadyFacts({ survey, diagnosis: diagnoseCluster(survey), openRestore: run })
    const issues = spellCommands(Object.fromEntries(findReadinessIssues(facts)), undefined)
    expect(issues['unfinished-restore']).toMatchObject({ severity: 'critical', commands: [`kdr runs resume ${run}`] })
    expect(JSON.stringify(issues)).not.toContain('cleanup.policy=compact')
  })
})

it('advises resuming an interrupted restore on a cluster without ACLs, also after a broker was recovered', async () => {
  const { simulation: cluster, store, name } = await openBackedUpCluster({ applications: [] })
  const stop = new AbortController()
  const { deps } = composeRestore(cluster.beside(), store, { name, topicPrefix: 'trial.', groups: false })
  const { ports } = composeRealRun(cluster)
  const events = ({ type }: RunEvent) => type === 'step.acted' && hasLoadingTopic(cluster) && stop.abort()
  const { run } = await executeRun({
    ...deps,
    ports,
    events,
    interrupt: { signal: stop.signal, cause: () => 'SIGINT' },
  })

  await cluster.beside().faults.inject('kill-broker', { broker: 2 }, NO_ABORT)
  await cluster.clock.sleep(seconds(30))
  const broken = await readDiagnosisView(cluster)
  expect(broken.diagnosis.verdict).toBe('single-broker')
  expect(await runCommand(cluster, broken.next)).toMatchObject({ outcome: 'recovered' })

  const view = await readDiagnosisView(cluster)
  expect(view).toMatchObject({ diagnosis: { verdict: 'at-risk' }, next: ['runs', 'resume', run] })
  expect(view.diagnosis.because).toContain('trial.orders')
})

it("reports at-risk while a restore's DENY ACL still blocks one consumer group", async () => {
  const cluster = openSimulation(WITH_ACLS)
  const marker = toFenceMarker(parseAcl('DENY User:* READ GROUP billing'))
  cluster.state.security.acls?.set(toAclKey(marker), marker)
  expect((await readDiagnosisView(cluster)).diagnosis).toMatchObject({
    verdict: 'at-risk',
    because: 'a restore has not finished: its DENY ACLs keep clients out of 1 group (billing)',
  })
})

it("the diagnosis does not mistake unlimited retention or the user's own DENY ACLs for signs of an unfinished restore", async () => {
  const configs = { 'retention.ms': '-1', 'retention.bytes': '-1', 'cleanup.policy': 'delete' }
  const rights = { acls: [parseAcl('DENY User:* ALL TOPIC orders')] }
  const cluster = openSimulation({ topics: [{ name: 'orders', partitions: 1, configs }], groups: [], rights })
  expect((await readDiagnosisView(cluster)).diagnosis.verdict).toBe('healthy')
})

it('reports healthy after a rebuild with --exclude-topic', async () => {
  const loss = await openLostCluster(WITH_ACLS)
  const { deps } = composeRebuild(loss)
  const { rebuild } = deps.options
  await executeRun(
    composeRebuild(loss, { backup: rebuild?.backup ? { ...rebuild.backup, excludeTopics: ['orders'] } : null }).deps,
  )
  expect((await readDiagnosisView(loss.simulation)).diagnosis.verdict).toBe('healthy')
})

it('still reports healthy if the login may not read ACLs, and says what it could not check', async () => {
  const fenced = unknownBecause('refused', 'CLUSTER_AUTHORIZATION_FAILED', 'DescribeAcls')
  const survey = await readSurvey(openSimulation())
  expect(diagnoseCluster({ ...survey, restoreSigns: { loading: [], fenced } })).toMatchObject({
    verdict: 'healthy',
    notSeen: ['whether a restore has left its DENY ACLs: CLUSTER_AUTHORIZATION_FAILED'],
  })
  expect(diagnoseCluster({ ...survey, restoreSigns: { loading: ['orders'], fenced } }).verdict).toBe('at-risk')
})

it("the diagnosis of a healthy cluster says so if kdr could not read the recovery runs in the team's shared store", async () => {
  const view = await readDiagnosisView(openSimulation())
  const unreadRuns = ['kdr could not read the shared runs']
  const screen = await formatScreen({ ...view, diagnosis: { ...view.diagnosis, notSeen: unreadRuns }, unreadRuns })
  expect(screen.filter((line) => line.startsWith('Unknown:'))).toEqual(['Unknown: kdr could not read the shared runs'])
})
