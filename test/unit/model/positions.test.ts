import { expect, it } from 'vitest'
import { formatPosition, parsePositionsFile } from '../../../src/model/formats/positions.ts'

const read = (text: string) => parsePositionsFile(text, 'old.csv').map(formatPosition)

it.each([
  'a.b-1,0,9007199254740993\n',
  'Topic;Partition;Offset\r\n\r\n a.b-1 ; 0 ; 9007199254740993\r\n;;\r\n',
  '# from Flink\n"a.b-1","0","9007199254740993"',
  'a.b-1\t0\t9007199254740993',
  'a.b-1,0,9007199254740993,',
  'a.b-1:0:9007199254740993',
])('reads %j', (text) => {
  expect(read(text)).toEqual(['a.b-1,0,9007199254740993'])
})

it('keeps the column of the group as it is', () => {
  expect(read('group,topic,partition,offset\n"a,""b""",orders,1,5')).toEqual(['"a,""b""",orders,1,5'])
})

it.each(['orders,0', 'orders,0,-1', 'orders,0,1.5E+9', 'orders,0,"1,500"', 'orders,0,1,500', 'topic,offset,partition'])(
  'refuses %j, and names its line',
  (line) => {
    expect(() => read(`orders,0,1\n${line}`)).toThrow(`line 2 of old.csv is no position: ${JSON.stringify(line)}`)
  },
)
