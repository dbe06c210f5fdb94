// kdr formats new directories when it starts a broker. It never formats one with data, or one whose disk may not be
// mounted.
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, describe, expect, it } from 'vitest'
import { killNodeProcess } from '../../../../src/adapters/process/control.ts'
import { planStartFormat } from '../../../../src/adapters/process/formatting.ts'
import { openProcess } from '../../../../src/adapters/process/open-process.ts'
import { type ProcessNode, type ProcessState, writeProcessState } from '../../../../src/adapters/process/state-file.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { createProcessFixture, type ProcessFixture } from '../../../helpers/process-fixture.ts'

let one: ProcessFixture
afterEach(async () => {
  await killNodeProcess(one.node, NO_ABORT)
  one.remove()
})

/** A tool that records its arguments. */
const TOOL = '#!/bin/sh\necho "$@" > "$(dirname "$0")/called"\n'

interface Setting {
  readonly roles: ProcessNode['roles']
  readonly properties?: string
  readonly disks?: ProcessState['disks']
}

const setUp = ({ roles, properties = '', disks }: Setting) => {
  one = createProcessFixture()
  const [data, second] = [one.node.dataDirs[0] ?? '', join(one.node.home, 'second')]
  mkdirSync(second)
  mkdirSync(one.state.tools)
  writeFileSync(join(one.state.tools, 'kafka-storage'), TOOL, { mode: 0o755 })
  writeFileSync(join(data, 'meta.properties'), 'node.id=7\ncluster.id=abc\n')
  writeFileSync(join(data, 'recovery-point-offset-checkpoint'), '')
  writeFileSync(one.node.file, `node.id=7\nprocess.roles=${roles.join()}\nlog.dirs=${data},${second}\n${properties}`)
  const node: ProcessNode = { ...one.node, roles, dataDirs: [data, second] }
  const state: ProcessState = { ...one.state, nodes: [node], ...(disks === undefined ? {} : { disks }) }
  writeProcessState(one.stateFile, state)
  return { state, node, second, called: join(state.tools, 'called') }
}

describe("formatting a broker's new log directory before the start", () => {
  it.each([
    [['broker', 'controller'], '', '--no-initial-controllers'],
    [['broker', 'controller'], 'controller.quorum.voters=7@localhost:1\n', 'node.properties'],
    [['broker'], '', 'node.properties'],
  ] as const)(
    'formats it with the existing cluster id, for the roles %j and properties %j',
    async (roles, properties, last) => {
      const { called } = setUp({ roles: [...roles], properties, disks: 'folders' })
      await openProcess(one.stateFile).start({ name: 'kafka1', uid: null }, NO_ABORT)
      const words = readFileSync(called, 'utf8').trim()
      expect(words).toMatch(/^format --ignore-formatted --cluster-id abc --config /)
      expect(words.endsWith(last)).toBe(true)
    },
  )

  it('does not format a directory that already has data', async () => {
    const { second, called } = setUp({ roles: ['broker'], disks: 'folders' })
    mkdirSync(join(second, 'orders-0'))
    await openProcess(one.stateFile).start({ name: 'kafka1', uid: null }, NO_ABORT)
    expect(existsSync(called)).toBe(false)
  })

  it('does not format a directory whose disk may be unmounted', async () => {
    const { state, node } = setUp({ roles: ['broker'] })
    const elsewhere = { ...state, tools: '/opt/kafka/bin' }
    expect(await planStartFormat(elsewhere, node)).toBeNull()
  })

  it("does not leave the format command in the broker's start script if a disk could be unmounted at a later start", async () => {
    const { state, node, second } = setUp({ roles: ['broker'] })
    writeFileSync(join(second, 'meta.properties'), 'node.id=7\ncluster.id=abc\n')
    expect(await planStartFormat({ ...state, tools: '/opt/kafka/bin' }, node)).toMatchObject({ guarded: true })
    expect(await planStartFormat({ ...state, disks: 'folders' }, node)).toMatchObject({ guarded: false })
  })

  it('does not leave the format command in the start script of a broker that is also a controller', async () => {
    const { state, node } = setUp({ roles: ['broker', 'controller'], disks: 'folders' })
    expect(await planStartFormat(state, node)).toMatchObject({ guarded: true })
    expect(await planStartFormat(state, { ...node, roles: ['controller'] })).toBeNull()
  })
})
