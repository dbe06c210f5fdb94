import { expect, it } from 'vitest'
import { findBlockLift, listSizeBlocks, omitSizeBlock } from '../../../src/model/size-block.ts'

type Settings = Readonly<Record<string, string | null>>

const toMap = (settings: Settings) => new Map(Object.entries(settings).filter(([, value]) => value !== null))

it.each<Settings>([
  {},
  { 'max.message.bytes': '2147483647' },
  { 'max.message.bytes': '0' },
  { 'flush.ms': '9223372036854775807', 'max.message.bytes': '1000' },
  { 'flush.ms': '1000', 'flush.messages': '1' },
])('gives a blocked topic exactly its own settings back: %j', (own) => {
  const blocks = listSizeBlocks(toMap(own))
  expect(blocks.length).toBeGreaterThan(0)
  for (const { set, lift } of blocks) {
    const blocked = toMap({ ...own, ...set })
    expect([blocked.get('max.message.bytes'), omitSizeBlock(blocked)]).toEqual(['0', toMap(own)])
    expect(findBlockLift(blocked)).toEqual(lift)
    expect(listSizeBlocks(blocked)[0]?.lift).toMatchObject({ 'max.message.bytes': own['max.message.bytes'] ?? null })
    for (const value of Object.values(set)) expect(BigInt(value ?? 0)).toBeLessThan(2n ** 63n)
  }
})

it('leaves a 0 without a marker, and a limit that was raised by hand', () => {
  expect(findBlockLift(toMap({ 'max.message.bytes': '0' }))).toBeNull()
  const raised = toMap({ ...listSizeBlocks(toMap({}))[0]?.set, 'max.message.bytes': '7' })
  expect(omitSizeBlock(raised)).toEqual(toMap({ 'max.message.bytes': '7' }))
})
