// Reads and installs a metadata log as files, by a shell and from a tar. Real Kafka: test/long/quorum-rebuild.test.ts.
import { execFileSync, spawnSync } from 'node:child_process'
import { appendFileSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { describe, expect, it } from 'vitest'
import { createLocalInstaller, createShellInstaller } from '../../../../src/adapters/log-dir/install-files.ts'
import {
  installMetadataLog,
  listArchivedMetadataDir,
  listLocalMetadataDir,
  listMetadataDirByShell,
  readMetadataLog,
} from '../../../../src/adapters/log-dir/metadata-log.ts'
import { encodeSealSegment, selectMetadataFiles } from '../../../../src/adapters/log-dir/metadata-records.ts'
import type { DiskShell } from '../../../../src/adapters/log-dir/shell.ts'
import { readTarEntries } from '../../../../src/adapters/system/tar.ts'
import { KEPT_FILES_DIR } from '../../../../src/model/damaged-files/formats.ts'
import { METADATA_LOG_DIR } from '../../../../src/model/disks.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { createSuiteFolder } from '../../../helpers/temp-folder.ts'

const root = createSuiteFolder('metadata with spaces')

const shell: DiskShell = async ([program = '', ...args], input) => {
  const { status, stdout, stderr } = spawnSync(program, args, { input: input ?? '' })
  return { code: status ?? 1, stdout, stderr: String(stderr) }
}
const makeSeal = (epoch: number, offset: number) => ({
  epoch,
  offset,
  at: 1,
  nextProducerId: BigInt(epoch),
  corrections: [],
  uncleanOff: ['orders'],
})
const IDENTITY = { clusterId: 'C', nodeId: 101, directoryId: 'D' }
const INSTALL = {
  files: [encodeSealSegment(makeSeal(3, 0))],
  seal: makeSeal(1003, 2),
  identity: IDENTITY,
  formatsAll: false,
}
const FIRST_SEGMENT = join(METADATA_LOG_DIR, '00000000000000000000.log')
const LAST_SEGMENT = join(METADATA_LOG_DIR, '00000000000000000002.log')

const listTar = (dir: string) =>
  listArchivedMetadataDir(readFileSync(join(dir, 'meta.properties'), 'utf8'), (options) =>
    readTarEntries(Readable.from([execFileSync('tar', ['-cf', '-', '-C', dir, METADATA_LOG_DIR])]), options),
  )

describe.each([
  ['local files', createLocalInstaller(), listLocalMetadataDir],
  ['a shell', createShellInstaller(shell, { runsAs: '' }), (dir: string) => listMetadataDirByShell(shell, dir)],
  ['a tar stream', createLocalInstaller(), listTar],
])('reading a KRaft metadata log through %s', (_, installer, list) => {
  const install = async (): Promise<string> => {
    const dir = mkdtempSync(join(root, 'data'))
    expect(await installMetadataLog(installer, [dir], INSTALL)).toBeNull()
    return dir
  }
  const read = (dir: string) => readMetadataLog(() => list(dir), null, NO_ABORT)

  it('reads back an installed log, and keeps the previous files when installing again', async () => {
    const dir = await install()
    writeFileSync(join(dir, METADATA_LOG_DIR, 'quorum-state'), '{"leaderId":-1,"leaderEpoch":2000}')
    expect(await read(dir)).toMatchObject({
      identity: IDENTITY,
      epoch: 1003,
      end: 4,
      electionEpoch: 2000,
      isSealed: true,
      damage: null,
      content: { nextProducerId: 1003n },
    })
    await installMetadataLog(installer, [dir], INSTALL)
    expect(readdirSync(dir).sort()).toEqual([
      METADATA_LOG_DIR,
      KEPT_FILES_DIR,
      'meta.properties',
      'meta.properties.kept-1',
    ])
  })

  it('ignores a batch that is still being written', async () => {
    const dir = await install()
    const whole = readFileSync(join(dir, LAST_SEGMENT))
    appendFileSync(join(dir, LAST_SEGMENT), encodeSealSegment(makeSeal(1003, 4)).content.subarray(0, 70))
    const copy = await read(dir)
    expect(copy).toMatchObject({ end: 4, damage: null })
    expect(copy.content?.files.at(-1)?.content).toEqual(whole)
  })

  it('detects a corrupt byte, a missing segment and a snapshot without a footer', async () => {
    const dir = await install()
    writeFileSync(join(dir, FIRST_SEGMENT), readFileSync(join(dir, FIRST_SEGMENT)).fill(7, 70, 71))
    expect(await read(dir)).toMatchObject({ end: 4, damage: expect.stringContaining('checksum at offset 0') })
    rmSync(join(dir, FIRST_SEGMENT))
    expect((await read(dir)).damage).toContain('offset 2 follows')
    writeFileSync(
      join(dir, METADATA_LOG_DIR, '00000000000000000002-0000000003.checkpoint'),
      INSTALL.files[0]?.content ?? '',
    )
    expect((await read(dir)).damage).toContain('its end is missing')
  })
})

it('finds a metadata log one folder below the mount, and treats a missing directory as empty', async () => {
  const mount = mkdtempSync(join(root, 'mount'))
  const read = () => readMetadataLog(() => listMetadataDirByShell(shell, join(mount, 'other'), [mount]), null, NO_ABORT)
  expect(await read()).toMatchObject({ identity: null, end: 0 })
  await installMetadataLog(createShellInstaller(shell), [join(mount, 'logs')], INSTALL)
  expect(await read()).toMatchObject({ identity: IDENTITY, end: 4 })
})

it.skipIf(process.getuid?.() !== 0)(
  'makes the user that Kafka runs as the owner of a log directory that kdr creates on a root-owned mount',
  async () => {
    const parent = join(mkdtempSync(join(root, 'mount')), 'kafka')
    const dir = join(parent, 'logs')
    await installMetadataLog(createShellInstaller(shell, { runsAs: '4711' }), [dir], INSTALL)
    const owners = ['', 'meta.properties', METADATA_LOG_DIR, LAST_SEGMENT].map((name) => statSync(join(dir, name)).uid)
    expect(owners).toEqual([4711, 4711, 4711, 4711])
    expect(statSync(parent).mode & 0o777).toBe(0o755)
  },
)

it('selects only the newest metadata snapshot and the segments that follow it', () => {
  const pad = (offset: number) => String(offset).padStart(20, '0')
  const [old, newest] = [10, 25].map((offset) => `${pad(offset)}-0000000001.checkpoint`)
  const names = [old, newest, `${pad(40)}-0000000001.checkpoint.part`, ...[0, 20, 30].map((base) => `${pad(base)}.log`)]
  expect(selectMetadataFiles(names.map((name = '') => ({ name }))).map(({ name }) => name)).toEqual([
    newest,
    `${pad(20)}.log`,
    `${pad(30)}.log`,
  ])
})
