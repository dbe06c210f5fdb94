// kdr backup read on a folder. Needs no Kafka.
import { spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { openDirectoryStore } from '../../../../../src/adapters/directory/open-directory.ts'
import { openArchive } from '../../../../../src/backup/read/read-archive.ts'
import { ChangingTopic } from '../../../../helpers/changing-topic.ts'
import { createKdrRunner, type KdrRunner } from '../../../../helpers/kdr.ts'
import { NO_ABORT } from '../../../../helpers/no-abort.ts'
import { packScriptArchive } from '../../../../helpers/script-archive.ts'

let kdr: KdrRunner
let topic: ChangingTopic
let [folder, start] = ['', 0]
beforeEach(() => {
  kdr = createKdrRunner()
  folder = join(kdr.home, 'backups')
  topic = new ChangingTopic(openDirectoryStore({ path: folder, create: true }))
  start = topic.clock.now()
})
afterEach(() => kdr.remove())

const read = async (flags = '', name = 'latest') => {
  const { code, out, err } = await kdr([
    'backup',
    'read',
    name,
    '--store',
    folder,
    ...`--topic events ${flags}`.trim().split(' '),
  ])
  const records = out.split('\n').flatMap((line) => (line === '' ? [] : JSON.parse(line)))
  return { code, out, err: err.replace(/\s+/g, ' '), records, values: records.map(({ payload }) => payload) }
}

it('prints text as it is, marks base64, and sends no control character to the terminal', async () => {
  const [binary, text] = [Buffer.from([0, 0xff]), '\ufeffpassword=hunter2hunter2 \u001b[2J\u009b\ufffd']
  topic.append([
    {
      timestamp: start,
      key: Buffer.from(''),
      value: Buffer.from(text),
      headers: [{ key: Buffer.from('h'), value: null }],
    },
    { timestamp: -1, key: binary, value: null, headers: [] },
    { timestamp: start, key: null, value: binary, headers: [{ key: Buffer.from('h'), value: binary }] },
  ])
  await topic.backUp()
  const { code, out, err, records } = await read()
  const common = { topic: 'events', partition: 0, tstype: 'create', ts: start, broker: -1 }
  expect({ code, err }).toEqual({ code: 0, err: '' })
  expect(records).toEqual([
    { ...common, offset: 0, headers: ['h', null], key: '', payload: text },
    { ...common, offset: 1, ts: -1, key: 'AP8=', key_encoding: 'base64', payload: null },
    {
      ...common,
      offset: 2,
      headers: ['aA==', 'AP8='],
      headers_encoding: 'base64',
      key: null,
      payload: 'AP8=',
      payload_encoding: 'base64',
    },
  ])
  expect(['\u001b', '\u009b'].filter((character) => out.includes(character))).toEqual([])
})

it('reads only the segments from the offset up to the count, and exits 21 at a damaged one', async () => {
  const names = []
  for (const at of [0, 1, 2]) {
    topic.write([start + at, start + at, start + at])
    names.push(await topic.backUp())
  }
  for (const name of names.toSpliced(1, 1)) {
    const { entries } = (await openArchive(topic.store, name, null, NO_ABORT)).manifest
    const { offset = 0, length = 0 } = entries.find(({ path }) => path.startsWith('data/events/')) ?? {}
    const file = join(folder, `${name}.tar.gz`)
    writeFileSync(file, readFileSync(file).fill(1, offset + 20, offset + length))
  }
  expect(await read('--partition 0 --offset 4 --count 2')).toMatchObject({ code: 0, values: ['r5', 'r6'] })
  expect(await read(`--from-time ${start + 1} --count 1`)).toMatchObject({ code: 0, values: ['r4'] })
  expect(await read('--offset 4')).toMatchObject({ code: 21, values: ['r5', 'r6'] })
})

it('reads older chains for a time, and for a topic that the backup lacks', async () => {
  topic.write([start, start + 20])
  await topic.backUp()
  topic.purge()
  topic.write([start + 1])
  await topic.backUp('full')
  expect(await read()).toMatchObject({
    code: 0,
    values: ['r3'],
    err: expect.stringContaining('--from-time reads those too'),
  })
  expect(await read(`--to-time ${start + 10}`)).toMatchObject({ code: 0, values: ['r1', 'r3'] })
  topic.delete()
  await topic.backUp()
  expect(await read()).toMatchObject({ code: 0, values: ['r1', 'r2', 'r3'], err: expect.stringContaining('deleted') })
})

it('prints the rest of a chain that lacks an archive, and exits 20', async () => {
  const names = []
  for (const at of [0, 1, 2]) {
    topic.write([start + at])
    names.push(await topic.backUp())
  }
  for (const suffix of ['tar.gz', 'manifest.json']) rmSync(join(folder, `${names[1]}.${suffix}`))
  expect(await read('', names[2])).toMatchObject({
    code: 20,
    values: ['r1', 'r3'],
    err: expect.stringContaining('INCOMPLETE'),
  })
})

it('prints an archive of the old script, and says that it is no complete copy', async () => {
  const name = 'full_backup_20250102_030405'
  mkdirSync(folder)
  writeFileSync(join(folder, `${name}.tar.gz`), packScriptArchive(name, 'events'))
  expect(await read('', name)).toMatchObject({
    code: 20,
    values: ['value 0', 'value 1', 'value 2'],
    err: expect.stringContaining('old script'),
  })
})

it('ends quietly when the reader closes the pipe', async () => {
  const value = Buffer.from(randomBytes(500).toString('hex'))
  topic.append(Array.from({ length: 900 }, () => ({ timestamp: start, key: null, value, headers: [] })))
  await topic.backUp()
  const script = '"$0" bin/kdr.js backup read latest --topic events --store "$1" | head -n 1 | wc -l'
  const env = { PATH: process.env['PATH'], HOME: kdr.home }
  const ended = spawnSync('bash', ['-o', 'pipefail', '-c', script, process.execPath, folder], { env, encoding: 'utf8' })
  expect({ ...ended, stdout: ended.stdout.trim() }).toMatchObject({ status: 0, stdout: '1', stderr: '' })
})

it.each([
  ['--topic evnts', 'has the topic evnts'],
  ['--partition 1', 'has partition 1 of events'],
  ['--offset=-1', 'offset of the first record'],
  ['--from-time 2026-11-23T03:00:00Z --to-time 2026-11-23T02:00:00Z', 'later than --to-time'],
])('refuses %s', async (flags, says) => {
  await topic.backUp()
  expect(await read(flags)).toMatchObject({ code: 2, out: '', err: expect.stringContaining(says) })
})
