// The modules that kdr loads on demand only after a broker has answered, each used once through bin/kdr.js. test/bundle
// has all others.
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { expect, it } from 'vitest'
import { createModuleTracer, MODULES_NEEDING_BROKERS } from '../bundle/on-demand.ts'
import type { ProcessLab } from './harness.ts'
import { expectExit, flattenOutput } from './kdr-run.ts'

/** The lab has records in topics called shop.*. */
export const testLazyModules = (lab: () => ProcessLab): void =>
  it('the commands of this test load every lazily imported module that needs brokers', async () => {
    const { sandbox, name } = lab()
    const tracer = createModuleTracer(sandbox.home)
    const kdr = (line: string, store: string, env: Readonly<Record<string, string>> = {}) =>
      sandbox.kdr([...line.split(' '), '--cluster', name, '--store', path.join(sandbox.home, store)], {
        env: { ...tracer.env, ...env },
      })
    const expectSuccess = async (...args: Parameters<typeof kdr>): Promise<string> =>
      expectExit(await kdr(...args), 0, `kdr ${args[0]}`).out
    const inShards = (line: string, store: string) =>
      Promise.all(['1/2', '2/2'].map((shard) => expectSuccess(`${line} --shard ${shard}`, store)))

    const { name: backup } = JSON.parse(await expectSuccess('backup create --output json', 'whole'))
    await expectSuccess('backup create --workers 1', 'by-worker', { KDR_JOB: 'job', JOB_COMPLETION_INDEX: '0' })
    await inShards('backup create --topic shop.*', 'shards')
    await expectSuccess('assess --save', 'whole')
    const config = path.join(sandbox.home, 'with-store.yaml')
    writeFileSync(config, `backup: { store: ${path.join(sandbox.home, 'whole')} }\n`)
    const diagnosis = await sandbox.kdr(['diagnose', '--cluster', name, '--config', config], { env: tracer.env })
    expect(flattenOutput(diagnosis)).toContain('Verdict: healthy')
    await expectSuccess(`assess --against ${new Date().toISOString()}`, 'whole')
    await expectSuccess(`assess --against ${backup}`, 'whole')
    expect(flattenOutput(await kdr('readiness -v', 'whole'))).toContain('no backup of this cluster was ever verified')
    await inShards(
      'backup restore latest all --topic shop.* --topic-prefix copy. --no-groups --non-interactive --allow change',
      'whole',
    )
    expect(tracer.unused(MODULES_NEEDING_BROKERS)).toEqual([])
  })
