// Memory that is used again: never by two at once, and never more of it kept than was said.
import { expect, test } from 'vitest'
import { loadZstd } from '../../../src/model/batches/zstd.ts'
import { freeBuffer, SlabPool } from '../../../src/model/memory.ts'

const MIB = 1024 * 1024

test('reuses a buffer of the memory pool only after it was released', () => {
  const slabs = new SlabPool(64 * MIB)
  const first = slabs.take(MIB - 1)
  const second = slabs.take(MIB)
  expect(second.bytes === first.bytes).toBe(false)
  expect(first.bytes.buffer instanceof SharedArrayBuffer).toBe(true)
  first.release()
  first.release()
  const third = slabs.take(MIB)
  expect(third.bytes === first.bytes).toBe(true)
  expect(slabs.take(MIB).bytes === third.bytes).toBe(false)
})

test('keeps no more released memory in the pool than its limit', () => {
  const slabs = new SlabPool(MIB)
  const [one, two] = [slabs.take(1), slabs.take(1)]
  one.release()
  two.release()
  expect(slabs.take(1).bytes === one.bytes).toBe(true)
  expect(slabs.take(1).bytes === two.bytes).toBe(false)
})

test('drops the oldest buffer of a full memory pool to keep a buffer of a new size', () => {
  const slabs = new SlabPool(3 * MIB)
  const lent = [1, 1, 1, 2].map((size) => slabs.take(size * MIB))
  for (const slab of lent) slab.release()
  const again = [2, 1, 1].map((size) => slabs.take(size * MIB).bytes)
  expect(again.map((memory) => lent.findIndex(({ bytes }) => bytes === memory))).toEqual([3, 2, -1])
})

test('frees a large Buffer at once, and leaves small ones alone, which share their memory', () => {
  const [small, large] = [Buffer.from('small'), Buffer.alloc(MIB)]
  freeBuffer(small)
  freeBuffer(large)
  expect(small.toString()).toBe('small')
  expect(large.length).toBe(0)
})

test('frees the output of a native library, which Node marks as untransferable', async () => {
  const { encoder, decoder } = loadZstd()
  const content = await decoder.decode(encoder.encodeSync(Buffer.alloc(MIB)))
  expect(content.length).toBe(MIB)
  freeBuffer(content)
  expect(content.length).toBe(0)
})
