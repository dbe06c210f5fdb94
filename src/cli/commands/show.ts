// kdr show <scenario>: prints a recovery as Markdown, from the same list of steps that kdr runs. With a cluster, kdr
// rehearses the steps on a survey in which the failure has happened, so that every command on the page fits that
// cluster. With --offline, the page is a checklist for paper.
import type { Gate, RunEvent } from '../../engine/events.ts'
import { type Effect, type ForEachPart, type Runbook, type RunbookPart, type Step, type StepPreview, UndecidedError } from '../../engine/step.ts'
import { type ExitName, errorMessage, KdrError } from '../../errors.ts'
import { escapeControlChars, shellQuote } from '../../model/escaping.ts'
import { valueOr } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import type { PlatformCommands } from '../../ports/platform.ts'
import { loadRunbook, type Scenario } from '../../scenarios/scenario.ts'
import { formatDuration } from '../../units.ts'
import { type Invocation, isFlagSet } from '../invocation.ts'
import { wrapMarkdownPage } from '../output/text.ts'
import { buildScenarioOptions, resolveScenario, validateScenarioFlags } from '../run/scenario.ts'
import { openSimulatedWorld } from '../wiring/labs.ts'
import { noPlatformError } from '../wiring/no-platform.ts'
import { openLocalState, openWorld, surveyAllAspects, type World } from '../wiring/world.ts'

interface RunbookPageView<O> {
  readonly scenario: Runbook<O>
  /** The steps of the scenario, after the rehearsal. */
  readonly parts: readonly RunbookPart[]
  /** The survey that gives repeated steps their example; null if there is none. */
  readonly survey: Survey | null
  /** The cluster whose commands are on the page; null for a printed checklist. */
  readonly cluster: {
    readonly name: string
    /** The flags that name it. */
    readonly flags: readonly string[]
    readonly platform: string
    readonly id: string | null
    readonly example: string
  } | null
  /** A person has to do the steps: kdr reaches only Kafka. */
  readonly byHand?: boolean
  readonly previews: ReadonlyMap<string, StepPreview>
  readonly gates: ReadonlyMap<string, Gate>
  /** Adds `- [ ]` and space for times. */
  readonly checklist: boolean
  readonly notes: string | null
}

const GATE_TEXT_BY_EFFECT: Readonly<Record<Effect, string>> = {
  read: 'only reads',
  notify: 'sends a message',
  probe: "changes only kdr's own test objects",
  restart: 'asks y/N',
  change: 'asks y/N',
  stop: "asks to type the target's name",
  delete: "asks to type the target's name",
  'lose-data': 'shows the loss and asks to type its number',
}

const formatCommandBlock = (commands: readonly string[]): readonly string[] => (commands.length === 0 ? [] : ['', '```sh', ...new Set(commands), '```'])

const renderStep = <O>(view: RunbookPageView<O>, step: Step, number: number): readonly string[] => {
  const preview = view.previews.get(step.id)
  const gate = view.gates.get(step.id)
  const budget = `usually ${formatDuration(step.budget.expected)}, gives up after ${formatDuration(step.budget.deadline)} without progress`
  const granted = gate === undefined ? '' : `; unattended: \`${gate.flags.join(' ')}\``
  const box = view.checklist ? '[ ] ' : ''
  const text = [
    step.why,
    ...(preview === undefined || view.checklist ? [] : [`On this cluster: ${preview.sentence}.`, ...preview.changes.map((change) => `- ${change}`)]),
    ...formatCommandBlock(preview?.commands ?? []),
    ...(view.checklist ? ['', 'Started: ________  Verified: ________  By: ________'] : []),
  ]
  // Markdown counts a line as part of the item only if it is indented like the item's text.
  const indent = ' '.repeat(`${number}. `.length)
  return [
    '',
    `${number}. ${box}**${step.title}** (${step.effect}: ${GATE_TEXT_BY_EFFECT[step.effect]}${granted}; ${budget})`,
    ...text.map((line) => (line === '' ? '' : `${indent}${line}`)),
  ]
}

/**
 * The steps of the first item; they are the same for each. Empty if this survey has no item, or if the rehearsal has not decided
 * which items there are.
 */
const getExampleSteps = <O>({ survey }: RunbookPageView<O>, part: ForEachPart): readonly RunbookPart[] => {
  if (survey === null) return []
  try {
    return part.items(survey)[0]?.parts ?? []
  } catch (error) {
    if (error instanceof UndecidedError) return []
    throw error
  }
}

/** The steps of one item, or why the page has none. */
const renderRepeatedSteps = <O>({ cluster, scenario }: RunbookPageView<O>, lines: readonly string[]): readonly string[] => {
  if (lines.length > 0) return lines
  if (cluster !== null) return ['', 'No steps here: this cluster has none now.']
  return ['', `No steps here: the example of this page has none. \`kdr recover ${scenario.id} --dry-run\` shows them for your cluster.`]
}

const renderPart = <O>(view: RunbookPageView<O>, part: RunbookPart, count: { steps: number }): readonly string[] => {
  const inside = (parts: readonly RunbookPart[]) => parts.flatMap((each) => renderPart(view, each, count))
  switch (part.kind) {
    case 'step':
      count.steps += 1
      return renderStep(view, part, count.steps)
    case 'phase':
      return ['', `## ${part.title}`, ...inside(part.parts)]
    case 'choose':
      return [
        '',
        `### ${part.title}`,
        ...part.branches.flatMap((branch) => ['', `If ${branch.when}:${branch.parts.length === 0 ? ' nothing to do.' : ''}`, ...inside(branch.parts)]),
      ]
    case 'forEach':
      return ['', `### ${part.title.charAt(0).toUpperCase()}${part.title.slice(1)}`, ...renderRepeatedSteps(view, inside(getExampleSteps(view, part)))]
  }
}

const renderKdrCommands = <O>({ scenario, cluster, byHand }: RunbookPageView<O>): readonly string[] => {
  const on = cluster === null ? '' : ` ${cluster.flags.map(shellQuote).join(' ')}`
  if (byHand === true) return ['## With kdr', '', '```sh', `kdr diagnose${on} --watch`, '```']
  return [
    '## With kdr',
    '',
    '```sh',
    `kdr diagnose${on}`,
    `kdr recover ${scenario.id}${on} --dry-run`,
    `kdr recover ${scenario.id}${on}`,
    'kdr runs resume',
    '```',
  ]
}

/** The page as Markdown, without a final line end. Pure. */
const renderRunbookPage = <O>(view: RunbookPageView<O>): string => {
  const { scenario, cluster, notes } = view
  const { rto, rpoRecords, rpoWindow } = scenario.objectives
  const lost = rpoWindow === undefined ? `${rpoRecords} acknowledged records lost` : `at most the records of ${formatDuration(rpoWindow)} lost`
  const filled =
    cluster === null
      ? []
      : ['', `Filled in for cluster **${cluster.name}** (${cluster.platform}${cluster.id === null ? '' : `, cluster id ${cluster.id}`}), ${cluster.example}.`]
  return [
    `# ${scenario.title}`,
    '',
    `Target: recovered and verified within ${formatDuration(rto)}, ${lost}.`,
    ...filled,
    ...(notes === null ? [] : ['', ...notes.split('\n')]),
    '',
    '## Symptoms',
    '',
    ...scenario.symptoms.map((symptom) => `- ${view.checklist ? '[ ] ' : ''}${symptom}`),
    ...(view.checklist ? ['', 'Incident began: ________  Recovery started: ________  Incident lead: ________'] : []),
    ...view.parts.flatMap(
      (
        (count) => (part: RunbookPart) =>
          renderPart(view, part, count)
      )({ steps: 0 }),
    ),
    '',
    ...renderKdrCommands(view),
  ]
    .map(escapeControlChars)
    .join('\n')
}

interface RehearsalPreviews {
  readonly previews: Map<string, StepPreview>
  readonly gates: Map<string, Gate>
}

const collectPreviews = (collected: RehearsalPreviews) => (event: RunEvent) => {
  if (event.type === 'step.preview') collected.previews.set(event.step, event.preview)
  if (event.type === 'step.withheld' && event.gate !== null) collected.gates.set(event.step, event.gate)
}

/** The broker for the page: the one that the operator names, else the first unhealthy one. */
const chooseExampleBroker = async (survey: Survey, requested: unknown): Promise<number | null> => {
  if (typeof requested === 'number') return requested
  const { diagnoseCluster } = await import('../../scenarios/diagnose.ts')
  return diagnoseCluster(survey).brokers[0] ?? null
}

/** Builds the steps once, so that the page shows the decisions of the rehearsal. */
const freezeSteps = <O>(scenario: Runbook<O>, options: O): { readonly parts: readonly RunbookPart[]; readonly scenario: Runbook<O> } => {
  const parts = scenario.steps(options)
  return { parts, scenario: { ...scenario, steps: () => parts } }
}

const renderClusterPage = async (invocation: Invocation, world: World, entry: Scenario): Promise<string> => {
  const { interruption, terminal } = invocation
  const survey = await surveyAllAspects(world, interruption.signal)
  const broker = 'broker' in entry.flags ? await chooseExampleBroker(survey, invocation.options['broker']) : null
  const example = entry.example(survey, broker)
  if (example === null)
    throw new KdrError(`kdr could not see enough of ${world.name} to fill in ${entry.id}`, {
      code: 'nothing-seen',
      exit: 'unknown',
      hint: 'kdr show <scenario> --offline prints the page without a cluster',
    })
  const options = await buildScenarioOptions(world.settings, { ...invocation.options, ...(broker === null ? {} : { broker }) })
  const { parts, scenario } = freezeSteps(await loadRunbook(entry), options)
  const collected: RehearsalPreviews = { previews: new Map(), gates: new Map() }
  const { rehearse } = await import('../../engine/rehearsal.ts')
  const { actor } = await openLocalState(invocation.env)
  const { diagnoseCluster } = await import('../../scenarios/diagnose.ts')
  const quiet = { diagnose: diagnoseCluster, interrupt: interruption, redact: terminal.redact, actor, force: [] }
  try {
    await rehearse({ scenario, options, ports: world.ports, observe: async () => example.survey, events: collectPreviews(collected), ...quiet })
  } catch (error) {
    interruption.signal.throwIfAborted()
    terminal.err(`note: kdr could not fill in every command: ${errorMessage(error)}`)
  }
  const byHand = world.settings.platform.kind === 'none'
  const cluster = {
    name: world.name,
    flags: world.flags ?? ['--cluster', world.name],
    platform: byHand ? 'only Kafka can be reached' : survey.target.platform,
    id: valueOr(survey.clusterId, null),
    example: example.words,
  }
  return renderRunbookPage({ scenario, parts, survey: example.survey, cluster, byHand, ...collected, checklist: false, notes: world.settings.notes })
}

/** The systemd unit of a node of the simulated cluster behind the printed checklist. */
const getSystemdUnit = (node: string): string => (node.startsWith('zk') ? 'zookeeper' : node.startsWith('registry') ? 'schema-registry' : 'kafka')

/** The commands of the printed checklist, with blanks, for systemd, Docker and Kubernetes. */
const OFFLINE_COMMANDS: PlatformCommands = {
  list: () => 'systemctl status kafka   # docker ps; kubectl get pods -n kafka -o wide',
  logs: (node) => `journalctl -u ${getSystemdUnit(node)} -n 500   # docker logs ______; kubectl logs --previous ______ -n kafka`,
  stop: (node, grace) => `systemctl stop ${getSystemdUnit(node)}   # allow ${grace / 1000} s: docker stop -t ${grace / 1000} ______`,
  start: (node) => `systemctl start ${getSystemdUnit(node)}   # docker start ______; Kubernetes does it itself`,
  restart: (node) => `systemctl restart ${getSystemdUnit(node)}   # docker restart -t 120 ______; kubectl delete pod ______ -n kafka --grace-period=120`,
  reconnect: () => 'docker network connect ______ ______',
  format: () => 'kafka-storage format -t ______ -c ______',
  // Only a cluster has the list of partitions and the ids of brokers.
  kafka: (tool, args) => {
    const server = tool === 'zookeeper-shell' ? '______:2181' : '--bootstrap-server ______:9092'
    const words = args
      .join(' ')
      .replace('--path-to-json-file /dev/stdin', '--all-topic-partitions')
      .replace(/--broker-id \d+/, '--broker-id ______')
    return `${tool} ${server} ${words}`.trimEnd()
  },
}

/**
 * The checklist for paper: kdr rehearses the steps on a simulated failure and leaves blanks for names that only a cluster has.
 */
const renderOfflinePage = async (invocation: Invocation, entry: Scenario, byHand = false): Promise<string> => {
  const options = await buildScenarioOptions(null, {})
  const { parts, scenario } = freezeSteps(await loadRunbook(entry), options)
  const { world, faults } = await openSimulatedWorld({
    seed: 1,
    mode: 'zookeeper',
    cluster: 'paper',
    registries: entry.drill.services?.includes('schema-registry') === true ? 2 : 0,
  })
  const { interruption, terminal } = invocation
  await faults.inject(entry.drill.paper ?? entry.drill.usual, {}, interruption.signal)
  const collected: RehearsalPreviews = { previews: new Map(), gates: new Map() }
  const { rehearse } = await import('../../engine/rehearsal.ts')
  const ports = { ...world.ports, platform: { ...world.ports.platform, commands: OFFLINE_COMMANDS } }
  const actor = { user: 'paper', host: 'paper', pid: 0 }
  const { survey } = await rehearse({
    scenario,
    options,
    ports,
    observe: world.observe,
    diagnose: (await import('../../scenarios/diagnose.ts')).diagnoseCluster,
    events: collectPreviews(collected),
    interrupt: interruption,
    redact: terminal.redact,
    actor,
    force: [],
  })
  const text = renderRunbookPage({
    scenario,
    parts,
    survey,
    cluster: null,
    byHand,
    previews: collected.previews,
    gates: new Map(),
    checklist: true,
    notes: null,
  })
  // Titles name the registries of the simulated cluster.
  return text.replaceAll(/\bregistry\d+\b/g, '______')
}

/** The page for a cluster of which kdr reaches only Kafka. It has blanks if kdr sees too little. */
const renderManualPage = async (invocation: Invocation, world: World, entry: Scenario): Promise<string> => {
  try {
    return await renderClusterPage(invocation, world, entry)
  } catch (error) {
    if (error instanceof KdrError && error.code === 'nothing-seen') return renderOfflinePage(invocation, entry, true)
    throw error
  }
}

export const run = async (invocation: Invocation): Promise<ExitName> => {
  const entry = await resolveScenario(invocation.args[0])
  await validateScenarioFlags(entry, invocation.options)
  if (isFlagSet(invocation, 'offline')) {
    invocation.terminal.out(...wrapMarkdownPage(await renderOfflinePage(invocation, entry), invocation.terminal))
    return 'ok'
  }
  const world = await openWorld(invocation, 'read')
  try {
    invocation.terminal.out(...wrapMarkdownPage(await renderClusterPage(invocation, world, entry), invocation.terminal))
    return 'ok'
  } finally {
    await world.close()
  }
}

/**
 * For kdr recover on a cluster of which kdr reaches only Kafka. kdr cannot start, stop or repair its nodes, so it prints the steps for a person. Always throws
 * `no-platform` (exit refused): nothing was recovered.
 */
export const printManualRecovery = async (invocation: Invocation, world: World, entry: Scenario): Promise<never> => {
  const { terminal } = invocation
  if (terminal.format === 'text') terminal.out(...wrapMarkdownPage(await renderManualPage(invocation, world, entry), terminal), '')
  const flags = (world.flags ?? ['--cluster', world.name]).map(shellQuote).join(' ')
  throw noPlatformError(world.name, `do the steps by hand, then run kdr diagnose ${flags}`)
}
