// The options of a recovery from complete loss: from the flags and the configuration, with the exact name of the
// backup.
import { truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Command } from 'commander'
import { beforeEach, expect, it } from 'vitest'
import { openDirectoryStore } from '../../../../../src/adapters/directory/open-directory.ts'
import type { ArchiveManifest } from '../../../../../src/backup/format/manifest.ts'
import { checkRebuildInputs } from '../../../../../src/cli/commands/doctor/backups.ts'
import { readRecoveryChoices } from '../../../../../src/cli/commands/recover/run-scenario.ts'
import type { spec } from '../../../../../src/cli/commands/recover/spec.ts'
import type { InvocationOf } from '../../../../../src/cli/invocation.ts'
import { openOperationPorts } from '../../../../../src/cli/run/ports.ts'
import { resolveBrokerFlags } from '../../../../../src/cli/run/scenario.ts'
import { openSimulatedWorld } from '../../../../../src/cli/wiring/labs.ts'
import { kdr } from '../../../../../src/model/advice.ts'
import { known, unknown } from '../../../../../src/model/known.ts'
import { openArchives } from '../../../../../src/operations/backups.ts'
import { withNextBestBackupHint } from '../../../../../src/operations/recover/choose-backup.ts'
import { buildRebuildOptions } from '../../../../../src/operations/recover/rebuild-options.ts'
import { withRunScope } from '../../../../../src/operations/run.ts'
import type { World } from '../../../../../src/operations/world.ts'
import { completeLossScenario } from '../../../../../src/scenarios/complete-loss/index.ts'
import { NO_ABORT } from '../../../../helpers/no-abort.ts'
import { writeSampleArchive } from '../../../../helpers/sample-archive.ts'
import { createTestFolder } from '../../../../helpers/temp-folder.ts'

const OLDER = 'full_backup_20260114_010000'
const NEWER = 'full_backup_20260115_010000'

const { endpoints } = (await openSimulatedWorld({ seed: 1, mode: 'kraft', cluster: 'prod' })).world
const change = (manifest: ArchiveManifest): ArchiveManifest => ({ ...manifest, kafka_brokers: endpoints.join(',') })

let folder = ''
let said: string[] = []

beforeEach(async () => {
  folder = createTestFolder('rebuild')
  said = []
  const store = openDirectoryStore({ path: folder })
  for (const [name, date] of [
    [OLDER, '2026-01-14T01:00:00Z'],
    [NEWER, '2026-01-15T01:00:00Z'],
  ] as const)
    await writeSampleArchive({ store, name, date, chain: { id: name, sequence: 0, parent: null }, change })
})

type RecoverInvocation = InvocationOf<typeof spec>

const buildFromFlags = async (invocation: RecoverInvocation, world: World) =>
  buildRebuildOptions(await openOperationPorts(invocation), world, {
    ...readRecoveryChoices(invocation, completeLossScenario),
    ...(await resolveBrokerFlags(invocation.options, completeLossScenario, () =>
      world.observe(['members'], null, NO_ABORT),
    )),
  })

const invoked = (options: RecoverInvocation['options']): RecoverInvocation => {
  const terminal = {
    format: 'text',
    quiet: false,
    columns: 80,
    err: (...lines: readonly string[]) => void said.push(...lines),
    learn: () => {},
    registerSecrets: () => {},
  }
  return {
    args: ['complete-loss'],
    options,
    globals: { color: false, quiet: false, verbose: false },
    terminal: terminal as unknown as RecoverInvocation['terminal'],
    env: { HOME: folder },
    interruption: {
      signal: NO_ABORT,
      cause: () => null,
      raise: () => {},
      watch: () => {},
      acted: () => false,
      setBackgroundWork: () => {},
      onFirstSignal: () => {},
    },
    program: new Command(),
  }
}

const lostWorld = async () => {
  const { world, faults } = await openSimulatedWorld({ seed: 1, mode: 'kraft', cluster: 'prod' })
  await faults.inject('lose-everything', {}, NO_ABORT)
  return world
}

it('a complete-loss recovery resolves the backup "latest" to the newest backup, and also lists the other backups', async () => {
  writeFileSync(join(folder, 'kafka.yaml'), '')
  const options = {
    backup: join(folder, 'latest'),
    gone: [3, 'zk-1'],
    deployment: [join(folder, 'kafka.yaml')],
    toTime: Date.parse('2026-01-15T00:30:00Z'),
  }
  expect(await buildFromFlags(invoked(options), await lostWorld())).toMatchObject({
    backup: { store: folder, name: NEWER, what: 'all', toTime: options.toTime, existing: 'refuse', acceptLossy: false },
    deployment: options.deployment,
    applications: [],
    event: null,
    goneNodes: ['zk-1'],
    backupOf: expect.any(String),
  })
  expect(said.join('\n')).toMatch(new RegExp(`${NEWER} .*complete, selected\\nand 1 more: kdr backup list`))
})

it.each([
  [{ fence: true }, '', {}],
  [{ fence: false, connectStopped: true }, '', { fence: false, connectStopped: true }],
  [{ fence: true }, 'restore: { fence: false }', { fence: false }],
])(
  'reads --no-fence and --connect-stopped from the flags %o and the configuration "%s"',
  async (flags, yaml, expected) => {
    writeFileSync(join(folder, 'kdr.yaml'), yaml || 'restore: { first: [orders] }')
    const invocation = invoked({ backup: join(folder, 'latest'), ...flags })
    const globals = { ...invocation.globals, config: join(folder, 'kdr.yaml') }
    const { backup } = await buildFromFlags({ ...invocation, globals }, await lostWorld())
    expect({ fence: backup?.fence, connectStopped: backup?.connectStopped }).toEqual(expected)
  },
)

it('a complete-loss recovery selects no backup if no backup store is given', async () => {
  expect(await buildFromFlags(invoked({}), await lostWorld())).toMatchObject({ backup: null, deployment: [] })
})

it('kdr doctor fails its backup check if the newest backup is too old, is damaged, or has another cluster id', async () => {
  expect(
    await checkRebuildInputs(invoked({ store: folder }), await lostWorld(), unknown('no broker answers', 'test')),
  ).toMatchObject([
    {
      id: 'loss-backup',
      result: 'FAIL',
      required: false,
      detail: `a restore of ${NEWER} would lose the records of at most 2 h`,
      fix: expect.stringContaining('at least every 1 h'),
    },
  ])
  expect(
    await checkRebuildInputs(invoked({ store: folder }), await lostWorld(), known('rebuilt', 'test')),
  ).toMatchObject([
    {
      result: 'FAIL',
      detail: expect.stringContaining('but this cluster has rebuilt'),
      fix: kdr('backup', 'create'),
    },
  ])
  truncateSync(join(folder, `${NEWER}.tar.gz`), 300)
  expect(
    await checkRebuildInputs(invoked({ store: folder }), await lostWorld(), unknown('no broker answers', 'test')),
  ).toMatchObject([{ result: 'FAIL', detail: expect.stringContaining('its part') }])
})

it('a complete-loss recovery rejects a --deployment file that does not exist', async () => {
  await expect(
    buildFromFlags(invoked({ deployment: [join(folder, 'gone.yaml')] }), await lostWorld()),
  ).rejects.toMatchObject({
    code: 'no-deployment',
    exit: 'usage',
  })
})

it('a complete-loss recovery prints the command for the next best backup if the newest archive is truncated', async () => {
  truncateSync(join(folder, `${NEWER}.tar.gz`), 300)
  const error = await buildFromFlags(invoked({ backup: join(folder, 'latest') }), await lostWorld()).catch(
    (error: unknown) => error,
  )
  expect(error).toMatchObject({
    exit: 'corrupt',
    hint: kdr('recover', 'complete-loss', '--backup', `${folder}/${OLDER}`),
  })
  expect(said.join('\n')).toContain('CORRUPT')
})

it('a complete-loss recovery continues without a backup if the backup is unusable but the cluster may still have its data', async () => {
  truncateSync(join(folder, `${NEWER}.tar.gz`), 300)
  const { world } = await openSimulatedWorld({ seed: 1, mode: 'kraft', cluster: 'prod' })
  expect((await buildFromFlags(invoked({ backup: join(folder, 'latest') }), world)).backup).toBeNull()
  expect(said).toEqual([
    expect.stringMatching(new RegExp(`^note: kdr chose no backup: the newest backup, ${NEWER}, is not good`)),
  ])
  expect((await buildFromFlags(invoked({ backup: join(folder, 'gone', 'latest') }), world)).backup).toBeNull()
  await expect(
    buildFromFlags(invoked({ backup: join(folder, 'gone', 'latest') }), await lostWorld()),
  ).rejects.toMatchObject({ exit: 'noSuchStore' })
})

it('a complete-loss recovery suggests the next best backup if the chosen backup turns out to be damaged while it is read', async () => {
  const world = await lostWorld()
  const invocation = invoked({ backup: join(folder, 'latest') })
  const { backup } = await buildFromFlags(invocation, world)
  if (backup === null) throw new Error('none was chosen')
  const ports = await openOperationPorts(invocation)
  const archives = await withRunScope(ports, {}, async (scope) => openArchives(scope, ports.stores.at(backup.store)))
  const source = withNextBestBackupHint(archives, ports, world, backup)
  expect((await source.open(NEWER, () => {}, NO_ABORT)).archives).toHaveLength(1)
  const file = openDirectoryStore({ path: folder })
  const whole = await file.read(
    `${NEWER}.tar.gz`,
    { start: 0, end: (await file.head(`${NEWER}.tar.gz`, NO_ABORT))?.bytes ?? 0 },
    NO_ABORT,
  )
  whole.writeUInt8(whole.readUInt8(3000) ^ 0xff, 3000)
  writeFileSync(join(folder, `${NEWER}.tar.gz`), whole)
  const chain = await source.open(NEWER, () => {}, NO_ABORT)
  await expect(
    chain.precheck?.run({ ...chain, topics: 'all', skipsVerified: true }, () => {}, NO_ABORT),
  ).rejects.toMatchObject({
    exit: 'corrupt',
    hint: expect.stringContaining(`--backup ${folder}/${OLDER}`),
  })
})
