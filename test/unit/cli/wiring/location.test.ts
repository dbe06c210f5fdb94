// Where a run acts when the current context of kubectl or Docker is not the one in which the cluster was.

import { createHash } from 'node:crypto'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { systemClock } from '../../../../src/adapters/system/clock.ts'
import type { Invocation } from '../../../../src/cli/invocation.ts'
import { withClusterOfSummary } from '../../../../src/cli/run/team-history.ts'
import { chooseBackupStore, openBackupStore } from '../../../../src/cli/wiring/backup-store.ts'
import { locatePlatform } from '../../../../src/cli/wiring/location.ts'
import { findLastLocation, findStopEvidence, saveLocation, withSighting } from '../../../../src/cli/wiring/sightings.ts'
import { resolveChosenCluster } from '../../../../src/cli/wiring/world.ts'
import { kdr, spellCommands } from '../../../../src/model/advice.ts'
import type { World } from '../../../../src/operations/world.ts'
import type { RunSummary } from '../../../../src/report/history.ts'
import { applyDeployment } from '../../../../src/steps/rebuild/deploy.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { asKnown, makeHealthySurvey } from '../../../helpers/survey.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

const at = (context: string) => ({ context, server: `https://${context}.invalid`, namespace: 'kafka' })
const CONTEXTS = ['production', 'staging', 'spare']

/** A laptop whose current contexts are `staging`. Nothing connects to their servers. */
const openLaptop = (options: object = {}, platform: object = { kubernetes: { namespace: 'kafka' } }) => {
  const home = createTestFolder('location')
  const write = (name: string, content: object) => {
    mkdirSync(join(home, name, '..'), { recursive: true })
    writeFileSync(join(home, name), JSON.stringify(content))
    return join(home, name)
  }
  write('.kube/config', {
    'current-context': 'staging',
    contexts: CONTEXTS.map((name) => ({ name, context: { cluster: name } })),
    clusters: CONTEXTS.map((name) => ({ name, cluster: { server: at(name).server } })),
  })
  write('.docker/config.json', { currentContext: 'staging' })
  for (const name of CONTEXTS)
    write(`.docker/contexts/meta/${createHash('sha256').update(name).digest('hex')}/meta.json`, {
      Endpoints: { docker: { Host: `unix:///${name}` } },
    })
  return {
    env: { HOME: home, XDG_STATE_HOME: home },
    globals: { config: write('kdr.yaml', { clusters: { prod: { platform } } }) },
    options,
    terminal: { registerSecrets: () => {} },
    interruption: { signal: NO_ABORT },
  } as unknown as Invocation
}

const resume = async (laptop: Invocation, start: object, lines: readonly object[] = []) => {
  const started = { cluster: 'prod', scenario: 'single-broker', platform: 'kubernetes', identity: '', ...start }
  const { settings } = await resolveChosenCluster(
    withClusterOfSummary(laptop, { started, lines } as unknown as RunSummary),
  )
  return locatePlatform(settings.platform, laptop.env)
}

const location = at('production')
const FROM_COLLEAGUE = [{ type: 'run.resumed', copy: 'complete' }]

it.each<[string, string, object, object?, (readonly object[])?]>([
  ['production', 'the journal names it', { location }],
  ['production', 'an older release began there', { identity: `production|${location.server}|uid` }],
  ['spare', 'the operator names it', { location }, { context: 'spare' }],
  [
    'spare',
    'the operator names it for a run that began with flags',
    { location, clusterFlags: ['--context', 'production', '--namespace', 'kafka'] },
    { context: 'spare' },
  ],
  ['spare', "the operator names it for a colleague's run", { location }, { context: 'spare' }, FROM_COLLEAGUE],
  ['spare', 'the last resume used it', { location }, {}, [{ type: 'run.resumed', location: at('spare') }]],
  ['staging', "the journal's context is gone", { location: at('renamed') }],
  [
    'staging',
    "a colleague's name means another server here",
    { location: { ...at('theirs'), context: 'spare' } },
    {},
    FROM_COLLEAGUE,
  ],
])('resumes in %s if %s', async (expected, _, start, options = {}, lines = []) => {
  expect(await resume(openLaptop(options), start, lines)).toEqual(at(expected))
})

it("advises commands in the journal's context", async () => {
  const laptop = openLaptop()
  await resume(laptop, { location })
  expect(spellCommands(kdr('verify'), laptop.terminal.selection)).toContain('--cluster prod --context production')
})

it.each(['production', null])('resumes on the Docker engine of the journal, with the context %s', async (context) => {
  const docker = { context, engine: 'unix:///production', project: 'kafka' }
  expect(await resume(openLaptop({}, { docker: { project: 'kafka' } }), { location: docker })).toEqual(docker)
})

const world = {
  name: 'prod',
  kind: 'config',
  location,
  surveyTimeout: 60_000,
  ports: { clock: systemClock, kafka: { partialMetadata: async () => ({ clusterId: 'id' }) } },
} as unknown as World

it('remembers where brokers ran, and not where it has found none', async () => {
  const laptop = openLaptop()
  const brokers = [{ roles: ['broker'], state: asKnown('running') }] as never
  await withSighting(async () => brokers, world, location, laptop)(NO_ABORT)
  await withSighting(async () => [], world, at('staging'), laptop)(NO_ABORT)
  expect(await findLastLocation(laptop, world, { backup: null })).toEqual(location)
})

it('learns from the store where another machine has made the backup', async () => {
  const backup = { store: createTestFolder('store') }
  const store = await openBackupStore(chooseBackupStore(openLaptop(backup)), { create: true })
  await saveLocation(world, store, NO_ABORT).finally(() => store.close())
  const find = (backupOf: string) => findLastLocation(openLaptop(), world, { backup: backup as never, backupOf })
  expect([await find('id'), await find('other')]).toEqual([location, undefined])
})

it('learns from the store when the cluster was last alive, unless this machine has seen it run since', async () => {
  const [backup, laptop] = [{ store: createTestFolder('store') }, openLaptop()]
  const store = await openBackupStore(chooseBackupStore(openLaptop(backup)), { create: true })
  const earlier = { ...world, ports: { ...world.ports, clock: { ...systemClock, now: () => 1000 } } }
  await saveLocation(earlier, store, NO_ABORT).finally(() => store.close())
  const find = () => findStopEvidence(laptop, world, { backup: backup as never, backupOf: 'id' })
  expect((await find())?.lastSeen).toMatchObject({ at: 1000, location })
  const running = async () => [{ roles: ['broker'], state: asKnown('running') }] as never
  await withSighting(running, world, location, laptop)(NO_ABORT)
  expect((await find())?.lastSeen.at).toBeGreaterThan(1000)
})

it('names both places in the question before a deployment', async () => {
  const step = applyDeployment([], { gone: [], goneNodes: [] }, location)
  const deployment = asKnown({
    source: 'kafka.yaml',
    digest: '',
    changes: [{ what: 'kafka', change: 'create', diff: [] }],
  })
  const survey = async () => ({ ...makeHealthySurvey(), target: { location: at('staging') }, deployment })
  const { target } = (await step.resolve({ survey } as never)) as { target: never }
  expect(JSON.stringify(step.preview(target, {} as never))).toMatch(
    /in context staging, server https:..staging.invalid, namespace kafka; kdr last saw .* context production/,
  )
})
