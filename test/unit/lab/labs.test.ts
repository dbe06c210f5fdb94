// Labs whose folder or state file is something else: a file in place of the folder, a folder in place of the state
// file.
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, expect, it } from 'vitest'
import { findLab, findLabPair, listLabs, listMainLabs } from '../../../src/lab/labs.ts'
import { listPairFolders } from '../../../src/lab/standby/pair-file.ts'
import { createTestFolder } from '../../helpers/temp-folder.ts'

let home = ''
beforeEach(() => {
  home = createTestFolder('labs')
})

it('lists no labs if the labs folder is a file', () => {
  const file = join(home, 'labs')
  writeFileSync(file, '')
  expect(listLabs(file)).toEqual([])
})

it('lists a lab whose state file is a folder, but refuses to open it', () => {
  mkdirSync(join(home, 'x', 'lab.json'), { recursive: true })
  expect(listLabs(home)).toEqual(['x'])
  expect(() => findLab('x', home)).toThrow(expect.objectContaining({ code: 'state-file-unreadable', exit: 'usage' }))
})

it('two lab clusters count as a failover pair only if both have a pair.json, not because their names match', () => {
  const create = (name: string, paired: boolean) => {
    mkdirSync(join(home, name))
    if (paired) writeFileSync(join(home, name, 'pair.json'), 'damaged')
  }
  for (const name of ['x', 'x-standby', 'y']) create(name, true)
  for (const name of ['y-standby', 'z', 'z-standby']) create(name, false)
  expect(listMainLabs(home)).toEqual(['x', 'y', 'y-standby', 'z', 'z-standby'])
  for (const name of ['x', 'x-standby'])
    expect(listPairFolders(join(home, name))).toEqual([join(home, 'x-standby'), join(home, 'x')])
  expect(listPairFolders(join(home, 'y'))).toEqual([join(home, 'y')])
  expect(() => findLabPair('x', home)).toThrow(expect.objectContaining({ code: 'state-file-invalid' }))
})
