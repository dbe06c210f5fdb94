// Every kdr command that the manual prints is one that kdr knows, with these arguments and flags.
import { CommanderError } from 'commander'
import { expect, it } from 'vitest'
import { buildCommandTree } from '../../src/cli/tree.ts'
import { listCodeSpans, MANUAL_PAGES, readPage } from './pages.ts'

/** Lines of shell blocks, whole, and what the text shows as code. */
const commandsOf = (page: string): readonly string[] => {
  const text = readPage(page)
  const blocks = Array.from(text.matchAll(/^```sh.*\n([\s\S]*?)^```$/gm), ([, block = '']) =>
    block.replaceAll(/\\\n\s*/g, ''),
  )
  const lines = blocks.flatMap((block) => block.split('\n')).map((line) => line.replace(/\s+#.*$/, ''))
  const inText = listCodeSpans(text.replaceAll(/^```[\s\S]*?^```$/gm, ''))
  // An ellipsis or a bar stands for several commands, a shell's brackets for what only a shell can run.
  return [...lines, ...inText]
    .map((line) => line.replace(/^npx /, '').replace(/ (> \S+|&)$/, ''))
    .filter((line) => /^kdr [a-z-]/.test(line) && !/[…|(]/.test(line))
}

/** The text may name a command without what it needs. */
const NAMED: ReadonlySet<string> = new Set([
  'commander.missingArgument',
  'commander.optionMissingArgument',
  'commander.help',
  'commander.helpDisplayed',
])

/** Why kdr would not take it; null: it would. */
const refusal = async (line: string): Promise<string | null> => {
  const program = buildCommandTree('0', async () => {})
  const all = [program]
  for (const command of all) {
    command.exitOverride().configureOutput({ writeErr: () => {}, writeOut: () => {} })
    all.push(...command.commands)
  }
  const words = Array.from(line.matchAll(/'[^']*'|"[^"]*"|\S+/g), ([word]) => word.replaceAll(/^['"]|['"]$/g, ''))
  try {
    await program.parseAsync(words.slice(1), { from: 'user' })
    return null
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error
    return NAMED.has(error.code) ? null : `${line}: ${error.message}`
  }
}

it("the check of the manual's command lines detects an unknown flag", async () => {
  expect(await refusal('kdr diagnose --no-such-flag')).toContain('--no-such-flag')
})

it.each(MANUAL_PAGES.filter((page) => commandsOf(page).length > 0))(
  'parses every kdr command that %s shows',
  async (page) => {
    const refusals = await Promise.all(commandsOf(page).map(refusal))
    expect(refusals.filter((why) => why !== null)).toEqual([])
  },
)
