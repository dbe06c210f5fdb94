// Fuzzing for kdr's own parsers. For mutated input, each must quickly return a value or throw an error that its callers
// expect. KDR_DAMAGED=100000 sets the number of inputs for each parser, and KDR_SEED chooses other inputs.
import * as fc from 'fast-check'
import { expect } from 'vitest'
import { startCpuStopwatch } from './cpu-time.ts'

export const FUZZ_RUNS = Number(process.env['KDR_DAMAGED'] ?? 300)
export const FUZZ_SEED = Number(process.env['KDR_SEED'] ?? 1)
/** Processor time for a single input. */
const MAX_PARSE_MS = 2000
/** Memory outside the heap, for a single input of a few KB. */
const MAX_BUFFER_BYTES = 64 << 20

const EDGE_LENGTHS = [0x7fffffff, -1, -2147483648, 0, 1 << 24, 1 << 30]
const EDGE_TOKENS = [
  '\0',
  '\u001b[2J',
  '"',
  '{',
  '[',
  ']',
  '\n',
  'null',
  '-1',
  '1e999',
  '9007199254740993',
  '__proto__',
  ',',
  ':',
  '*t',
  '&t ',
  '{}',
  '[]',
]

type Mutation = (bytes: Buffer, at: number, value: number) => Buffer

const MUTATIONS: readonly Mutation[] = [
  (bytes, at, value) => {
    bytes[at] = (bytes[at] ?? 0) ^ (1 << (value % 8))
    return bytes
  },
  (bytes, at) => bytes.subarray(0, at),
  (bytes, at, value) => Buffer.concat([bytes.subarray(0, at), bytes.subarray(at + 1 + (value % 40))]),
  (bytes, at, value) => Buffer.concat([bytes.subarray(0, at + (value % 60)), bytes.subarray(at)]),
  (bytes, at, value) => {
    if (at + 4 <= bytes.length) bytes.writeInt32BE(EDGE_LENGTHS[value % EDGE_LENGTHS.length] ?? 0, at)
    return bytes
  },
  (bytes, at, value) =>
    Buffer.concat([
      bytes.subarray(0, at),
      Buffer.from(EDGE_TOKENS[value % EDGE_TOKENS.length] ?? ''),
      bytes.subarray(at),
    ]),
]

const mutationsArbitrary = fc.array(
  fc.record({ fault: fc.constantFrom(...MUTATIONS), place: fc.nat(), value: fc.nat() }),
  { minLength: 1, maxLength: 3 },
)

/** `good` with one to three mutations. */
export const mutatedArbitrary = (good: Buffer): fc.Arbitrary<Buffer> =>
  mutationsArbitrary.map((all) => {
    let bytes: Buffer = Buffer.from(good)
    for (const { fault, place, value } of all) bytes = fault(bytes, place % Math.max(1, bytes.length), value)
    return bytes
  })

/** Random bytes, or small numbers, which get furthest into a decoder. */
const noiseArbitrary = fc
  .oneof(
    fc.uint8Array({ maxLength: 2000 }),
    fc.array(fc.constantFrom(0, 0, 0, 1, 2, 3, 5, 0x7f, 0xff), { maxLength: 2000 }),
  )
  .map((bytes): Buffer => Buffer.from(bytes))

/**
 * Checks that `parse` returns or throws an expected error, in bounded time and memory. The inputs are mutations of
 * `good`, and noise; only noise if `good` is null.
 */
export const fuzzParser = async (
  good: Buffer | null,
  parse: (bytes: Buffer) => unknown,
  isExpectedError: (error: unknown) => boolean,
  numRuns = FUZZ_RUNS,
): Promise<void> => {
  if (good !== null) await parse(Buffer.from(good))
  const input =
    good === null
      ? noiseArbitrary
      : fc.oneof({ weight: 9, arbitrary: mutatedArbitrary(good) }, { weight: 1, arbitrary: noiseArbitrary })
  await fc.assert(
    fc.property(input, async (bytes) => {
      const readCpuTime = startCpuStopwatch()
      const before = process.memoryUsage().arrayBuffers
      try {
        await parse(bytes)
      } catch (error) {
        if (!isExpectedError(error)) throw error
      }
      expect(readCpuTime()).toBeLessThan(MAX_PARSE_MS)
      expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(MAX_BUFFER_BYTES)
    }),
    { numRuns, seed: FUZZ_SEED },
  )
}
