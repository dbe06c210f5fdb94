// The manual stays short enough to read, and the README leads to all of it.
import { expect, it } from 'vitest'
import { MANUAL_PAGES, readPage } from './pages.ts'

const MAX_WORDS = 28_000
const REFERENCE_PAGES = ['json', 'archive-format', 'architecture', 'benchmarks'].map((name) => `docs/${name}.md`)
const DOCS = MANUAL_PAGES.filter((page) => page.startsWith('docs/'))

it(`has at most ${MAX_WORDS} words for users, as wc -w counts them`, () => {
  const pages = ['README.md', ...DOCS.filter((page) => !REFERENCE_PAGES.includes(page))]
  expect(pages.flatMap((page) => readPage(page).trim().split(/\s+/)).length).toBeLessThanOrEqual(MAX_WORDS)
})

it('links every page from the README', () => {
  expect(DOCS.filter((page) => !readPage('README.md').includes(`](${page}`))).toEqual([])
})
