// The manual's examples show what kdr prints today. `npm run docs:examples` rewrites them.
import path from 'node:path'
import { expect, it } from 'vitest'
import { spellCommands } from '../../src/model/advice.ts'
import { EXAMPLES } from './examples.ts'
import { MANUAL_PAGES, PROJECT_ROOT, readPage } from './pages.ts'

/** The page has the name and the command; the lines after them are generated. */
const BLOCK_PATTERN = /^(```text example=(\S+)\n\$ .*\n)([\s\S]*?)^```$/gm

/** Times change with every added request, and sizes with Node's zlib. They alone do not outdate an example. */
const MEASUREMENT_PATTERN = /[\d.]+ (?:ms|s|KiB)\b|\d\d:\d\d:[\d.]+(?:Z| UTC)|\b\d{8}[-_]\d{6}/g
const maskMeasurements = (text: string): string => text.replaceAll(/\s+/g, ' ').replaceAll(MEASUREMENT_PATTERN, '#')

const listExamples = (page: string): readonly string[] =>
  Array.from(readPage(page).matchAll(BLOCK_PATTERN), ([, , name = '']) => name)

it('shows every generated example exactly once in the manual', () => {
  expect(MANUAL_PAGES.flatMap(listExamples).sort()).toEqual(Object.keys(EXAMPLES).sort())
})

it.each(MANUAL_PAGES.filter((page) => listExamples(page).length > 0))(
  'keeps the examples in %s as `npm run docs:examples` writes them',
  async (page) => {
    const outputs = new Map<string, string>()
    for (const name of listExamples(page)) outputs.set(name, `${spellCommands(await EXAMPLES[name]!()).join('\n')}\n`)
    const current = readPage(page).replaceAll(BLOCK_PATTERN, (block, head, name, shown) => {
      const output = outputs.get(name)!
      return maskMeasurements(shown) === maskMeasurements(output) ? block : `${head}${output}\`\`\``
    })
    await expect(current).toMatchFileSnapshot(path.join(PROJECT_ROOT, page))
  },
)
