// The generated parts of the manual say what the source says today. `npm run docs:generate` rewrites them.
import path from 'node:path'
import { expect, it } from 'vitest'
import { GENERATORS } from './generated.ts'
import { MANUAL_PAGES, PROJECT_ROOT, readPage } from './pages.ts'

const BLOCK_PATTERN = /^(<!-- generated: (\S+) -->)\n[\s\S]*?^(<!-- end of generated text -->)$/gm

const listBlocks = (page: string): readonly string[] =>
  Array.from(readPage(page).matchAll(BLOCK_PATTERN), ([, , name = '']) => name)

it('shows every generated part exactly once in the manual', () => {
  expect(MANUAL_PAGES.flatMap(listBlocks).sort()).toEqual([...GENERATORS.keys()].sort())
})

it.each(MANUAL_PAGES.filter((page) => listBlocks(page).length > 0))(
  'keeps the generated parts of %s as `npm run docs:generate` writes them',
  async (page) => {
    const texts = new Map<string, string | undefined>()
    for (const name of listBlocks(page)) texts.set(name, await GENERATORS.get(name)?.())
    const current = readPage(page).replaceAll(BLOCK_PATTERN, (_, start, name, end) =>
      [start, texts.get(name), end].join('\n\n'),
    )
    await expect(current).toMatchFileSnapshot(path.join(PROJECT_ROOT, page))
  },
)
