// Labs whose folder or state file is something else: a file in place of the folder, a folder in place of the state
// file.
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { findLab, listLabs } from '../../../src/lab/labs.ts'

let home = ''
beforeEach(() => {
  home = mkdtempSync(join(tmpdir(), 'kdr-labs-'))
})
afterEach(() => rmSync(home, { recursive: true, force: true }))

it('there are no labs if their folder is a file', () => {
  const file = join(home, 'labs')
  writeFileSync(file, '')
  expect(listLabs(file)).toEqual([])
})

it('a lab with a folder as its state file is listed, and refused with a reason', () => {
  mkdirSync(join(home, 'x', 'lab.json'), { recursive: true })
  expect(listLabs(home)).toEqual(['x'])
  expect(() => findLab('x', home)).toThrow(expect.objectContaining({ code: 'state-file-unreadable', exit: 'usage' }))
})
