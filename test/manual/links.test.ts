// Every link of the manual leads somewhere.
import { existsSync } from 'node:fs'
import path from 'node:path'
import { describe, expect, it } from 'vitest'
import { findDeadLinks, listCodeSpans, listRunnableBlocks, MANUAL_PAGES, PROJECT_ROOT, readPage } from './pages.ts'

/** The paths that kdr prints. People follow them in an incident, so they must exist. */
const PRINTED_PATHS = [
  'docs/diagnosing.md',
  'docs/failover.md',
  'docs/reference/mirrors.md',
  'docs/reference/secured-clusters.md',
  'docs/reference/strimzi.md',
]

describe('the manual', () => {
  it('has every page whose path kdr prints', () => {
    expect(MANUAL_PAGES).toEqual(expect.arrayContaining(PRINTED_PATHS))
  })

  it.each(MANUAL_PAGES)('has no dead link in %s', (page) => {
    expect(findDeadLinks(page)).toEqual([])
  })

  it.each(MANUAL_PAGES)('names only existing source files in %s', (page) => {
    // A word in capitals stands for any name.
    const files = listCodeSpans(readPage(page)).filter(
      (code) => /^(?:src|test|deploy|bench)\/[\w./-]+$/.test(code) && !/\/[A-Z]+(?:\/|$)/.test(code),
    )
    expect(files.filter((file) => !existsSync(path.join(PROJECT_ROOT, file)))).toEqual([])
  })

  it('has enough pages and runnable code blocks that the other tests of the manual cannot pass vacuously', () => {
    expect(MANUAL_PAGES.length).toBeGreaterThan(8)
    expect(MANUAL_PAGES.flatMap(listRunnableBlocks).length).toBeGreaterThan(3)
  })
})
