// `kdr runs abandon` on the command line, and what the other commands advise afterwards.
import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { UNFINISHED_RUNS, unpackReleasedSamples } from '../../released/release-samples.ts'
import { useCommandLine } from '../command-line.ts'

const openCommandLine = useCommandLine()
const OFFSETS = { name: '__consumer_offsets', partitions: 1 }

const stage = () => {
  const { kdr, deploy: deploySimulated } = openCommandLine()
  const run = async (code: number, line: string) => {
    const result = await kdr(line)
    expect(result.code, `kdr ${line}: ${result.text}`).toBe(code)
    return result
  }
  /** kdr abandons no run on a cluster that calls itself simulated. */
  const deploy = (options: Parameters<typeof deploySimulated>[0]) => {
    const cluster = deploySimulated(options)
    const target = { platform: 'process', cluster: 'prod', identity: `lab ${options?.seed}` } as const
    Object.assign(cluster.ports.platform, { identity: async () => target })
    return { ...cluster, target }
  }
  return { kdr, run, deploy }
}

/** Makes a change of the cluster fail until the result is called. */
const breakCall = <Port extends object>(port: Port, name: keyof Port) => {
  const working = port[name]
  Object.assign(port, { [name]: () => Promise.reject(new Error('it is broken')) })
  return () => Object.assign(port, { [name]: working })
}

/** A recovery has stopped a hung broker, and could not start it. */
const stageStoppedRun = async () => {
  const staged = stage()
  const cluster = staged.deploy({ topics: [OFFSETS, { name: 'orders', partitions: 3 }] })
  await cluster.faults.inject('hang-broker', {}, NO_ABORT)
  const mend = breakCall(cluster.write.platform, 'start')
  const { out } = await staged.run(1, 'recover single-broker --allow restart,change,stop --confirm prod -o json')
  return { ...staged, cluster, mend, id: JSON.parse(out).run as string }
}

const expectNoResume = async (kdr: ReturnType<typeof stage>['kdr'], id: string) => {
  const lines = ['runs list', `runs handover ${id}`, `runs report ${id}`, `runs show ${id}`, 'diagnose', 'recover -n']
  for (const line of [...lines, 'verify system', 'backup create']) {
    const { text } = await kdr(line)
    expect.soft(text, line).not.toMatch(/runs resume|can be resumed/)
  }
}

it('closes a run only with an approval, and no command advises its resume afterwards', async () => {
  const { kdr, run, mend, id } = await stageStoppedRun()
  mend()
  expect((await run(0, 'runs abandon --dry-run')).text).toMatch(/start kafka\d.*close run/)
  expect((await run(4, 'runs abandon')).text).toContain('--allow restart,change')
  expect((await run(0, 'runs list')).text).toContain(`kdr runs resume ${id}`)

  const result = JSON.parse((await run(0, 'runs abandon --allow restart,change -o json')).out)
  expect(result).toMatchObject({ outcome: 'abandoned', abandons: id, verdict: { left: [] } })
  const shown = JSON.parse((await run(0, `runs show ${id} -o json`)).out)
  expect(shown).toMatchObject({ result: 'abandoned', resumable: false, abandonedBy: result.run })
  expect((await run(2, `runs resume ${id}`)).text).toContain(`was abandoned by run ${result.run}`)
  for (const line of ['runs resume', 'runs abandon']) expect((await run(2, line)).text).toContain('no unfinished run')
  await expectNoResume(kdr, id)
})

it.each(['runs resume', 'runs abandon'])('continues an abandon that has failed with kdr %s', async (command) => {
  const { run, mend, id } = await stageStoppedRun()
  const failed = JSON.parse((await run(1, 'runs abandon --allow restart,change -o json')).out)
  expect((await run(2, `runs resume ${id}`)).text).toContain(`kdr runs resume ${failed.run}`)
  mend()
  expect(JSON.parse((await run(0, `${command} --allow restart,change -o json`)).out).run).toBe(failed.run)
})

it('refuses a run that still works, and only closes one whose cluster was replaced', async () => {
  const { run, cluster, deploy, id } = await stageStoppedRun()
  await cluster.lock.acquire(cluster.target, id, null)
  expect((await run(8, 'runs abandon --allow restart,change')).text).toContain('Ctrl-C')

  deploy({ seed: 2 })
  expect((await run(5, 'runs abandon --allow restart,change')).text).toContain('--close-only')
  await run(4, 'runs abandon --close-only')
  expect((await run(2, `runs abandon ${id} --close-only --allow change --cluster other`)).text).toContain('not other')
  expect((await run(0, 'runs abandon --close-only --allow change')).text).toMatch(/NOT UNDONE.*kafka\d/)
  expect((await run(0, 'runs list')).text).not.toContain('resume')
})

it('closes the unfinished run of another machine only with --take-over', async () => {
  const { kdr, store } = openCommandLine()
  const { run } = UNFINISHED_RUNS['7d68559']
  const samples = unpackReleasedSamples('7d68559')
  cpSync(join(samples.folder, 'runs', run), join(store, '../laptop/kdr/runs', run), { recursive: true })
  samples.remove()
  const journal = join(store, '../laptop/kdr/runs', run, 'journal.ndjson')
  const [started = ''] = readFileSync(journal, 'utf8').split('\n')
  writeFileSync(journal, `${started.replace(/"host":"[^"]*"/, '"host":"elsewhere"')}\n`)
  const close = `runs abandon ${run} --close-only --allow change`
  expect(await kdr(close)).toMatchObject({ code: 8, text: expect.stringContaining(`--take-over ${run}`) })
  expect(await kdr(`${close} --take-over ${run}`)).toMatchObject({ code: 0 })
})

it('has no default for the topics of an unfinished restore', async () => {
  const { kdr, run, deploy } = stage()
  const { write } = deploy({ topics: [OFFSETS, { name: 'orders', partitions: 1 }] })
  await write.kafka.append({ topic: 'orders', partition: 0 }, [{ key: null, value: Buffer.from('x') }], NO_ABORT)
  await run(0, 'backup create')
  const mend = breakCall(deploy({ seed: 2, topics: [OFFSETS] }).write.restore, 'alterTopics')
  const id = JSON.parse((await run(1, 'backup restore latest all --allow change -o json')).out).run
  mend()
  expect((await run(2, 'runs resume --restore-purged')).text).toContain(`abandon ${id} --topics delete`)
  expect((await run(2, 'runs resume --no-groups')).text).not.toContain('abandon')
  expect((await run(2, 'runs abandon --allow change')).text).toMatch(/--topics keep.*--topics delete/)
  await run(0, 'runs abandon --topics delete --producers-stopped --allow change,delete --confirm prod')
  await expectNoResume(kdr, id)
})

it.each(['cancel', 'abort', 'runs cancel', 'runs abort'])('points from kdr %s to the command', async (line) => {
  expect((await stage().run(2, line)).text).toContain('kdr runs abandon')
})
