// kdr help: commands, tables and single words.
import { afterAll, beforeAll, expect, it } from 'vitest'
import { loadCommand, loadCommandTree } from '../../../src/cli/command-loader.ts'
import { toFlagName } from '../../../src/cli/flags.ts'
import { validateScenarioFlags } from '../../../src/cli/run/scenario.ts'
import { buildCommandTree } from '../../../src/cli/tree.ts'
import { ALL_SCENARIOS, SCENARIOS } from '../../../src/scenarios/index.ts'
import { createKdrRunner, type KdrRunner } from '../../helpers/kdr.ts'

let kdr: KdrRunner
beforeAll(() => {
  kdr = createKdrRunner()
})
afterAll(() => kdr.remove())

it('kdr help guards explains every safety check under the name that --force accepts for it', async () => {
  const { code, out } = await kdr(['help', 'guards'])
  expect(code).toBe(0)
  expect(out).toMatch(/^ {2}min-isr \(G1\)$/m)
  expect(out).toMatch(/^ {2}quorum-majority \(G5\)$/m)
  const { out: json } = await kdr(['help', 'guards', '--output', 'json'])
  expect(JSON.parse(json)).toMatchObject({
    schema: 'kdr/guards/1',
    guards: expect.arrayContaining([expect.objectContaining({ id: 'G2', name: 'blank-disk' })]),
  })
})

it.each([
  [['ISR'], /^isr: The replicas/],
  [['log', 'end', 'offset'], /^log end offset: /],
  [['min-isr'], /^min isr: How many replicas/],
  [['blank-disk'], /^blank-disk: a guard that refuses a start/],
  [['G5'], /^quorum-majority: a guard/],
])('kdr help explains the term %s', async (words, said) => {
  const { code, out } = await kdr(['help', ...words])
  expect(code).toBe(0)
  expect(out).toMatch(said)
})

it('suggests a help topic for an unknown word', async () => {
  const { code, err } = await kdr(['help', 'gards'])
  expect(code).toBe(2)
  expect(err).toContain('did you mean guards')
})

it('lists each scenario with its own flags in the help of kdr recover, within 60 lines', async () => {
  const { out } = await kdr(['recover', '--help'])
  for (const { id, title } of SCENARIOS) expect(out).toMatch(new RegExp(`^ {2}${id} +${title.slice(0, 30)}`, 'm'))
  expect(out.trimEnd().split('\n').length).toBeLessThanOrEqual(60)
  expect(out).toMatch(
    /^ {2}complete-loss .*\n +--gone, --backup, --to-time, --retained-only,\s+--restore-purged, --restore-retention, --no-fence,\s+--connect-stopped, --streams-state-empty$/m,
  )
})

it('shows only the flags and examples of one scenario in the help of that scenario', async () => {
  const { code, out } = await kdr(['recover', '--dry-run', 'complete-loss', '--help'])
  expect(code).toBe(0)
  expect(out).toMatch(/--gone <ids> +nodes whose disks are lost/)
  for (const text of ['--store <where>', '--allow', '--cluster <name>', '$ kdr recover complete-loss '])
    expect(out).toContain(text)
  expect(out).not.toMatch(/--broker|--snapshot|single-broker/)
  expect((await kdr(['help', 'recover', 'complete-loss'])).out).toBe(out)
})

it.each(ALL_SCENARIOS)('has examples for $id that parse and that use each of its flags', async (scenario) => {
  const shown = new Set<string>()
  for (const usage of scenario.usages)
    await buildCommandTree('0', async (_, command) => {
      validateScenarioFlags(scenario, command.opts())
      for (const [name, value] of Object.entries(command.opts()))
        shown.add(toFlagName(value === false ? `no-${name}` : name))
    }).parseAsync(['recover', scenario.id, ...usage.split(' ')], { from: 'user' })
  const flags = Object.keys(scenario.flags).map(toFlagName)
  expect(flags.filter((flag) => flag !== '--backup' && !shown.has(flag))).toEqual([])
})

it('accepts --store in every command that reads a backup store', async () => {
  const leaves = (await loadCommandTree(buildCommandTree('0', async () => {}))).commands
    .filter((command) =>
      /^(?:diagnose|recover|verify|assess|drill|protect|backup|doctor|readiness)$/.test(command.name()),
    )
    .flatMap((command) => (command.options.length > 0 ? [command] : command.commands))
  expect(leaves.length).toBeGreaterThan(14)
  expect(
    leaves.filter(({ options }) => !options.some(({ long }) => long === '--store')).map((each) => each.name()),
  ).toEqual([])
})

it('checks the store that --store names in kdr doctor', async () => {
  const { out } = await kdr(['doctor', '--store', 'no such folder', '--output', 'json'])
  expect(out).toMatch(/no backup store at .*no such folder/)
})

it('prints the same help for a command whether or not the other commands are loaded', async () => {
  const whole = await loadCommandTree(buildCommandTree('0', async () => {}))
  const unloaded = buildCommandTree('0', async () => {})
  expect(unloaded.helpInformation()).toBe(whole.helpInformation())
  for (const [at, command] of unloaded.commands.entries())
    expect((await loadCommand(command)).helpInformation()).toBe(whole.commands[at]?.helpInformation())
})

it('prints the same help for kdr backup help restore as for kdr backup restore --help', async () => {
  const [byCommand, byFlag] = [await kdr(['backup', 'help', 'restore']), await kdr(['backup', 'restore', '--help'])]
  expect(byCommand.out).toContain('--topic-prefix')
  expect(byCommand.out).toBe(byFlag.out)
})

it('the help of kdr verify describes its optional argument, which selects what to check', async () => {
  expect((await kdr(['verify', '--help'])).out).toMatch(/^ {2}part +what to check \(default: everything\)/m)
})

it.each([
  ['--help', 0, /^In an incident:\n {2}diagnose.*^Backups:\n {2}protect.*^Preparation:.*^ {2}doctor/ms],
  ['help guards --json', 0, /"schema": ?"kdr\/guards\/1"/],
  ['recover controllers --help', 0, /--snapshot/],
  ['diagnose --bootstrap-server', 2, /'--bootstrap <addresses>' argument missing/],
  ['restore latest', 2, /kdr backup restore --help/],
  ['recover single-broker -y', 2, /--allow/],
  ['scenarios', 2, /single-broker.*complete-loss/s],
  ['demo', 2, /kdr drill single-broker --simulated --ask/],
  ['run', 2, /kdr recover/],
  ['recover single-broker kafka-2', 2, /--broker\s+kafka-2/],
  ['diagnose --kubeconfig file', 2, /KUBECONFIG/],
  ['drill quorum --dry-run', 2, /kdr recover quorum --dry-run --assume-failure/],
  ['recover multi-broker --simulated', 2, /kdr drill multi-broker --simulated --ask/],
  ['recover --ask', 2, /always asks/],
  ['recover single-broker', 2, /kdr drill single-broker --simulated --ask/],
])('responds to kdr %s, a habit from other tools, with a helpful answer', async (line, exit, answer) => {
  const { code, out, err } = await kdr(line.split(' '))
  expect(code).toBe(exit)
  expect(out + err).toMatch(answer)
})

it('lists each command on one line, and ends with examples, within 45 lines of 80 columns', async () => {
  const lines = (await kdr(['--help'])).out.trimEnd().split('\n')
  expect(lines.length).toBeLessThanOrEqual(45)
  expect(lines.filter((line) => line.length > 80)).toEqual([])
  for (const command of buildCommandTree('0', async () => {}).commands)
    expect(lines).toContainEqual(expect.stringMatching(`^ {2}${command.name()} +${command.description()}$`))
  expect(lines.slice(-3).join('\n')).toMatch(/kdr recover .*--simulated --ask/s)
})

it('lists the scenarios in the help of kdr drill, and the faults in a help topic', async () => {
  const { out } = await kdr(['drill', '--help'])
  for (const { id } of ALL_SCENARIOS) expect(out).toContain(`\n  ${id} `)
  expect(out).not.toContain('wipe-controller')
  expect((await kdr(['help', 'faults'])).out).toContain('wipe-controller')
})
