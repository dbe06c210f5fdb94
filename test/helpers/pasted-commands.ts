// Checks that the commands on a screen can be pasted. It finds them by their looks, as an operator does, and knows
// nothing of how kdr marks them. So a command that is hidden in prose fails here.
import { expect } from 'vitest'
import { formatRunEnding } from '../../src/cli/output/run-messages.ts'
import type { RunEvent } from '../../src/engine/events.ts'
import { COMMAND_SELECTORS } from '../../src/model/kdr-command.ts'

const KDR = `kdr (?:${Object.keys(COMMAND_SELECTORS).join('|')})\\b`

/** A mere name, as in "kdr protect is paused", has no flags, and no one is told to run it. */
const COMMAND_PATTERN = new RegExp(
  [
    String.raw`${KDR}(?: [^\s,;:.]+){0,2} --?[a-z]`,
    `(?<=\\brun |\\bthen: )${KDR}`,
    String.raw`\b(?:kubectl|helm|docker|curl) (?:-|(?:scale|patch|delete|get|exec|rollout|annotate|start|stop) \S)`,
    String.raw`\bkafka-[a-z-]+(?:\.sh -| --(?:bootstrap|alter|add|reset))`,
  ]
    .join('|')
    .replaceAll(' ', String.raw`\s+`),
  'g',
)

/** What may stand before a command: the time of a log, a label such as `Next:`, and a prompt. */
const MARGIN_PATTERN = /^(?:[\d:]{8} )? *(?:(?:\w+|By hand|To do|Do not)(?:: +| {2,}))?(?:\$ )?/
const PROGRAM_PATTERN = /^(?:kdr|kubectl|helm|docker|curl|ssh|sudo|printf|echo|cat|sed|\w+=\S+|\S*kafka-[\w.-]+) /
const PROSE_PATTERN =
  /[,;:.]$|[,:] |\. [A-Z]| (?:then|and|or|the|to|if|it|is|again|shows|says|lists|prints|does|makes)(?: |$)/

const stripMargin = (line: string): string => line.replace(MARGIN_PATTERN, '')

/** Expects each command whole and alone on its line, without punctuation after it. Returns the commands. */
export const expectPastableCommands = (lines: readonly string[]): readonly string[] => {
  const screen = lines.join('\n')
  const commands = new Map<number, string>()
  for (const { 0: start, index } of screen.matchAll(COMMAND_PATTERN)) {
    const [from, rest] = [screen.lastIndexOf('\n', index) + 1, screen.slice(index)]
    const [end = '', below = ''] = rest.split('\n', 2)
    const command = stripMargin(screen.slice(from, index) + end)
    const words = command.replaceAll(/'[^']*'|"[^"]*"| +# .*/g, 'X')
    const isWrapped = start.includes('\n') || /^ *--[\w-]+(?: \S+)?(?: --|[,;.]?$)/.test(below)
    if (!PROGRAM_PATTERN.test(command) || PROSE_PATTERN.test(words) || isWrapped)
      expect.fail(`this command cannot be pasted: ${command}\n\n${screen}`)
    commands.set(from, command)
  }
  return [...commands.values()]
}

/** Expects the same commands in the ending at 80 columns as on a screen that is too wide to wrap. Returns them. */
export const expectPastableEnding = (events: readonly RunEvent[]): readonly string[] => {
  const started = events.find((each) => each.type === 'run.started') ?? null
  const end = events.findLast((each) => each.type === 'run.finished')
  if (end === undefined) throw new Error('the run has not ended')
  // With these flags, every command of kdr differs from its name.
  const selection = { cluster: { name: 'payments-eu-west-1' }, config: '/etc/kdr/payments-eu-west-1/kdr.yaml' }
  const findAt = (columns: number) => expectPastableCommands(formatRunEnding(end, started, { columns, selection }))
  expect(findAt(80)).toEqual(findAt(Number.POSITIVE_INFINITY))
  return findAt(80)
}
