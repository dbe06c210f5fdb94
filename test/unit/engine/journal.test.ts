// The journal: what it says is what was durable, edits are evident, and targets keep their bigints.
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { Journal, readJournal } from '../../../src/engine/journal.ts'
import { decodeJournalValue, encodeJournalValue, isSameTarget } from '../../../src/engine/journal-values.ts'
import { createRedactor, REDACTED } from '../../../src/engine/redact.ts'
import { createSimulation } from '../../simulated/simulation.ts'

const written = (count: number) => {
  const { store, clock } = createSimulation({ seed: 1, mode: 'kraft' })
  const folder = store.create('run-1')
  const journal = new Journal(folder, { clock, redact: (text) => text, events: () => {}, check: () => {} })
  for (let index = 0; index < count; index += 1) journal.record({ type: 'note', text: `note ${index}` })
  return folder
}

describe('the journal', () => {
  it('reads back the recorded lines with a valid hash chain', () => {
    const reading = readJournal(written(5))
    expect(reading.broken).toBeNull()
    expect(reading.lines.map(({ seq }) => seq)).toEqual([0, 1, 2, 3, 4])
  })

  it('detects any line that was changed, removed or moved', async () => {
    const folder = written(6)
    const { lines } = folder.read()
    const tamper = fc.record({ at: fc.integer({ min: 0, max: 4 }), kind: fc.constantFrom('change', 'remove', 'swap') })
    await fc.assert(
      fc.property(tamper, ({ at, kind }) => {
        const copy = [...lines]
        if (kind === 'change') copy[at] = (copy[at] ?? '').replace('note ', 'noted')
        else if (kind === 'remove') copy.splice(at, 1)
        else [copy[at], copy[at + 1]] = [copy[at + 1] ?? '', copy[at] ?? '']
        expect(readJournal({ ...folder, read: () => ({ lines: copy, torn: false }) }).broken).not.toBeNull()
      }),
    )
  })

  it('redacts secrets, but keeps the resource names that a resume needs even if they contain a short password such as "kafka"', () => {
    const { store, clock } = createSimulation({ seed: 1, mode: 'kraft' })
    const folder = store.create('run-1')
    const redact = createRedactor(['kafka', 'correct-horse-battery'])
    const journal = new Journal(folder, { clock, redact, events: () => {}, check: () => {} })
    const names = ['kafka1', 'kafka', '/data/kafka/kafka1']
    const target = { names, url: 'http://shop/events?key=kafka', word: 'correct-horse-battery' }
    const preview = { sentence: 'start kafka1', changes: [], commands: [] }
    journal.record({ type: 'step.intent', step: 'start', key: 'start', effect: 'restart', target, preview })
    expect(readJournal(folder).lines[0]).toMatchObject({
      target: { names, url: `http://shop/events?key=${REDACTED}`, word: REDACTED },
      preview: { sentence: `start ${REDACTED}1` },
    })
  })

  it('encodes and decodes the data of any step without loss, including bigints', async () => {
    const target = fc.dictionary(
      fc.string(),
      fc.oneof(fc.bigInt(), fc.integer(), fc.string(), fc.boolean(), fc.constant(null), fc.array(fc.bigInt())),
    )
    await fc.assert(
      fc.property(target, (value) => {
        expect(isSameTarget(decodeJournalValue(JSON.parse(JSON.stringify(encodeJournalValue(value)))), value)).toBe(
          true,
        )
      }),
    )
  })
})
