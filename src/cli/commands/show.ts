// kdr show <scenario>: prints the numbered steps of a recovery as Markdown, so that a person can do them by hand. With
// a cluster, the commands have the names of its nodes. With --offline, the page is a checklist for paper.
//
// This file gathers the facts for the page, and show-page.ts renders it.
import { findClusterSection } from '../../config/load.ts'
import { resolveObjectives } from '../../config/objectives.ts'
import { resolvePairSettings } from '../../config/pairs.ts'
import { withOwnSteps } from '../../engine/own-steps/placement.ts'
import type { Runbook } from '../../engine/task.ts'
import { type ExitName, KdrError, onCode, usageError } from '../../errors.ts'
import { advise, kdr, kdrNext } from '../../model/advice.ts'
import { valueForDisplay } from '../../model/known.ts'
import { withObjectives } from '../../model/objectives.ts'
import type { OwnStep } from '../../model/own-steps.ts'
import { isPairRunKind, type PairRunKind } from '../../model/pair/pair.ts'
import { nameNextCommand } from '../../model/survey.ts'
import { openMove } from '../../operations/move/prepare.ts'
import { buildScenarioOptions, resolveScenario, withClusterTitle } from '../../operations/recover/options.ts'
import { withRunScope } from '../../operations/run.ts'
import type { World } from '../../operations/world.ts'
import type { PairSide } from '../../ports/pair.ts'
import { MOVE_COMMANDS, type PageSide, writePairPage } from '../../scenarios/failover/page.ts'
import { outlinePairRunbook } from '../../scenarios/failover/runbook.ts'
import { ANY_SITE, buildPlainKafkaCommand, describeSite, type PageSite } from '../../scenarios/shared/by-hand/site.ts'
import { kdrLine } from '../../scenarios/shared/by-hand/text.ts'
import { diagnoseCluster } from '../../scenarios/shared/diagnose.ts'
import { loadRunbook, type Scenario } from '../../scenarios/shared/scenario.ts'
import { CLUSTER_FLAGS, type CommonOptions, parseBrokerFlag } from '../flags.ts'
import { defineCommand, type Invocation, type InvocationOf } from '../invocation.ts'
import { wrapMarkdownPage } from '../output/text.ts'
import { openOwnSteps, openOwnStepsOffline, selectOffline } from '../run/own-steps.ts'
import { openOperationPorts } from '../run/ports.ts'
import { resolveBrokerFlags, type TypedScenarioChoices, validateScenarioFlags } from '../run/scenario.ts'
import { surveyAllAspects, withWorld } from '../wiring/world.ts'
import { renderRunbookPage } from './show-page.ts'

export const spec = defineCommand({
  flags: {
    '--offline': 'print a checklist to do by hand; needs no cluster',
    '--planned': 'with failover: the page of the planned move',
    '--broker <id>': { help: 'the id or name of the broker to fill in', parse: parseBrokerFlag },
    ...CLUSTER_FLAGS,
  },
  examples: [
    'kdr show single-broker',
    'kdr show single-broker -v   # also the tasks that kdr runs in each step',
    'kdr show single-broker --offline > single-broker.md',
    'kdr show failover --planned',
    'kdr show failback --cluster shop',
  ],
  formats: ['text'],
})

type ShowInvocation = Invocation<CommonOptions & TypedScenarioChoices>
type OwnStepLookup = (runbook: string) => readonly OwnStep[]

/** Returns the fields that every page has. `parts` are the runbook's tasks together with the team's own steps. */
const describeRunbook = <O>({ terminal }: Invocation, runbook: Runbook<O>, options: O, ownSteps: OwnStepLookup) => ({
  runbook,
  parts: withOwnSteps(runbook.steps(options), { steps: ownSteps(runbook.id), answers: new Map() }),
  showsTasks: terminal.verbose,
  selection: terminal.selection,
})

const describePlatform = ({ settings, ports }: World): string =>
  settings.platform.kind === 'none' ? 'only Kafka can be reached' : ports.platform.kind

/** Returns the texts and commands for the page of a failover or failback. A failback goes from standby to primary. */
const describeFailoverOrFailback = (kind: PairRunKind, primary: PageSide, standby: PageSide) => ({
  texts: kind === 'failback' ? writePairPage(kind, standby, primary) : writePairPage(kind, primary, standby),
  run: MOVE_COMMANDS[kind],
  resume: kdrLine('runs', 'resume', 'RUN'),
})

/** Reads the own steps and the targets of the named or only cluster and of its pair, without connecting to them. */
const readOfflineSettings = async (invocation: Invocation) => {
  const { config, name, pair } = selectOffline(invocation)
  return {
    ownSteps: await openOwnStepsOffline(invocation),
    objectives: resolveObjectives(findClusterSection(config, name)?.objectives),
    pairObjectives: pair && resolvePairSettings(...pair).objectives,
  }
}

const renderOfflinePairPage = async (invocation: Invocation, kind: PairRunKind): Promise<string> => {
  const { ownSteps, pairObjectives } = await readOfflineSettings(invocation)
  const { runbook, options } = outlinePairRunbook(kind, pairObjectives)
  const toSide = (cluster: string): PageSide => ({ cluster, kafka: buildPlainKafkaCommand(`${cluster}_BOOTSTRAP`) })
  return renderRunbookPage({
    ...describeRunbook(invocation, runbook, options, ownSteps),
    ...describeFailoverOrFailback(kind, toSide('PRIMARY'), toSide('STANDBY')),
    cluster: null,
    notes: null,
  })
}

/** Renders the page of a failover or failback, filled in for the clusters of the pair. */
const renderPairPage = async (invocation: InvocationOf<typeof spec>, kind: PairRunKind): Promise<string> => {
  return withRunScope(await openOperationPorts(invocation), { dryRun: true }, async (scope) => {
    const { pair, world, runbook, options } = await openMove(scope, { move: kind, pair: undefined })
    const { signal } = invocation.interruption
    const toSide = async ({ cluster, ports: { platform, clock } }: PairSide): Promise<PageSide> => {
      // List the nodes first, because the printed Kafka commands run on one of the listed brokers. Ignore a failure:
      // the cluster may be lost.
      await platform.members(clock.deadline(world.surveyTimeout, signal)).catch(() => signal.throwIfAborted())
      return { cluster, kafka: (...args) => platform.commands.kafka(...args) }
    }

    const [primary, standby] = await Promise.all([toSide(pair.ports.primary), toSide(pair.ports.standby)])

    return renderRunbookPage({
      ...describeRunbook(invocation, runbook, options, await openOwnSteps(invocation, world)),
      ...describeFailoverOrFailback(kind, primary, standby),
      cluster: {
        name: world.name,
        flags: ['--cluster', primary.cluster],
        platform: describePlatform(world),
        id: null,
        example: `the pair of ${primary.cluster} and ${standby.cluster}`,
      },
      notes: world.settings.notes,
    })
  })
}

const SUBJECT_ARGUMENTS = { topic: ['TOPIC'], group: ['--group', 'GROUP'] } as const

/**
 * Returns the texts and commands of a scenario's page. `fillIns` has the names and platform commands that the texts are
 * filled in with. `recover` has the words of the scenario's kdr command on this cluster.
 */
const describeRecovery = async (
  scenario: Scenario,
  fillIns: PageSite,
  recover: readonly string[] = ['recover', scenario.id],
) => ({
  texts: (await scenario.page())(fillIns),
  run: { words: [...recover, ...(scenario.subject ? SUBJECT_ARGUMENTS[scenario.subject] : [])] },
  resume: kdrLine('runs', 'resume'),
})

/** Renders the page of a scenario, filled in for this cluster. Throws `nothing-seen` if kdr sees too little of it. */
const renderClusterPage = async (
  invocation: Invocation,
  world: World,
  scenario: Scenario,
  typed: TypedScenarioChoices,
): Promise<string> => {
  const survey = await surveyAllAspects(world, invocation.interruption.signal)
  const choices = await resolveBrokerFlags(typed, scenario, async () => survey)
  const downBrokers = diagnoseCluster(survey).brokers
  const isAboutOneBroker = 'broker' in scenario.flags
  const broker = isAboutOneBroker ? (choices.broker ?? downBrokers[0] ?? null) : null
  // The example is the survey as it would look after this scenario's failure.
  const example = scenario.example(survey, broker)
  const [name = scenario.id] = invocation.args
  if (example === null)
    throw new KdrError(`kdr could not see enough of ${world.name} to fill in ${name}`, {
      code: 'nothing-seen',
      exit: 'unknown',
      hint: advise`${kdrNext('show', name, '--offline')} prints the page without a cluster`,
    })

  // If brokers are really down, the page names those. Otherwise it names the brokers of the scenario's example.
  const failed = broker === null ? downBrokers : [broker]
  const isReal = failed.length > 0 && failed.every((id) => downBrokers.includes(id))
  // On combined nodes, the example may also lose the quorum, whose verdict names no brokers.
  const { incidents, brokers } = diagnoseCluster(example.survey)
  const exampleBrokers = incidents.find(({ verdict }) => verdict === scenario.verdict)?.brokers ?? brokers
  const brokersOnPage = failed.length > 0 ? failed : exampleBrokers
  const fillIns = describeSite(survey, world.ports.platform.commands, brokersOnPage)

  const isKraft = !fillIns.mayHaveZooKeeper
  const isKafkaOnly = world.settings.platform.kind === 'none'
  // The title and symptoms of a lost quorum name ZooKeeper, so that scenario has other ones for KRaft.
  const titled = isKraft ? withClusterTitle(scenario, world) : scenario
  const runbook = await loadRunbook(withObjectives(titled, world.settings.objectives))
  const options = buildScenarioOptions(world.settings, { ...choices, ...(broker === null ? {} : { broker }) })
  return renderRunbookPage({
    ...describeRunbook(invocation, runbook, options, await openOwnSteps(invocation, world)),
    ...(await describeRecovery(scenario, fillIns, nameNextCommand(['recover', scenario.id], survey))),
    cluster: {
      name: world.name,
      flags: world.flags ?? ['--cluster', world.name],
      platform: describePlatform(world),
      id: valueForDisplay(survey.clusterId, null),
      example: isReal ? 'as it is now' : example.description,
    },
    isKafkaOnly,
    isKraft,
    notes: world.settings.notes,
  })
}

/** Renders the page of a scenario as a checklist for paper, which needs no cluster. */
const renderOfflinePage = async (
  invocation: ShowInvocation,
  scenario: Scenario,
  isKafkaOnly = false,
): Promise<string> => {
  const { ownSteps, objectives } = await readOfflineSettings(invocation).catch((error: unknown) => {
    if (!(error instanceof KdrError)) throw error
    invocation.terminal.err(`note: the page lacks the steps of your own, and has the default targets: ${error.message}`)
    return { ownSteps: () => [], objectives: undefined }
  })

  // `ANY_SITE` has placeholders in capitals for all names. --broker replaces the one for the broker's id or node.
  const { broker } = invocation.options
  const [anyBroker] = ANY_SITE.failedBrokers
  const fillIns: PageSite =
    broker === undefined
      ? ANY_SITE
      : {
          ...ANY_SITE,
          failedBrokers: [{ ...anyBroker, ...(typeof broker === 'number' ? { id: `${broker}` } : { node: broker }) }],
        }
  return renderRunbookPage({
    ...describeRunbook(
      invocation,
      await loadRunbook(withObjectives(scenario, objectives)),
      buildScenarioOptions(null, {}),
      ownSteps,
    ),
    ...(await describeRecovery(scenario, fillIns)),
    cluster: null,
    isKafkaOnly,
    notes: null,
  })
}

/** Without a platform, this page is the only way to recover. So it then falls back to the offline checklist. */
export const renderScenarioPage = async (
  invocation: InvocationOf<typeof spec>,
  world: World,
  scenario: Scenario,
): Promise<string> => {
  const page = renderClusterPage(invocation, world, scenario, invocation.options)
  if (world.settings.platform.kind !== 'none') return page
  return (await page.catch(onCode(null, 'nothing-seen'))) ?? renderOfflinePage(invocation, scenario, true)
}

export const run = async (invocation: InvocationOf<typeof spec>): Promise<ExitName> => {
  const { args, options, terminal } = invocation
  const print = (page: string): void => terminal.out(...wrapMarkdownPage(page, terminal))
  if (options.planned && args[0] !== 'failover')
    throw usageError('--planned applies to failover only', kdr('show', 'failover', '--planned'))

  const id = options.planned ? 'failover-planned' : args[0]
  if (isPairRunKind(id)) {
    print(await (options.offline ? renderOfflinePairPage : renderPairPage)(invocation, id))
    return 'ok'
  }

  const scenario = resolveScenario(id)
  validateScenarioFlags(scenario, options)
  if (options.offline) print(await renderOfflinePage(invocation, scenario))
  else
    await withWorld(invocation, 'read', async (world) => print(await renderScenarioPage(invocation, world, scenario)))
  return 'ok'
}
