// The pages of kdr show: a person can follow each of them, on paper and on a cluster of each platform.
import { execFileSync } from 'node:child_process'
import { afterAll, describe, expect, it } from 'vitest'
import { buildKubectlCommands } from '../../../../src/adapters/kubernetes/kubectl-commands.ts'
import { renderRunbookPage } from '../../../../src/cli/commands/show-page.ts'
import { wrapMarkdownPage } from '../../../../src/cli/output/text.ts'
import { buildCommandTree } from '../../../../src/cli/tree.ts'
import { openSimulatedWorld } from '../../../../src/cli/wiring/labs.ts'
import { STANDARD_ASPECTS } from '../../../../src/model/survey.ts'
import { outlinePairRunbook } from '../../../../src/scenarios/failover/runbook.ts'
import { ALL_SCENARIOS } from '../../../../src/scenarios/index.ts'
import { describeSite } from '../../../../src/scenarios/shared/by-hand/site.ts'
import { kdrLine } from '../../../../src/scenarios/shared/by-hand/text.ts'
import type { Scenario } from '../../../../src/scenarios/shared/scenario.ts'
import { createKdrRunner } from '../../../helpers/kdr.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

const kdr = createKdrRunner()
afterAll(() => kdr.remove())

const listCommands = (page: string): readonly string[] =>
  Array.from(page.matchAll(/^```sh\n([\s\S]*?)\n```$/gm)).flatMap(([, block = '']) => block.split('\n'))

/** Fills in the words that kdr's parser checks, and fails like kdr for a command or flag that it does not know. */
const parseKdrCommand = async (line: string): Promise<void> => {
  const program = buildCommandTree('0', async () => {})
  const all = [program]
  for (const command of all) {
    command.exitOverride().configureOutput({ writeErr: () => {}, writeOut: () => {} })
    all.push(...command.commands)
  }
  const words = line.replaceAll(/\b(?:BROKER|GONE)_ID\b/g, '2').split(' ')
  await program.parseAsync(words.slice(1), { from: 'user' })
}

/** Commands of other runbooks that take down what still works, or lose records. */
const HARMFUL = /scale statefulset|delete pod -l|--force|--election-type unclean|down -v|delete pvc|\brm /

const checkPage = async (page: string, outline: Scenario['outline']): Promise<void> => {
  const steps = page.split(/^## (?=\d)/m).slice(1)
  expect(steps.map((step) => step.split('\n', 1)[0])).toEqual(outline.map(({ number, title }) => `${number}. ${title}`))
  for (const step of steps) expect(step).toContain('**It worked if** ')

  const commands = listCommands(page)
  expect(commands.filter((line) => HARMFUL.test(line))).toEqual([])
  execFileSync('sh', ['-n'], { input: commands.join('\n') })

  const ofKdr = new Set(commands.filter((line) => line.startsWith('kdr ')))
  expect(ofKdr.size).toBeGreaterThan(2)
  for (const line of ofKdr) await expect(parseKdrCommand(line), line).resolves.toBeUndefined()
}

it('the parser with which these tests check printed commands rejects unknown flags', async () => {
  await expect(parseKdrCommand('kdr recover --no-such-flag')).rejects.toThrow('--no-such-flag')
})

describe('the runbook that kdr show --offline prints', () => {
  it.each([
    ...ALL_SCENARIOS.map(({ id, outline }) => [id, outline] as const),
    ['failover', outlinePairRunbook('failover').runbook.outline],
    ['failover --planned', outlinePairRunbook('failover-planned').runbook.outline],
    ['failback', outlinePairRunbook('failback').runbook.outline],
  ] as const)('has the numbered steps of %s, with commands that parse and do no harm', async (name, outline) => {
    const { code, out } = await kdr(['show', ...name.split(' '), '--offline'])

    expect(code).toBe(0)
    await checkPage(out, outline)
    for (const step of out.split(/^## (?=\d)/m).slice(1)) expect(step).toContain('```sh')
  })

  it('has commands for Kubernetes, Docker and systemd, and for both KRaft and ZooKeeper', async () => {
    const { out } = await kdr(['show', 'single-broker', '--offline'])

    expect(listCommands(out)).toEqual(
      expect.arrayContaining([
        'kubectl -n NAMESPACE delete pod NODE --grace-period=120   # Kubernetes',
        'docker start NODE   # Docker',
        'sudo systemctl start NODE   # systemd',
        'kafka-metadata-quorum --bootstrap-server BOOTSTRAP describe --replication',
        expect.stringContaining('echo srvr'),
      ]),
    )
  })

  it('lists the individual tasks of each step only with -v', async () => {
    const args = ['show', 'single-broker', '--offline']

    expect((await kdr(args)).out).not.toContain('`await-isr`')
    expect((await kdr([...args, '-v'])).out).toMatch(/## 6\. [^#]*`await-isr`/)
  })
})

describe.each(['zookeeper', 'kraft'] as const)(
  'the runbook that kdr show prints for a cluster on Kubernetes with %s',
  (mode) => {
    const render = async (entry: Scenario): Promise<string> => {
      const { world } = await openSimulatedWorld({ seed: 1, mode, cluster: 'prod', registries: 2 })
      const survey = await world.observe(STANDARD_ASPECTS, null, NO_ABORT)
      const commands = buildKubectlCommands({
        namespace: 'events',
        context: 'eu',
        kubeconfig: null,
        getLastNodes: () => new Map(),
      })
      const site = describeSite({ ...survey, target: { ...survey.target, platform: 'kubernetes' } }, commands, [2])
      const page = renderRunbookPage({
        runbook: entry,
        parts: [],
        texts: (await entry.page())(site),
        run: kdrLine('recover', entry.id),
        resume: kdrLine('runs', 'resume'),
        cluster: { name: 'prod', flags: ['--namespace', 'events'], platform: 'kubernetes', id: null, example: '' },
        showsTasks: false,
        notes: null,
      })
      return wrapMarkdownPage(page, { interactive: false, columns: 80 }).join('\n')
    }

    it.each(ALL_SCENARIOS)('has only commands that fit this cluster in the scenario $id', async (entry) => {
      const page = await render(entry)

      await checkPage(page, entry.outline)
      const commands = listCommands(page).join('\n')
      expect(commands).not.toMatch(/^(?:docker|sudo|kubectl (?!-n events --context eu))/m)
      expect(commands).not.toMatch(mode === 'kraft' ? /srvr|--snapshot/ : /kafka-metadata-quorum/)
    })

    it('deletes the pod of the failed broker only after the check of its disks, and warns first', async () => {
      const page = await render(ALL_SCENARIOS.find(({ id }) => id === 'single-broker') as Scenario)

      expect(page.match(/delete pod \S+/g)).toEqual(['delete pod kafka2'])
      expect(page).toMatch(/## 5\. [^#]*\*\*Warning:\*\*[^#]*delete pod kafka2/)
    })
  },
)
