// The pages for contributors name only what exists.
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { expect, it } from 'vitest'
import { SOURCE_PAGES } from './pages.ts'

const ROOT = path.join(import.meta.dirname, '..', '..')
const read = (file: string): string => readFileSync(path.join(ROOT, file), 'utf8')
const PAGES = ['ARCHITECTURE.md', 'EXTENDING.md', 'CONTRIBUTING.md']

it.each(PAGES)('every file and folder that %s names exists', (page) => {
  const paths = [...read(page).matchAll(/`((?:src|test|deploy|bin)\/[a-z0-9/.-]+)`/g)].map(([, name = '']) => name)
  expect(paths.length).toBeGreaterThan(3)
  expect(paths.filter((name) => !existsSync(path.join(ROOT, name)))).toEqual([])
})

const sources = readdirSync(path.join(ROOT, 'src'), { recursive: true, encoding: 'utf8' })
  .filter((file) => file.endsWith('.ts'))
  .map((file) => read(path.join('src', file)))
const sourceWords = new Set(sources.join('\n').match(/\w+/g))

it.each([...PAGES, ...SOURCE_PAGES])('every function and type that %s names exists in the source', (page) => {
  const names = [...read(page).matchAll(/`([A-Za-z]+[a-z][A-Z]\w+)`/g)].map(([, name = '']) => name)
  expect(names.filter((name) => !sourceWords.has(name) && name !== 'devDependencies')).toEqual([])
})

it('links every page beside the code from ARCHITECTURE.md', () => {
  expect(SOURCE_PAGES).not.toEqual([])
  expect(SOURCE_PAGES.filter((page) => !read('ARCHITECTURE.md').includes(`](${page})`))).toEqual([])
})
