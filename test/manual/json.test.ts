// The page of JSON output is written by hand. It names every document, and every field of every event.
import { readdirSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { describe, expect, it } from 'vitest'
import { PROJECT_ROOT, parseTableRows, readPage, readSection } from './pages.ts'

const SOURCES = readdirSync(path.join(PROJECT_ROOT, 'src'), { recursive: true, encoding: 'utf8' })
  .filter((file) => file.endsWith('.ts'))
  .map((file) => readFileSync(path.join(PROJECT_ROOT, 'src', file), 'utf8'))
const found = (pattern: RegExp): readonly string[] =>
  [...new Set(SOURCES.flatMap((text) => Array.from(text.matchAll(pattern), ([, name = '']) => name)))].sort()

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
    'gate.asked': 'The event `gate.asked`',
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
