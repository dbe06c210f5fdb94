// Whatever the manual lists in full is all there: keys of the configuration, guards, exit codes, events and documents
// in JSON.
import { readdirSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { describe, expect, it } from 'vitest'
import { KNOWN_CONFIG_KEYS } from '../../src/config/schema.ts'
import { listCodeSpans, PROJECT_ROOT, parseTableRows, readPage, readSection } from './pages.ts'

const SOURCES = readdirSync(path.join(PROJECT_ROOT, 'src'), { recursive: true, encoding: 'utf8' })
  .filter((file) => file.endsWith('.ts'))
  .map((file) => readFileSync(path.join(PROJECT_ROOT, 'src', file), 'utf8'))
const found = (pattern: RegExp): readonly string[] =>
  [...new Set(SOURCES.flatMap((text) => Array.from(text.matchAll(pattern), ([, name = '']) => name)))].sort()

describe('docs/reference/configuration.md', () => {
  /** Keys of a row, `.context` after `platform.docker.host` written out, and its text. */
  const documented = (heading: string) =>
    parseTableRows(readSection('docs/reference/configuration.md', heading)).map(([keys = '', ...text]) => {
      const [first = '', ...more] = listCodeSpans(keys)
      const parent = first.slice(0, first.lastIndexOf('.'))
      return { keys: [first, ...more.map((key) => (key.startsWith('.') ? `${parent}${key}` : key))], text: text.join() }
    })
  const SECTIONS = {
    top: documented('Top level'),
    cluster: documented('A cluster'),
    backup: documented('Backup'),
    escalation: documented('Escalation'),
    pairs: documented('Pairs'),
  }

  /** It has a row of its own, or the row of a key above it names it. */
  const isIn = (rows: (typeof SECTIONS)['top'], key: string): boolean =>
    rows.some(({ keys, text }) =>
      keys.some(
        (own) =>
          own === key ||
          own.startsWith(`${key}.`) ||
          (key.startsWith(`${own}.`) && new RegExp(`\\b${key.split('.').at(-1)}\\b`).test(text)),
      ),
    )

  const all = Object.entries(KNOWN_CONFIG_KEYS).flatMap(([at, keys]) =>
    keys.map((key) => (at === '' ? key : `${at}.${key}`)),
  )
  /** `env` and `file` are how any secret is named. */
  const listed = all.filter(
    (key) => !/\.(?:env|file)$/.test(key) && !/^clusters\.\*\.(?:backup|restore|escalation)\./.test(key),
  )

  it.each(listed)('documents the key %s', (key) => {
    const inCluster = key
      .replace(/^clusters\.\*\./, '')
      .replaceAll('.*', '')
      // The manual says that it has the keys of kafka.
      .replace(/^rebuildLogin\./, 'kafka.')
    const ofStep = /\bsteps\.\*\.(?:.*\.)?(\w+)$/.exec(key)?.[1]
    if (ofStep !== undefined)
      expect(readSection('docs/reference/own-steps.md', 'Keys')).toMatch(new RegExp(`[\`.]${ofStep}\``))
    else if (key.startsWith('backup.')) expect(isIn(SECTIONS.backup, key.slice('backup.'.length))).toBe(true)
    else if (key.startsWith('escalation.'))
      expect(isIn(SECTIONS.escalation, key.slice('escalation.'.length).replaceAll('.*', ''))).toBe(true)
    else if (key.startsWith('pairs.*.')) expect(isIn(SECTIONS.pairs, key.slice('pairs.*.'.length))).toBe(true)
    else if (inCluster.startsWith('kafka.sasl.'))
      expect(readSection('docs/reference/secured-clusters.md', 'Login to Kafka')).toContain(
        inCluster.replace('kafka.sasl.', ''),
      )
    else if (inCluster !== key) expect(isIn(SECTIONS.cluster, inCluster)).toBe(true)
    else
      expect(SECTIONS.top.some(({ keys }) => keys.some((own) => own === key || own.split('.')[0] === key))).toBe(true)
  })
})

describe('docs/reference/json.md', () => {
  const page = readPage('docs/reference/json.md')

  it('describes every JSON document that kdr writes for users', () => {
    // Labs, and backups and restores of several kdr: kdr alone reads these.
    const own = [
      'kdr/process/1',
      'kdr/docker-lab/1',
      'kdr/shards/1',
      'kdr/shard/1',
      'kdr/shard-plan/1',
      'kdr/restore-plan/1',
      'kdr/restore-record/1',
      'kdr/verified-share/1',
    ]
    const schemas = found(/schema: '(kdr\/[a-z-]+\/\d+)'/g).filter((schema) => !own.includes(schema))
    expect(schemas.length).toBeGreaterThan(20)
    expect(schemas.filter((schema) => !page.includes(`"${schema}"`))).toEqual([])
  })

  /** The events whose fields are listed in a section, because they do not fit into a row of the table. */
  const sectionByEvent: Readonly<Record<string, string>> = {
    'run.started': 'The event `run.started`',
    'run.finished': '`--output ndjson`',
  }
  const events = readFileSync(path.join(PROJECT_ROOT, 'src', 'engine', 'events.ts'), 'utf8')
    .split(/readonly type: '/)
    .slice(1)
  it.each(events.map((text) => [text.slice(0, text.indexOf("'")), text] as const))(
    'describes every field of the event %s',
    (type, text) => {
      const row =
        parseTableRows(page)
          .find(([name]) => name === `\`${type}\``)
          ?.join() ?? ''
      const section = sectionByEvent[type]
      const described = section === undefined ? row : readSection('docs/reference/json.md', section)
      const fields = Array.from(
        (text.split(/^ {2}(?:\||\/\*\*)/m)[0] ?? '').matchAll(/readonly (\w+)\??:/g),
        ([, field = '']) => field,
      )
      expect(row).not.toBe('')
      expect(fields.filter((field) => field !== 'at' && !new RegExp(`\\b${field}\\b`).test(described))).toEqual([])
    },
  )
})
