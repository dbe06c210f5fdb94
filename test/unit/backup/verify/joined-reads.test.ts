import { expect, it } from 'vitest'
import { joinAdjacentRanges } from '../../../../src/backup/read/joined-reads.ts'
import { MIB } from '../../../../src/units.ts'

it('reads small entries together, and stored or compressed segments by themselves', () => {
  let end = 0
  const ranges = [0.25, 0.25, 3.5, 1.25, 1.25, 1, 1, 1, 1, 1, 1, 1].map((size) => {
    const start = end
    end += size * MIB
    return { file: 'part', start, end }
  })
  expect([...joinAdjacentRanges(ranges)].map(({ length }) => length)).toEqual([2, 1, 1, 1, 6, 1])
})
