// The modules that kdr loads on demand only after a broker has answered, each used once through bin/kdr.js. test/bundle has all others.
import path from 'node:path'
import { expect, it } from 'vitest'
import { NEED_BROKERS, tracerIn } from '../bundle/on-demand.ts'
import type { Ready } from './harness.ts'

/** The lab has records in topics called shop.*. */
export const usesModulesOnDemand = (lab: () => Ready): void =>
  it('uses every module that is loaded on demand and needs brokers', async () => {
    const { here, name } = lab()
    const tracer = tracerIn(here.home)
    const kdr = async (line: string, store: string, env: Readonly<Record<string, string>> = {}) => {
      const ran = await here.kdr([...line.split(' '), '--cluster', name, '--store', path.join(here.home, store)], { env: { ...tracer.env, ...env } })
      return { ...ran, text: `kdr ${line}\n${ran.out}${ran.err}` }
    }
    const succeeds = async (...args: Parameters<typeof kdr>): Promise<string> => {
      const { code, text, out } = await kdr(...args)
      expect(code, text).toBe(0)
      return out
    }
    const inShards = (line: string, store: string) => Promise.all(['1/2', '2/2'].map((shard) => succeeds(`${line} --shard ${shard}`, store)))

    const { name: backup } = JSON.parse(await succeeds('backup create --output json', 'whole'))
    await succeeds('backup create --workers 1', 'by-worker', { KDR_JOB: 'job', JOB_COMPLETION_INDEX: '0' })
    await inShards('backup create --topic shop.*', 'shards')
    await succeeds('assess --save', 'whole')
    await succeeds(`assess --against ${new Date().toISOString()}`, 'whole')
    await succeeds(`assess --against ${backup}`, 'whole')
    expect((await kdr('readiness', 'whole')).text).toContain('no backup of this cluster was ever verified')
    await inShards('backup restore latest all --topic shop.* --topic-prefix copy. --no-groups --non-interactive --allow change', 'whole')
    expect(tracer.unused(NEED_BROKERS)).toEqual([])
  })
