// What the command line adds to the screen of a run, and its advice about the operator's own files.
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { KdrError } from '../../../src/errors.ts'
import { advise, kdr as kdrCommand, shellLine } from '../../../src/model/advice.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { expectPastableCommands } from '../../helpers/pasted-commands.ts'
import { packScriptArchive } from '../../helpers/script-archive.ts'
import { useCommandLine } from '../command-line.ts'

const openCommandLine = useCommandLine()

const openWithDeadBroker = async () => {
  const line = openCommandLine()
  const cluster = line.deploy()
  await cluster.faults.inject('kill-broker', {}, NO_ABORT)
  await cluster.ports.clock.sleep(seconds(30))
  return { ...line, ...cluster }
}

it('shows the impact on clients once in a named recovery, and above the plan of its dry run', async () => {
  const { kdr } = await openWithDeadBroker()
  expect((await kdr('recover single-broker --dry-run')).text).toMatch(/\[7\/7\].* Impact: \d+ of .* Plan: .* DRY RUN/)
  const { text } = await kdr('recover single-broker --allow restart,change')
  expect(text).toMatch(/RPO 0 records\).* Impact: \d+ of \d+ partitions are under-replicated.*\[1\/7\]/)
  expect(text.match(/Impact:/g)).toHaveLength(1)
  expect((await kdr('recover single-broker --dry-run')).text).not.toContain('Impact:')
})

it('says after Ctrl-C that the broker was started', async () => {
  const { kdr, write, pressCtrlC } = await openWithDeadBroker()
  const { start } = write.platform
  const startAndInterrupt: typeof start = (...args) => start(...args).finally(pressCtrlC)
  Object.assign(write.platform, { start: startAndInterrupt })
  const { code, out } = await kdr('recover single-broker --allow restart,change')
  expect(code, out).toBe(6)
  expect(out).toMatch(/by Ctrl-C\n.*\nDone, but not verified: start kafka\d/)
})

it.each([
  ['', null, 2],
  ['order.avsc', '"string"', 21],
  ['order.json', '{"type":"record","name":"Order","fields":[]}', 21],
])(
  'explains for --schemas FOLDER/%s that schema files have no ids, with the step of the manual',
  async (name, content, code) => {
    const { kdr, store } = openCommandLine()
    if (content !== null) writeFileSync(join(store, name), content)
    const result = await kdr(`recover schema-registry --schemas ${join(store, name)}`)
    const [step] = /- title:[^`]+/.exec(readFileSync('docs/schema-registry.md', 'utf8'))!
    expect(result).toMatchObject({ code, text: expect.stringContaining('have no ids') })
    expect(result.text).toContain(`${step.replaceAll(/\s+/g, ' ')}next: kdr recover schema-registry leave out`)
  },
)

it('does not advise a verification after the verification of a cut-off archive', async () => {
  const { kdr, store } = openCommandLine()
  const name = 'full_backup_20250102_030405'
  writeFileSync(join(store, `${name}.tar.gz`), packScriptArchive(name, 'orders').subarray(0, -20))
  const { code, text } = await kdr(`backup verify ${name}`)
  expect(code, text).toBe(21)
  expect(text).toContain('kdr backup list')
  expect(text).not.toContain('backup verify')
})

it('sets a group of the streams protocol with its own tool in kdr assess and in a preview', async () => {
  const { kdr, deploy } = openCommandLine()
  const { write, state, ports } = deploy()
  const at = { topic: 'orders', partition: 0 }
  const commit = async (offset: bigint) => {
    await write.restore.commitOffsets('counter', [{ ...at, offset, leaderEpoch: -1, metadata: null }], NO_ABORT)
    Object.assign(state.groups.get('counter') ?? {}, { protocolType: 'streams' })
  }
  await write.kafka.append(at, [{ key: null, value: Buffer.from('one') }], NO_ABORT)
  await commit(1n)
  await kdr('assess --save')
  const before = new Date(ports.clock.now()).toISOString()
  await commit(500n)
  for (const line of [`assess --against ${before}`, 'recover offsets --group counter --dry-run -v']) {
    const { text } = await kdr(line)
    expect(text).toMatch(/kafka-streams-groups.* --reset-offsets --group counter --input-topic orders:0 /)
    expect(text).not.toContain('kafka-consumer-groups')
  }
})

it('shows the commands of a failed run whole in its ending, its journal, its handover and its report', async () => {
  const { kdr, write } = await openWithDeadBroker()
  const repair = "kubectl -n payments-eu-west-1 get pods -l 'app.kubernetes.io/name=kafka' -o wide | grep -v Running"
  const why = advise`the node is gone, as ${shellLine(repair)} shows; ${kdrCommand('doctor', '-v')}, too, says so`
  Object.assign(write.platform, { start: () => Promise.reject(new KdrError(why, { code: 'start-failed' })) })

  for (const line of ['recover single-broker --allow restart,change', 'runs show', 'runs handover']) {
    const { screen } = await kdr(`${line} --cluster prod`)
    const commands = expectPastableCommands(screen.split('\n'))
    expect(commands, screen).toEqual(expect.arrayContaining([repair, 'kdr doctor -v --cluster prod']))
  }
  const { out } = await kdr('runs report')
  expect(out).toContain(`as<br>\`${repair.replace('|', '\\|')}\`<br>shows;<br>\`kdr doctor -v --cluster prod\`<br>too`)
  expect(out).toMatch(/^```sh\nkdr drill single-broker --simulated .*\w\n```$/m)
})

it('fails kdr doctor, and warns in kdr config check, if a deployment file does not exist', async () => {
  const { kdr, deploy, configure } = openCommandLine()
  deploy()
  configure({ deployment: ['gone.yaml'] })
  expect((await kdr('config check')).text).toMatch(/gone.yaml, which does not exist.*but see \d warning/)
  expect(await kdr('doctor')).toMatchObject({ code: 1, text: expect.stringMatching(/lacks: .*Deployment for a/) })
})

it('prints the configured targets on the page for paper', async () => {
  const { kdr, configure } = openCommandLine()
  configure({ objectives: { 'single-broker': { rto: '7m', rpo: 123 } } })
  expect((await kdr('show single-broker --offline')).text).toMatch(/7 min.*123 /)
})

it.each([false, true])('advises saving the state only if no job does (saved: %s)', async (isSaved) => {
  const { kdr, deploy } = openCommandLine()
  const { write } = deploy()
  await write.kafka.append({ topic: 'orders', partition: 0 }, [{ key: null, value: Buffer.from('one') }], NO_ABORT)
  if (isSaved) await kdr('assess --save')
  await kdr('backup create')
  await write.restore.deleteTopics(['orders'], NO_ABORT)
  await kdr('recover topic orders --allow change,lose-data --confirm prod --accept-loss all')
  const { text } = await kdr('assess')
  expect(text).toContain('check what your producers have sent')
  expect(text.includes('assess --save'), text).toBe(!isSaved)
})
