// Good input with a fault in it, for what kdr parses itself: each parser gives a value or an error that its callers
// expect, soon. KDR_DAMAGED=100000 tries that many for each parser, KDR_SEED others.
import fc from 'fast-check'
import { expect } from 'vitest'

export const RUNS = Number(process.env['KDR_DAMAGED'] ?? 1000)
export const SEED = Number(process.env['KDR_SEED'] ?? 1)
/** Of a single input, on a busy machine. */
const SOON = 2000
/** Bytes beside the heap, for a single input of some KB. */
const LITTLE = 64 << 20

const LENGTHS = [0x7fffffff, -1, -2147483648, 0, 1 << 24, 1 << 30]
const WORDS = ['\0', '\u001b[2J', '"', '{', '[', ']', '\n', 'null', '-1', '1e999', '9007199254740993', '__proto__', ',', ':', '*t', '&t ', '{}', '[]']

type Fault = (bytes: Buffer, at: number, value: number) => Buffer

const FAULTS: readonly Fault[] = [
  (bytes, at, value) => {
    bytes[at] = (bytes[at] ?? 0) ^ (1 << (value % 8))
    return bytes
  },
  (bytes, at) => bytes.subarray(0, at),
  (bytes, at, value) => Buffer.concat([bytes.subarray(0, at), bytes.subarray(at + 1 + (value % 40))]),
  (bytes, at, value) => Buffer.concat([bytes.subarray(0, at + (value % 60)), bytes.subarray(at)]),
  (bytes, at, value) => {
    if (at + 4 <= bytes.length) bytes.writeInt32BE(LENGTHS[value % LENGTHS.length] ?? 0, at)
    return bytes
  },
  (bytes, at, value) => Buffer.concat([bytes.subarray(0, at), Buffer.from(WORDS[value % WORDS.length] ?? ''), bytes.subarray(at)]),
]

const faults = fc.array(fc.record({ fault: fc.constantFrom(...FAULTS), place: fc.nat(), value: fc.nat() }), { minLength: 1, maxLength: 3 })

/** `good` with one to three faults. */
export const damaged = (good: Buffer): fc.Arbitrary<Buffer> =>
  faults.map((all) => {
    let bytes: Buffer = Buffer.from(good)
    for (const { fault, place, value } of all) bytes = fault(bytes, place % Math.max(1, bytes.length), value)
    return bytes
  })

/** Any bytes, and small numbers: what is decoded deepest. */
const noise = fc
  .oneof(fc.uint8Array({ maxLength: 2000 }), fc.array(fc.constantFrom(0, 0, 0, 1, 2, 3, 5, 0x7f, 0xff), { maxLength: 2000 }))
  .map((bytes): Buffer => Buffer.from(bytes))

/** `parse` returns, or throws what `expected` takes for its own, in bounded time: for `good` with faults, and for noise; null: for noise alone. */
export const standsDamage = async (
  good: Buffer | null,
  parse: (bytes: Buffer) => unknown,
  expected: (thrown: unknown) => boolean,
  numRuns = RUNS,
): Promise<void> => {
  if (good !== null) await parse(Buffer.from(good))
  const input = good === null ? noise : fc.oneof({ weight: 9, arbitrary: damaged(good) }, { weight: 1, arbitrary: noise })
  await fc.assert(
    fc.asyncProperty(input, async (bytes) => {
      const begun = performance.now()
      const before = process.memoryUsage().arrayBuffers
      try {
        await parse(bytes)
      } catch (thrown) {
        if (!expected(thrown)) throw thrown
      }
      expect(performance.now() - begun).toBeLessThan(SOON)
      expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(LITTLE)
    }),
    { numRuns, seed: SEED },
  )
}
