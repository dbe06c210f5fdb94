// The README leads to every page of the manual.
import { expect, it } from 'vitest'
import { FORWARDING_PAGES, MANUAL_PAGES, readPage } from './pages.ts'

it('links every page of the manual from the README', () => {
  const pages = MANUAL_PAGES.filter((page) => page.startsWith('docs/') && !FORWARDING_PAGES.includes(page))
  expect(pages.filter((page) => !readPage('README.md').includes(`](${page}`))).toEqual([])
})
