// A ./kdr.yaml that kdr finds by itself must belong to the user or to root.
import { chownSync, lchownSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { loadConfig } from '../../../src/config/load.ts'
import { createTempFolder, removeFolder } from '../../helpers/temp-folder.ts'

const [ALICE, BOB] = [4711, 4712]

// Only root can give a file to another user.
describe.skipIf(process.geteuid?.() !== 0)('the owner of ./kdr.yaml', () => {
  let cwd = ''
  beforeEach(() => {
    cwd = createTempFolder('config-owner')
  })
  afterEach(() => {
    vi.restoreAllMocks()
    removeFolder(cwd)
  })

  const writeConfig = (owner: number, name = 'kdr.yaml') => {
    const path = join(cwd, name)
    writeFileSync(path, 'clusters: {}\n')
    chownSync(path, owner, owner)
    return path
  }
  const load = (user: number, env: Record<string, string> = {}, file?: string) => {
    vi.spyOn(process as { geteuid(): number }, 'geteuid').mockReturnValue(user)
    return loadConfig({ file, env: { HOME: cwd, ...env }, cwd, registerSecrets: () => {} }).path
  }
  const UNTRUSTED = expect.objectContaining({ code: 'config-untrusted', exit: 'usage' })

  it.each(['kdr.yaml', 'kdr.yml'])("refuses another user's %s, also for root", (name) => {
    writeConfig(BOB, name)
    expect(() => load(ALICE)).toThrow(UNTRUSTED)
    expect(() => load(0)).toThrow(UNTRUSTED)
    expect(() => load(0, { SUDO_UID: `${ALICE}` })).toThrow(UNTRUSTED)
    expect(() => load(ALICE, { SUDO_UID: `${BOB}` })).toThrow(UNTRUSTED)
  })

  it("refuses another user's link to a trusted file", () => {
    symlinkSync(writeConfig(0, 'other.yaml'), join(cwd, 'kdr.yaml'))
    lchownSync(join(cwd, 'kdr.yaml'), BOB, BOB)
    expect(() => load(ALICE)).toThrow(UNTRUSTED)
  })

  it('accepts a file of the user, of root, or of the user who has run sudo', () => {
    const path = writeConfig(ALICE)
    expect(load(ALICE)).toBe(path)
    expect(load(0, { SUDO_UID: `${ALICE}` })).toBe(path)
    writeConfig(0)
    expect(load(ALICE)).toBe(path)
  })

  it("accepts another user's file if it is named", () => {
    const path = writeConfig(BOB)
    expect(load(ALICE, {}, 'kdr.yaml')).toBe(path)
    expect(load(ALICE, { KDR_CONFIG: 'kdr.yaml' })).toBe(path)
  })
})
