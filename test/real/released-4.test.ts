// A backup that kdr wrote at 246e94d, restored into a cluster of today: every record, group and schema, and nothing else.
import { execFile } from 'node:child_process'
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { jarsOf } from '../../src/lab/jars.ts'
import { needJava } from '../../src/lab/java.ts'
import { RELEASES } from '../../src/lab/versions.ts'
import { CACHE } from '../lab/real-lab.ts'
import { type Released, unpackReleased } from '../released/released.ts'
import { bringUp, type Ready, takeDown } from './harness.ts'

const CLUSTER = 'released'
const TOPICS = ['_schemas', 'shop.customers', 'shop.empty', 'shop.orders'] as const

interface Row {
  readonly topic: string
  readonly partition: number
  readonly offset: number
  readonly key?: string | null
  readonly value?: string | null
  readonly headers?: Readonly<Record<string, string>>
  readonly group?: string
}

const textOf = (hex: string | null = null): string | null => (hex === null ? null : Buffer.from(hex, 'hex').toString())

/** As the samples are written: text, but for the header `trace`. */
const plain = ({ key, value, headers = {}, ...place }: Row): Row => ({
  ...place,
  key: textOf(key),
  value: textOf(value),
  headers: Object.fromEntries(Object.entries(headers).map(([name, hex]) => [name, name === 'trace' ? hex : (textOf(hex) ?? '')])),
})

const linesOf = (text: string): readonly Row[] =>
  text
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as Row)

const placeOf = ({ topic, partition, offset }: Row): string => `${topic}-${partition}@${String(offset).padStart(9, '0')}`
const inOrder = (rows: readonly Row[]): readonly Row[] => [...rows].sort((a, b) => (placeOf(a) < placeOf(b) ? -1 : 1))

/** What Kafka's own client reads. */
const look = async ({ truth }: Ready): Promise<readonly Row[]> => {
  const quiet = { progress: () => {}, signal: new AbortController().signal }
  const [java, jars] = await Promise.all([needJava(), jarsOf(RELEASES['4'], CACHE, process.env['KAFKA_HOME'] ?? null, quiet)])
  const source = path.join(import.meta.dirname, 'released', 'Look.java')
  const argv = ['-cp', path.join(jars, '*'), source, truth.endpoints.join(), 'billing', TOPICS.join()]
  return linesOf((await promisify(execFile)(java, argv, { maxBuffer: 1 << 28 })).stdout)
}

let lab: Ready
let released: Released
let seen: readonly Row[]
beforeAll(async () => {
  released = unpackReleased('246e94d')
  lab = await bringUp(CLUSTER, '4')
  const store = path.join(released.folder, 'backups')
  const ran = await lab.here.kdr(['backup', 'restore', 'latest', 'all', '--cluster', CLUSTER, '--store', store, '--non-interactive', '--allow', 'change'])
  expect(ran.code, ran.out + ran.err).toBe(0)
  seen = await look(lab)
})
afterAll(async () => {
  await takeDown(lab)
  released?.remove()
})

it('has every record as it was, and no other', () => {
  const records = seen.filter(({ group, topic }) => group === undefined && topic !== '_schemas').map(plain)
  expect(inOrder(records)).toEqual(inOrder(linesOf(readFileSync(path.join(released.folder, 'records.ndjson'), 'utf8'))))
})

it('has the group where it was', () => {
  const offsets = inOrder(seen.filter(({ group }) => group === 'billing')).map(({ topic, partition, offset }) => [topic, partition, offset])
  expect(offsets).toEqual([5, 20, 0].map((offset, partition) => ['shop.orders', partition, offset]))
})

it('has both schemas', () => {
  const keys = seen.filter(({ topic }) => topic === '_schemas').map(({ key }) => textOf(key) ?? '')
  expect(keys.filter((key) => key.includes('"SCHEMA"'))).toHaveLength(2)
})
