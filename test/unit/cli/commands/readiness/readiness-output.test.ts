// The findings at 80 columns: nothing is wider except what has to be copied, and one cause is told once.
import { expect, it } from 'vitest'
import { formatReadiness } from '../../../../../src/cli/commands/readiness/readiness.ts'
import { loadTextStyle } from '../../../../../src/cli/output/text.ts'
import { checkReadiness } from '../../../../../src/judgement/readiness/readiness.ts'
import { spellCommands } from '../../../../../src/model/advice.ts'
import { unknown } from '../../../../../src/model/known.ts'
import { makeReadyFacts } from '../../../../helpers/readiness.ts'
import { asKnown, makeRoundRobinRows, makeTable, makeTopic } from '../../../../helpers/survey.ts'

const linesOf = async (facts = makeReadyFacts(), accepted: readonly string[] = []) =>
  formatReadiness(
    'prod',
    spellCommands(checkReadiness(facts, accepted)),
    await loadTextStyle({ colour: false, unicode: true }),
    { columns: 80 },
    false,
  )

it('prints a single line if the readiness check has no findings', async () => {
  expect(await linesOf()).toEqual(['prod: 0 findings, 18 checks passed.'])
})

it('kdr readiness prints only the first three fix commands, without wrapping them, and fits all other lines into 80 columns', async () => {
  const names = ['one', 'two', 'three', 'four', 'five']
  const facts = makeReadyFacts()
  const weak = makeTable(
    names.map((name) => makeTopic(name, { uncleanElection: asKnown(true) })),
    names.flatMap((name) => makeRoundRobinRows(name, 1, 3)),
  )
  const lines = await linesOf({ ...facts, survey: { ...facts.survey, partitions: weak } })
  const commands = lines.filter((line) => line.startsWith('  kafka-configs'))
  expect(commands).toHaveLength(3)
  expect(lines.join('\n')).toContain('and 2 more commands: --output json has them all')
  expect(lines.filter((line) => line.length > 80 && !commands.includes(line))).toEqual([])
})

it('prints a cause only once even if it prevents several readiness checks', async () => {
  const facts = makeReadyFacts()
  const lines = await linesOf({
    ...facts,
    survey: { ...facts.survey, partitions: unknown('no broker answered', 'test') },
  })
  expect(lines.filter((line) => line.includes('no broker answered'))).toHaveLength(1)
  expect(lines[0]).toContain('replication-factor, internal-topics, unclean-election')
})

it('lists the readiness findings that the configuration marks as accepted', async () => {
  const facts = makeReadyFacts({ backups: asKnown({ last: null, verified: null }) })
  expect(await linesOf(facts, ['backup'])).toEqual([
    'Accepted by the configuration: backup.',
    'prod: 0 findings, 16 checks passed.',
  ])
})
