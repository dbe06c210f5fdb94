// The README leads to every page of the manual, and shows the step lists as they are.
import { expect, it } from 'vitest'
import { MANUAL_PAGES, readPage, readSection } from './pages.ts'

it('links every page of the manual from the README', () => {
  const pages = MANUAL_PAGES.filter((page) => page.startsWith('docs/'))
  expect(pages.filter((page) => !readPage('README.md').includes(`](${page}`))).toEqual([])
})

it('quotes lines in the README that the linked step list has', () => {
  const [, file = '', quote = ''] =
    /\]\(([\w/-]+steps\.ts)\):\n\n```ts\n(.+?)```/s.exec(readSection('README.md', 'Scenarios')) ?? []
  expect(quote).toContain('step(')
  expect(readPage(file).replaceAll(/^ +/gm, '')).toContain(quote)
})
