// The baseline of a cluster on this machine.
import { readdirSync, statSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { expect, it } from 'vitest'
import {
  readVerifyBaseline,
  type VerifyBaseline,
  writeVerifyBaseline,
} from '../../../../../src/cli/commands/verify/verify.ts'
import { createSuiteFolder } from '../../../../helpers/temp-folder.ts'

const home = createSuiteFolder('baseline')
const env = { XDG_STATE_HOME: home }
const target = { platform: 'process', cluster: 'gke/prod kafka', identity: 'lab:1' } as const
const baseline: VerifyBaseline = {
  load: { at: Date.parse('2026-11-23T03:15:00Z'), bytesPerSecond: 1_000_000, p99: 12.5 },
  schemas: [{ subject: 'orders-value', version: 1, id: 7, deleted: false }],
  connectors: ['sink'],
}

it('kdr verify reads back a saved baseline, but only for the cluster for which it was saved', () => {
  expect(readVerifyBaseline(env, target)).toBeNull()
  const file = writeVerifyBaseline(env, target, baseline)
  expect(readVerifyBaseline(env, target)).toEqual(baseline)
  expect(statSync(file).mode & 0o777).toBe(0o600)
  expect(readVerifyBaseline(env, { ...target, identity: 'lab:2' })).toBeNull()
  writeVerifyBaseline(env, target, { ...baseline, schemas: null })
  expect(readVerifyBaseline(env, target)?.schemas).toBeNull()
  expect(readdirSync(path.dirname(file))).toHaveLength(1)
})

it('refuses a damaged baseline file, and advises --save-baseline', () => {
  writeFileSync(writeVerifyBaseline(env, target, baseline), '{"schema":"kdr/baseline/1","bytesPerSecond":0}')
  expect(() => readVerifyBaseline(env, target)).toThrow(
    expect.objectContaining({ code: 'bad-baseline', hint: expect.stringContaining('--save-baseline') }),
  )
})
