// Real files, read and moved by the shell scripts, and judged by the table of damaged files.
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { describe, expect, it } from 'vitest'
import { moveAsideByShell, openLocalShell, readDataFilesByShell } from '../../../../src/adapters/log-dir/data-files.ts'
import { findDamagedFiles, listEntriesToMove } from '../../../../src/judgement/damaged-files.ts'
import { findLoggedDamage } from '../../../../src/judgement/survey-views.ts'
import { classifyFolderName, KEPT_FILES_DIR } from '../../../../src/model/damaged-files/formats.ts'
import { classifyKafkaDirs, OLD_DISK_PREFIX } from '../../../../src/model/disks.ts'
import { parseLogSignals } from '../../../../src/survey/log-signals.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { makeHealthySurvey } from '../../../helpers/survey.ts'
import { createSuiteFolder } from '../../../helpers/temp-folder.ts'

const root = createSuiteFolder('data-files')

const shell = openLocalShell(NO_ABORT)
const ZERO = '00000000000000000000'
const SNAPSHOT = `__cluster_metadata-0/00000000000000000030-0000000001.checkpoint`
/** bootstrap.checkpoint of Kafka 3.5.2: a header, one record and a footer. */
const INTACT_SNAPSHOT = Buffer.from(
  'AAAAAAAAAAAAAABHAAAAAALyn2ZIACAAAAAAAAABorL8Bn8AAAGisvwGf///////////////////AAAAASoAAAAIAAAAAxYAAAAAAAAAAAAAAAAAAAAAAAAAAQAAAE8AAAAAAh1Mch8AAAAAAAAAAAGisvwGlwAAAaKy/AaX//////////////////8AAAABOgAAAAEuAQwAEW1ldGFkYXRhLnZlcnNpb24ACwAAAAAAAAAAAAIAAAA/AAAAAAK2YLBiACAAAAAAAAABorL8BpgAAAGisvwGmP//////////////////AAAAARoAAAAIAAAABAYAAAAA',
  'base64',
)
const TOPIC_ID = 'version: 0\ntopic_id: 2wkjHWQQTMmS9O8sGjtMWg'

type Files = Readonly<Record<string, string | Buffer | null>>

const INTACT: Files = {
  'meta.properties': '#\nnode.id=2\nversion=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qk\n',
  'bootstrap.checkpoint': INTACT_SNAPSHOT,
  'cleaner-offset-checkpoint': '',
  'log-start-offset-checkpoint': '0\n0\n',
  'recovery-point-offset-checkpoint': '0\n1\norders 0 240\n',
  'replication-offset-checkpoint': '0\r\n1\r\norders 0 240',
  '.lock': '',
  'notes.txt': 'x',
  [`orders-0/${ZERO}.log`]: 'records',
  [`orders-0/${ZERO}.index`]: 'garbage',
  [`orders-0/${ZERO}.log.deleted`]: 'x',
  [`orders-0/${ZERO}.txnindex`]: Buffer.alloc(34),
  'orders-0/leader-epoch-checkpoint': '0\n2\n0 0\n3 17\n',
  'orders-0/partition.metadata': TOPIC_ID,
  'a.b-c-1.0f5c-delete/partition.metadata': TOPIC_ID,
  'remote-log-index-cache/x.index': '',
  [`__cluster_metadata-0/${ZERO}.log`]: 'records',
  '__cluster_metadata-0/quorum-state': '{"leaderId":1,"leaderEpoch":1,"data_version":0}',
  [SNAPSHOT]: INTACT_SNAPSHOT,
}

const NO_INDEX_CACHE: Files = { 'remote-log-index-cache/x.index': null }
/** The records before offset 200 are only in the remote store. */
const TIERED: Files = {
  'log-start-offset-checkpoint': '0\n1\norders 0 0\n',
  [`orders-0/${ZERO}.log`]: null,
  'orders-0/00000000000000000200.log': 'records',
}

/** A mount with one log directory below it. null removes a file. */
const createMount = (changes: Files): string => {
  const mount = mkdtempSync(path.join(root, 'a disk '))
  for (const [name, content] of Object.entries({ ...INTACT, ...changes })) {
    if (content === null) continue
    mkdirSync(path.dirname(path.join(mount, 'data', name)), { recursive: true })
    writeFileSync(path.join(mount, 'data', name), content)
  }
  return mount
}

const kraft = makeHealthySurvey('kraft')
const FATAL = 'ERROR Encountered fatal fault: Error starting LogManager'

const check = async (mount: string, log: readonly string[] = [], now = kraft) =>
  findDamagedFiles(now, await readDataFilesByShell(shell, [mount]), parseLogSignals(log))

describe('checking a log directory for damaged files', () => {
  it('finds no damage in an intact or missing directory', async () => {
    expect(await check(createMount({}))).toEqual([])
    expect(await check(createMount(TIERED))).toEqual([])
    expect(await readDataFilesByShell(shell, [path.join(root, 'missing')])).toEqual([])
  })

  const flipped = Buffer.from(INTACT_SNAPSHOT).fill(7, 150, 154)
  const cases: readonly (readonly [damage: string, changes: Files, moved: readonly string[], line?: string])[] = [
    [
      'replication-offset-checkpoint',
      { 'replication-offset-checkpoint': Buffer.alloc(9) },
      ['replication-offset-checkpoint'],
    ],
    ['cleaner-offset-checkpoint', { 'cleaner-offset-checkpoint': '0\n2\norders 0 1\n' }, ['cleaner-offset-checkpoint']],
    [
      'leader-epoch-checkpoint',
      { 'orders-0/leader-epoch-checkpoint': '0\n1\n3', ...NO_INDEX_CACHE },
      ['orders-0/leader-epoch-checkpoint'],
    ],
    [
      'leader-epoch-checkpoint',
      { '__consumer_offsets-0/leader-epoch-checkpoint': 'x' },
      ['__consumer_offsets-0/leader-epoch-checkpoint'],
    ],
    ['tiered-epochs', { 'orders-0/leader-epoch-checkpoint': '0\n1\n3' }, ['orders-0']],
    ['tiered-epochs', { ...TIERED, ...NO_INDEX_CACHE, 'orders-0/leader-epoch-checkpoint': 'x' }, ['orders-0']],
    ['tiered-epochs', { ...TIERED, 'orders-0/leader-epoch-checkpoint': '' }, ['orders-0']],
    ['tiered-epochs', { ...TIERED, 'orders-0/leader-epoch-checkpoint': null }, ['orders-0']],
    ['replica-without-id', { 'orders-0/partition.metadata': '' }, ['orders-0']],
    [
      'replica-without-id',
      { 'orders-0/partition.metadata': null },
      ['orders-0'],
      'Log(dir=/d/orders-0) does not have a topic ID, which is not allowed',
    ],
    ['empty-replica-without-id', { 'orders-0/partition.metadata': '', [`orders-0/${ZERO}.log`]: '' }, ['orders-0']],
    [
      'index',
      { [`orders-0/${ZERO}.txnindex`]: Buffer.alloc(34, 1) },
      ['index', 'timeindex', 'txnindex'].map((each) => `orders-0/${ZERO}.${each}`),
    ],
    ['misnamed-file', { [`orders-0/._${ZERO}.log`]: '' }, [`orders-0/._${ZERO}.log`]],
    ['foreign-folder', { 'lost+found/#12': '' }, ['lost+found']],
    ['foreign-folder', { [`orders-0.bak/${ZERO}.log`]: 'x' }, ['orders-0.bak']],
    ['renamed-partition', { [`orders-1.bak/${ZERO}.log`]: 'x' }, ['orders-1.bak']],
    ['nested-log-dir', { 'logs/meta.properties': '' }, ['logs']],
    ['meta-properties', { 'meta.properties': Buffer.alloc(9) }, ['meta.properties']],
    ['bootstrap-checkpoint', { 'bootstrap.checkpoint': '' }, ['bootstrap.checkpoint']],
    ['quorum-state', { '__cluster_metadata-0/quorum-state': '' }, ['__cluster_metadata-0/quorum-state']],
    ['metadata-snapshot', { [SNAPSHOT]: flipped }, [SNAPSHOT]],
    ['metadata-snapshot', { [SNAPSHOT]: INTACT_SNAPSHOT.subarray(0, -75) }, [SNAPSHOT]],
    [
      'metadata-log',
      {
        [SNAPSHOT]: flipped,
        [`__cluster_metadata-0/${ZERO}.log`]: null,
        '__cluster_metadata-0/00000000000000000020.log': 'x',
      },
      ['__cluster_metadata-0'],
    ],
    [
      'segment',
      {},
      ['orders-0'],
      `org.apache.kafka.common.errors.CorruptRecordException: Found record size 0 smaller than minimum record overhead (14) in file /d/orders-0/${ZERO}.log.`,
    ],
  ]
  it.for(cases)(
    'detects the damage %s, and names the files to move aside (case %#)',
    async ([damage, changes, moved, line]) => {
      const found = await check(createMount(changes), line === undefined ? [] : [FATAL, line])
      expect(found).toMatchObject([{ damage, names: moved }])
    },
  )

  it('moves aside only a damaged partition.metadata, not the whole replica, on a ZooKeeper cluster', async () => {
    const found = await check(createMount({ 'orders-0/partition.metadata': '' }), [], makeHealthySurvey())
    expect(found).toMatchObject([{ names: ['orders-0/partition.metadata'] }])
  })

  it('refuses a file name that contains a line break', async () => {
    await expect(check(createMount({ 'meta.properties\nold/a': '' }))).rejects.toThrow('line break')
  })

  it('does not report a log directory in a subfolder of its volume as a stray folder, even if it has no meta.properties', async () => {
    const mount = createMount({ 'meta.properties': null, 'recovery-point-offset-checkpoint': null })
    const line = `Found directory ${mount}/data/x, 'x' is not in the form of topic-partition`
    expect(await check(mount, [FATAL, line])).toEqual([])
  })

  it('finds every damaged file among several hundred', async () => {
    const names = Array.from({ length: 450 }, (_, at) => `many-${at}/leader-epoch-checkpoint`)
    expect(await check(createMount(Object.fromEntries(names.map((name) => [name, 'x']))))).toHaveLength(450)
  })
})

describe('moving damaged files aside', () => {
  it('can give the destination folder a different name in each log directory, because Kafka 2.8 rejects duplicate names', async () => {
    const found = [...(await check(createMount({ 'old/a': '' }))), ...(await check(createMount({ 'old/a': '' })))]
    const kept = await moveAsideByShell(shell, listEntriesToMove(found, true))
    const folders = kept.map((each) => path.basename(path.dirname(each)))
    expect(new Set(folders).size).toBe(2)
    expect(folders.map(classifyFolderName)).toEqual(['ignored', 'ignored'])
  })

  it('keeps the files in a folder that Kafka ignores, and can be repeated safely', async () => {
    const mount = createMount({
      'orders-0/partition.metadata': '',
      'orders-0/leader-epoch-checkpoint': 'x',
      ...NO_INDEX_CACHE,
      '-old/a': 'b',
    })
    const entries = listEntriesToMove(await check(mount))
    const [kept = ''] = await moveAsideByShell(shell, entries)
    expect(kept).toBe(path.join(mount, 'data', KEPT_FILES_DIR, 'kept-1'))
    expect(readFileSync(path.join(kept, 'orders-0', `${ZERO}.log`), 'utf8')).toBe('records')
    expect(await check(mount)).toEqual([])
    await moveAsideByShell(shell, entries)
    expect(existsSync(path.join(kept, '-old', 'a'))).toBe(true)
  })
})

describe("recognizing damaged files in a node's log output", () => {
  const checkpoint = 'ERROR Error while reading checkpoint file /d/replication-offset-checkpoint (LogDirFailureChannel)'
  const halted = 'ERROR Shutdown broker because all log dirs in /d have failed (kafka.log.LogManager)'
  const corrupt =
    'org.apache.kafka.common.errors.CorruptRecordException: Record is corrupt (stored crc = 1, computed crc = 2)'
  it.each([
    ['replication-offset-checkpoint', [checkpoint, halted]],
    [
      'leader-epoch-checkpoint',
      [
        'java.io.IOException: Expected 2 entries in checkpoint file (/d/t-0/leader-epoch-checkpoint), but found only 1',
        halted,
      ],
    ],
    [
      'metadata-snapshot',
      [
        'ERROR [SharedServer id=1] Got exception while starting SharedServer (kafka.server.SharedServer)',
        corrupt,
        FATAL,
        corrupt,
      ],
    ],
    ['unnamed-file', [FATAL, corrupt]],
    [undefined, [corrupt]],
    [undefined, [checkpoint, 'java.nio.file.AccessDeniedException: /d/replication-offset-checkpoint', halted]],
  ])('classifies the logged damage as %s (case %#)', (id, lines) => {
    expect(findLoggedDamage(kraft, parseLogSignals(lines))?.damage.id).toBe(id)
  })
})

it('moving all files of a data directory aside leaves only myid, and the directory then counts as an empty disk', async () => {
  const dir = mkdtempSync(path.join(root, 'old-'))
  const data = ['-odd name', '.kafka_cleanshutdown', 'meta.properties', 'orders-0', 'version-2']
  for (const name of [...data, 'myid']) writeFileSync(path.join(dir, name), name)
  const [kept = ''] = await moveAsideByShell(shell, [{ dir, names: [], keptIn: OLD_DISK_PREFIX, everything: true }])
  expect(readdirSync(kept).sort()).toEqual(data)
  const names = readdirSync(dir).sort()
  expect(names).toEqual([OLD_DISK_PREFIX, 'myid'])
  expect(
    classifyKafkaDirs({ roles: ['broker'], metadataDir: null }, [{ path: dir, names, own: false }], 'test'),
  ).toMatchObject([{ state: { value: 'blank' } }])
})
