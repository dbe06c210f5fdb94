// Renders the output of `kdr show` as a Markdown page that tells a person how to do a recovery by hand.
//
// The page gives each step's reason, commands and check, with texts from the scenario's page.ts. With -v, it also lists
// the tasks that kdr runs for each step.
import { compact } from '../../collections.ts'
import { groupByStep } from '../../engine/outline.ts'
import { describeOwnAction, describeOwnConditions } from '../../engine/own-steps/placement.ts'
import { type Effect, getOwnStep, type Runbook, type RunbookPart, type Task } from '../../engine/task.ts'
import { formatKdrCommand, spellCommands } from '../../model/advice.ts'
import { escapeControlChars } from '../../model/escaping.ts'
import type { CommandSelection } from '../../model/kdr-command.ts'
import { type OwnStep, RUN_ANCHOR } from '../../model/own-steps.ts'
import { DEFAULT_STALL_TIMEOUT_MS } from '../../ports/retry.ts'
import { DIAGNOSED_SCENARIOS } from '../../scenarios/index.ts'
import type { KdrLine, PageAction, PageCommand, PageTexts } from '../../scenarios/shared/by-hand/text.ts'
import { formatDuration } from '../../units.ts'
import { listPlaces } from '../run/own-steps.ts'

interface PageCluster {
  readonly name: string
  /** The flags that name it. */
  readonly flags: readonly string[]
  readonly platform: string
  readonly id: string | null
  /** The failure that the commands are filled in for. */
  readonly example: string
}

export interface RunbookPage {
  readonly runbook: Pick<Runbook<never>, 'id' | 'title' | 'symptoms' | 'objectives' | 'outline'>
  /** The runbook's tasks, with the team's own steps. */
  readonly parts: readonly RunbookPart[]
  readonly texts: PageTexts
  /** The kdr command that does all steps automatically, and the one that resumes it. */
  readonly run: KdrLine
  readonly resume: KdrLine
  /** The cluster that the commands are filled in for, or null if the page is a checklist for paper. */
  readonly cluster: PageCluster | null
  /**
   * True if kdr knows only the cluster's Kafka addresses, and so could not run a recovery that starts or stops nodes.
   */
  readonly isKafkaOnly?: boolean
  /** True if the cluster is known to have no ZooKeeper. */
  readonly isKraft?: boolean
  readonly showsTasks: boolean
  readonly selection?: CommandSelection | undefined
  readonly notes: string | null
}

type Paragraph = readonly string[]

/** Whether the command is a recovery that starts or stops nodes, which kdr can do only through their platform. */
const needsPlatform = ({ words: [command, name] }: KdrLine): boolean =>
  command === 'recover' && DIAGNOSED_SCENARIOS.some(({ id, aliases = [] }) => [id, ...aliases].includes(name ?? ''))

const formatCommand = (page: RunbookPage, command: PageCommand): string => {
  if (typeof command === 'string') return command

  // In an offline checklist, a reference to another `kdr show` page needs --offline too.
  const words = page.cluster === null && command.words[0] === 'show' ? [...command.words, '--offline'] : command.words
  const cluster = command.cluster ? { name: command.cluster } : (page.cluster ?? undefined)
  const line = spellCommands(formatKdrCommand(words, cluster), page.selection)
  return page.isKafkaOnly && needsPlatform(command) ? `# once kdr knows where the nodes run: ${line}` : line
}

const formatCodeBlock = (page: RunbookPage, commands: readonly PageCommand[]): Paragraph =>
  commands.length === 0 ? [] : ['```sh', ...commands.map((command) => formatCommand(page, command)), '```']

const formatPageAction = (page: RunbookPage, { text, warning, commands }: PageAction): readonly Paragraph[] => [
  [text],
  warning === undefined ? [] : [`> **Warning:** ${warning}`],
  formatCodeBlock(page, commands),
]

/** What kdr asks before a task, by the task's effect, which is the worst that it can do. */
const GATE_TEXT_BY_EFFECT: Readonly<Record<Effect, string>> = {
  read: 'only reads',
  notify: 'sends a message',
  probe: "changes only kdr's own test objects",
  restart: 'asks y/N',
  change: 'asks y/N',
  stop: "asks to type the target's name",
  delete: "asks to type the target's name",
  'lose-data': 'shows the loss and asks to type it',
}

const formatOwnStep = (page: RunbookPage, own: OwnStep): readonly Paragraph[] => {
  const question = 'instruction' in own.action ? 'asks to type done' : GATE_TEXT_BY_EFFECT[own.effect]
  const anchor = listPlaces(page.parts).find(({ id }) => id === own.anchor)
  const conditions = compact([
    own.anchor === RUN_ANCHOR ? `${own.position} the run` : anchor && `${own.position} "${anchor.title}"`,
    ...describeOwnConditions(own),
    own.optional && 'optional: the run continues if it fails',
  ])

  return [
    [
      `**${own.title}** (${own.effect}: ${question}; gives up after ${formatDuration(own.timeout)})`,
      own.why,
      `Your step \`${own.id}\`: ${describeOwnAction(own)}`,
    ],
    conditions.map((condition) => `- ${condition}`),
    formatCodeBlock(page, 'commands' in own.action ? own.action.commands : []),
  ]
}

const describeTask = ({ id, title, effect, budget }: Task): string => {
  const { expected, deadline = DEFAULT_STALL_TIMEOUT_MS, settleTimeout } = budget
  const settling = settleTimeout === undefined ? '' : `, or ${formatDuration(settleTimeout)} while it checks the result`
  const time = `usually ${formatDuration(expected)}, gives up after ${formatDuration(deadline)} without progress`
  return `${title} (\`${id}\`; ${effect}: ${GATE_TEXT_BY_EFFECT[effect]}; ${time}${settling})`
}

/** Formats the tasks as a nested list. A branch or loop without any task is left out. */
const listTasks = (page: RunbookPage, parts: readonly RunbookPart[]): Paragraph => {
  const nest = (heading: string, inner: Paragraph): Paragraph =>
    inner.length === 0 ? [] : [`- ${heading}:`, ...inner.map((line) => `  ${line}`)]

  return parts.flatMap((part) => {
    if (part.kind === 'step') return [`- ${describeTask(part)}`]
    if (part.kind === 'phase') return listTasks(page, part.parts)
    if (part.kind === 'forEach') {
      const title = `${part.title.charAt(0).toUpperCase()}${part.title.slice(1)}`
      return nest(part.isRare ? `${title} (rarely needed)` : title, listTasks(page, part.sample()))
    }
    return part.branches
      .filter(({ needsZooKeeper }) => !(page.isKraft && needsZooKeeper))
      .flatMap((branch) => nest(`If ${branch.when}`, listTasks(page, branch.parts)))
  })
}

/** Splits the team's own steps into those before the actions of a numbered step, and those after them. */
const splitOwnSteps = (parts: readonly RunbookPart[]) => {
  const tasks = listPlaces(parts).filter(({ kind }) => kind === 'step')
  const lastKdrTaskIndex = tasks.findLastIndex((task) => getOwnStep(task) === undefined)
  const [before, after] = [new Set<OwnStep>(), new Set<OwnStep>()]
  for (const [at, task] of tasks.entries()) {
    const own = getOwnStep(task)
    if (own === undefined || before.has(own)) continue
    // An own step comes first only if a task of kdr follows it in this numbered step, or if kdr has no task there.
    const comesFirst = own.position === 'before' && (at < lastKdrTaskIndex || lastKdrTaskIndex < 0)
    ;(comesFirst ? before : after).add(own)
  }
  return { before: [...before], after: [...after] }
}

const formatStep = (
  page: RunbookPage,
  { number, id, title, parts }: ReturnType<typeof groupByStep>[number],
): readonly Paragraph[] => {
  const text = page.texts[id]
  if (text === undefined) throw new Error(`the page has no text for step ${id}`)
  const own = splitOwnSteps(parts)
  const tasks = page.showsTasks ? listTasks(page, parts) : []

  return [
    [`## ${number}. ${title}`],
    [text.why],
    ...own.before.flatMap((step) => formatOwnStep(page, step)),
    ...compact(text.actions).flatMap((action) => formatPageAction(page, action)),
    ...own.after.flatMap((step) => formatOwnStep(page, step)),
    [`**It worked if** ${text.workedIf}`],
    formatCodeBlock(page, text.check ?? []),
    ...(tasks.length === 0 ? [] : [['The tasks of kdr in this step:'], tasks]),
    page.cluster === null ? ['- [ ] Started: ________  Verified: ________  By: ________'] : [],
  ]
}

const PAPER_NOTES = [
  '- Fill in the words in capitals. BOOTSTRAP is the address of a broker that runs. NODE is the pod, container or systemd unit of the failed node.',
  '- Where a block has a line for each platform, type only yours. Type a line for systemd on the host of that node.',
  "- Kafka's tools may end in `.sh`. A cluster with TLS or a login also needs their option for a properties file, such as `--command-config`.",
  "- Inside a broker's container, put `env -u JMX_PORT -u KAFKA_JMX_OPTS -u KAFKA_OPTS KAFKA_HEAP_OPTS=-Xmx256M` before a tool.",
]

const describeCluster = ({ name, platform, id, example }: PageCluster): string =>
  `Filled in for cluster **${name}** (${platform}${id === null ? '' : `, cluster id ${id}`}), ${example}. ` +
  "Fill in the words in capitals. If a tool of Kafka runs on a broker that is down, name another broker's node."

/** The runbooks that measure a lost period. The others count records, even if their RPO is a period. */
const LOST_PERIOD_RUNBOOK_IDS: readonly string[] = ['complete-loss', 'failover', 'topic']

const describeTarget = ({ id, objectives: { rto, rpoRecords, rpoWindow } }: RunbookPage['runbook']): string => {
  const loss =
    rpoWindow === undefined || !LOST_PERIOD_RUNBOOK_IDS.includes(id)
      ? `${rpoRecords} acknowledged records lost`
      : `at most the last ${formatDuration(rpoWindow)} of records lost`
  return `Target: recovered and verified within ${formatDuration(rto)}, ${loss}.`
}

const formatKdrRun = (page: RunbookPage): readonly Paragraph[] => {
  const { run, resume, isKafkaOnly } = page
  if (isKafkaOnly && needsPlatform(run))
    return [
      [
        'kdr reaches only Kafka here, so it cannot do these steps. It can show the state of the cluster while you work:',
      ],
      formatCodeBlock(page, [{ words: ['diagnose', '--watch'] }]),
    ]
  return [
    ['kdr does all these steps, with the same numbers. Read its plan, run it, and continue it if it was interrupted:'],
    formatCodeBlock(page, [{ words: [...run.words, '--dry-run'] }, run, resume]),
  ]
}

/** Returns the page as Markdown, without a final line end. */
export const renderRunbookPage = (page: RunbookPage): string => {
  const { runbook, cluster, notes } = page
  const paragraphs: readonly Paragraph[] = [
    [`# ${runbook.title}`],
    [describeTarget(runbook)],
    notes?.split('\n') ?? [],
    ['## Symptoms'],
    runbook.symptoms.map((symptom) => `- ${cluster === null ? '[ ] ' : ''}${symptom}`),
    ['## With kdr'],
    ...formatKdrRun(page),
    ['## By hand'],
    ...(cluster === null
      ? [PAPER_NOTES, ['Incident began: ________  Recovery started: ________  Incident lead: ________']]
      : [[describeCluster(cluster)]]),
    ...groupByStep(runbook.outline, page.parts).flatMap((step) => formatStep(page, step)),
  ]
  return paragraphs
    .filter((lines) => lines.length > 0)
    .map((lines) => lines.map(escapeControlChars).join('\n'))
    .join('\n\n')
}
