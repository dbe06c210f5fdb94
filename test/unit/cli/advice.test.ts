// Advice goes through the printer of commands: free text would work on the default cluster. This reads the source, so
// it also covers advice that no other test reaches.
import { readdirSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { expect, it } from 'vitest'
// biome-ignore lint/suspicious/noDeprecatedImports: vitest does not export its successor
import { parseAst } from 'vitest/node'
import { loadCommandTree } from '../../../src/cli/command-loader.ts'
import { CLUSTER_FLAGS } from '../../../src/cli/flags.ts'
import { buildCommandTree } from '../../../src/cli/tree.ts'
import { errorMessage, hasCode } from '../../../src/errors.ts'
import { addSelection, COMMAND_SELECTORS } from '../../../src/model/kdr-command.ts'
import { listCommands, parseCommand } from '../../helpers/advised-command.ts'

const SRC = path.join(import.meta.dirname, '..', '..', '..', 'src')
/** Help and templates are about no cluster. */
const HELP_FILE_PATTERN =
  /^(errors|model\/(advice|kdr-command)|config\/(descriptions|templates)|cli\/(tree|output\/overview|flags|command-loader|commands\/(help|completion|recover\/spec)))\.ts$/
const HELP_FIELDS = ['help', 'moreHelp', 'examples', 'flags', 'arguments']
/** Without flags, `kdr protect` is the name of a process. */
const FREE_COMMAND_PATTERN = new RegExp(
  String.raw`\bkdr (?!protect(?! -))(${Object.keys(COMMAND_SELECTORS).join('|')})(?![\w-])`,
)

interface SyntaxNode {
  readonly type?: string
  readonly name?: string
  readonly value?: string | { readonly cooked?: string } | null
  readonly key?: SyntaxNode
  readonly callee?: SyntaxNode
  readonly arguments?: readonly SyntaxNode[]
}

const found: { file: string; node: SyntaxNode }[] = []
const collect = (file: string, node: SyntaxNode | null): void => {
  if (typeof node !== 'object' || node === null || HELP_FIELDS.includes(node.key?.name ?? '')) return
  if (/^(Literal|TemplateElement|CallExpression)$/.test(node.type ?? '')) found.push({ file, node })
  for (const child of Object.values(node)) collect(file, child)
}
for (const file of readdirSync(SRC, { recursive: true, encoding: 'utf8' })) {
  const text = file.endsWith('.ts') && !HELP_FILE_PATTERN.test(file) ? readFileSync(path.join(SRC, file), 'utf8') : ''
  if (FREE_COMMAND_PATTERN.test(text) || text.includes('advice.ts')) collect(file, parseAst(text, { lang: 'ts' }))
}

it('the source writes every advised kdr command with kdr(…) or nameCommand(…), never as a plain string', () => {
  const texts = found.map(
    ({ file, node: { value } }) => `${file}: ${typeof value === 'object' ? value?.cooked : value}`,
  )
  expect(texts.filter((text) => FREE_COMMAND_PATTERN.test(text))).toEqual([])
})

it('parses every kdr command that the source suggests, with its flags and arguments', async () => {
  const lines = found.flatMap(({ node }) => {
    const at = ['kdr', 'kdrOn'].indexOf(node.callee?.name?.replace('kdrNext', 'kdr') ?? '')
    const words = (node.arguments ?? []).slice(at).filter(({ type }) => type !== 'SpreadElement')
    return at < 0 ? [] : words.map(({ value }) => value ?? '1').join(' ')
  })
  expect(lines.length).toBeGreaterThan(200)
  const wrong: string[] = []
  // The compiler checks a subcommand that is a variable.
  for (const line of new Set(lines.filter((each) => !/--help$|^(backup|runs) 1/.test(each))))
    await parseCommand(line.split(' ')).catch((error: unknown) => {
      // Variables and placeholders have no valid value here.
      const isValue = hasCode(error, 'commander.invalidArgument') && /'(1|[A-Z]+)' is invalid/.test(errorMessage(error))
      if (!isValue) wrong.push(`kdr ${line}: ${errorMessage(error)}`)
    })
  expect(wrong).toEqual([])
})

it('adds to each advised kdr command only the flags that this command accepts', async () => {
  const flags = Object.keys(CLUSTER_FLAGS).flatMap((syntax) => syntax.split(' '))
  const selection = { cluster: { name: 'a', flags }, config: 'b', store: 'c', timeout: 1000 }
  const [program, ...commands] = listCommands(await loadCommandTree(buildCommandTree('0', async () => {})))
  const paths: string[] = []
  for (const command of commands.filter((each) => each.commands.length === 0 || each.options.length > 0)) {
    const chain = command.parent === program || command.parent === null ? [command] : [command.parent, command]
    const words = chain.map((each) => each.name())
    const taken = [program, ...chain].flatMap((each) => each?.options.map(({ long }) => long))
    paths.push(words.join(' '))
    expect(
      addSelection(words, selection).filter((word) => word.startsWith('--') && !taken.includes(word)),
      paths.at(-1),
    ).toEqual([])
  }
  expect(paths.sort()).toEqual(Object.keys(COMMAND_SELECTORS).sort())
})
