// JSON in pieces of any size must give the same as JSON.parse, or be rejected.
import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { ArchiveDamageError } from '../../../../src/backup/format/errors.ts'
import { StreamingJsonParser } from '../../../../src/backup/format/json.ts'

/** Puts the rows back into the document. Reads `size` bytes at a time, from memory that is used again. */
const read = (text: string, size: number): unknown => {
  const partitions: { segments: unknown[] }[] = []
  const entries: unknown[] = []
  let segments: unknown[] = []
  const lists = new StreamingJsonParser({
    partitions: (rows) => {
      for (const row of rows as { segments: unknown[] }[])
        partitions.push('segments' in row ? { ...row, segments: [...row.segments, ...segments] } : row)
      segments = []
    },
    'partitions.segments': (rows) => segments.push(...rows),
    entries: (rows) => entries.push(...rows),
  })
  const bytes = Buffer.from(text)
  const memory = Buffer.alloc(size)
  for (let at = 0; at < bytes.length; at += size) lists.push(memory.subarray(0, bytes.copy(memory, 0, at, at + size)))
  const rest = lists.end() as Record<string, unknown>
  return { ...rest, ...('partitions' in rest ? { partitions } : {}), ...('entries' in rest ? { entries } : {}) }
}

const words = fc.oneof(
  fc.string(),
  fc.constantFrom('"', '\\', '[', ']', '{,}', 'segments', 'entries', 'ünï \u2028', '\\"'),
)
const rows = fc.array(fc.record({ path: words, segments: fc.array(words, { maxLength: 2 }), at: fc.nat() }), {
  maxLength: 5,
})
const documents = fc.record({
  before: fc.dictionary(
    words.filter((word) => !['partitions', 'entries', '__proto__'].includes(word)),
    fc.jsonValue(),
    { maxKeys: 3 },
  ),
  partitions: fc.array(
    fc.record({ why: words, gaps: fc.array(words, { maxLength: 2 }), segments: rows, after: words }),
    { maxLength: 4 },
  ),
  entries: rows,
})

it('parses a JSON document in chunks to the same value as JSON.parse', async () => {
  await fc.assert(
    fc.property(documents, fc.integer({ min: 1, max: 50 }), ({ before, ...lists }, size) => {
      const document = { ...before, ...lists }
      expect(read(JSON.stringify(document), size)).toEqual(JSON.parse(JSON.stringify(document)))
    }),
  )
})

it.each([
  '',
  '{',
  '[',
  '{"entries":[}',
  '{"entries":[1,]}',
  '{"entries":[,1]}',
  '{"entries":[1}]',
  '{"entries":[1]',
  '{"entries":["a}',
  '{}{}',
  '{},{}',
  '{"a":1}]',
])('rejects the invalid JSON %j', (text) => {
  for (const size of [1, 1000]) expect(() => read(text, size)).toThrow(ArchiveDamageError)
})

it('rejects JSON with so many blanks and brackets that it would exhaust the memory', () => {
  expect(() => read(`{"a":[${'[],'.repeat(1_000_000)}[]]}`, 65_536)).toThrow('blanks and brackets')
})

it('the streaming JSON parser can skip the rest of a list, and still returns the fields that follow it', () => {
  const seen: unknown[] = []
  const lists = new StreamingJsonParser({
    entries: (rows) => {
      seen.push(...rows)
      lists.skipRemainingRows()
    },
  })
  const long = 'x'.repeat(70_000)
  lists.push(Buffer.from(`{"entries":["${long}",1,"]",[2,{"a":"}"}],3],"format":"other"}`))
  expect(seen).toEqual([long])
  expect(lists.end()).toEqual({ entries: [], format: 'other' })
})
