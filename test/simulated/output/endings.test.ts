// Every runbook, with every kind of ending: all views tell the same verdict.
import { describe, expect, it } from 'vitest'
import { toRunListJson } from '../../../src/cli/commands/runs/list.ts'
import { createJunitReport } from '../../../src/cli/output/junit.ts'
import { formatRunEnding } from '../../../src/cli/output/run-messages.ts'
import { createGrantApprover } from '../../../src/engine/approval.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import type { RunDeps } from '../../../src/engine/interaction.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { forEach, inspect, perform, type RunbookPart, type Task } from '../../../src/engine/task.ts'
import { EXIT_CODES } from '../../../src/errors.ts'
import { computeAchievedObjectives } from '../../../src/judgement/run-statistics.ts'
import { advise, formatKdrCommand } from '../../../src/model/advice.ts'
import type { PageMessage } from '../../../src/model/escalation.ts'
import { unknown } from '../../../src/model/known.ts'
import { buildLossFinding } from '../../../src/model/loss.ts'
import type { OwnStep } from '../../../src/model/own-steps.ts'
import { shortfall } from '../../../src/model/verdict.ts'
import { buildHandover } from '../../../src/report/handover.ts'
import { readRunSummary, toPastRuns } from '../../../src/report/history.ts'
import { buildIncidentReport } from '../../../src/report/report.ts'
import { topicScenario } from '../../../src/scenarios/topic/index.ts'
import { expectSameRequest } from '../../helpers/advised-command.ts'
import { expectPastableEnding } from '../../helpers/pasted-commands.ts'
import { numbered, Shop } from '../data-recovery-setup.ts'
import { RUNBOOK_CASES } from '../runbook-cases.ts'

type Deps = RunDeps<unknown>
type Cause = (deps: Deps) => Partial<Deps>

const makeStep = (more: Partial<Pick<Task, 'resolve' | 'shortfalls' | 'loss' | 'lossWindow' | 'followUps'>>): Task =>
  inspect<unknown>({
    ...{ id: 'added', title: 'Added', why: '', budget: { expected: 1, deadline: 1000 } },
    resolve: async () => ({ target: null }),
    summary: () => 'done',
    ...more,
  })

const insert =
  (at: number, part: RunbookPart): Cause =>
  ({ scenario }) => ({
    scenario: { ...scenario, steps: (options) => scenario.steps(options).toSpliced(at, 0, part) },
  })
const LAST = 99

const hangUpAt =
  (isDue: (event: RunEvent) => boolean): Cause =>
  ({ events }) => {
    const stop = new AbortController()
    return {
      interrupt: { signal: stop.signal, cause: () => 'SIGHUP' },
      events: (event) => {
        events(event)
        if (isDue(event)) stop.abort()
      },
    }
  }

const fail = (): never => {
  throw new Error('broken')
}
const unread = () => unknown('the log was not read', 'test')
const lacking = () => [shortfall('records-lost', 'no backup has them', { records: 500 })]
const withTinyRto: Cause = ({ scenario }) => ({
  scenario: { ...scenario, objectives: { ...scenario.objectives, rto: 1 } },
})
/** The first changes of some runbooks are optional: a No to those does not end the run. */
const decline: Cause = (deps) => {
  const change = perform<null>({
    ...{ id: 'added', title: 'Added', why: '', effect: 'change', guards: [], budget: { expected: 1, deadline: 1000 } },
    resolve: async () => ({ target: null }),
    preview: () => 'change something',
    act: fail,
    summary: fail,
  })
  return {
    ...insert(1, change)(deps),
    approver: { ask: async () => ({ approved: false, by: 'operator', answer: 'n' }) },
  }
}
const NO_GRANTS = createGrantApprover({ allow: [], confirm: null, acceptLoss: [] }, '')

const PODS = '--in-cluster --workers 2 --image i --secret s --claim c --run-as 7 --cpu-limit 2 --mesh skip'
const LOAD = `--to-time 2026-01-01T00:00:00Z --retained-only --exclude-topic a --first b --rate 5MB ${PODS}`

/** The command of a runbook, and the operator's choices. The default is a plain `kdr recover ID`. */
const REQUESTS: Readonly<Record<string, readonly [command: string, choices: string]>> = {
  'single-broker': ['recover single-broker', '--broker 2 --if-needed'],
  'multi-broker': ['recover multi-broker', '--gone 3 --max-starts 2 --parallel-pods'],
  zookeeper: ['recover zookeeper', '--snapshot copy'],
  'schema-registry': ['recover schema-registry', '--backup older'],
  'complete-loss': ['recover complete-loss', `--backup older --gone 3 --no-fence --restore-retention ${LOAD}`],
  topic: ['recover topic orders', '--backup older --retained-only'],
  offsets: ['recover offsets', '--group billing --backup older'],
  'restore-backup': ['backup restore older all', `--topic orders --existing recreate --no-groups ${LOAD}`],
  failover: ['failover shop', '--unfenced east'],
  'failover-planned': ['failover shop --planned', ''],
  failback: ['failback shop', '--no-replay'],
}
const getRequest = ({ scenario: { id } }: Deps) => REQUESTS[id] ?? [`recover ${id}`, '']
const toWords = (line: string) => line.split(' ').filter((word) => word !== '')
const GRANTS = '--allow change --force min-isr --take-over other --step dns=done'

/** A step refuses, and advises the run's own command without any flag. */
const refuse: Cause = (deps) => {
  const hint = advise`repair it, then run ${formatKdrCommand(toWords(getRequest(deps)[0]))} again`
  return insert(0, makeStep({ resolve: async () => ({ blocked: 'no', hint }) }))(deps)
}

/** `word`: what own steps and pagers get. `headline`: of the screen. `summary`: of the report. */
type Ending = readonly [name: string, exitCode: number, word: string, headline: RegExp, summary: RegExp, cause: Cause]

const INCOMPLETE = ['incomplete', /^RECOVERED, but the restore is INCOMPLETE/, /incomplete/] as const
const ENDINGS: readonly Ending[] = [
  ['success', 0, 'recovered', /^RECOVERED and verified$/, /and verified/, () => ({})],
  ['late', 9, 'recovered', /a target was missed/, /time target missed/, withTinyRto],
  ['incomplete', 20, ...INCOMPLETE, insert(LAST, makeStep({ shortfalls: lacking }))],
  [
    'unknown loss',
    9,
    'unverified',
    /cannot tell/,
    /^Not verified/,
    insert(
      LAST,
      makeStep({
        loss: () => buildLossFinding('leaders', 'test', { doubts: ['the log was not read'] }),
        lossWindow: unread,
      }),
    ),
  ],
  ['own step fails', 6, 'recovered', /^RECOVERED/, /step of your own is not done/, () => ({})],
  ['declined', 3, 'declined', /^DECLINED/, /^Declined/, decline],
  ['no grant', 4, 'refused', /^APPROVAL MISSING/, /^Refused/, () => ({ approver: NO_GRANTS })],
  ['refused', 5, 'refused', /^REFUSED/, /^Refused/, refuse],
  [
    'unknown',
    7,
    'unknown',
    /^UNKNOWN/,
    /^Unknown/,
    insert(0, makeStep({ resolve: async () => ({ unknown: 'unseen' }) })),
  ],
  ['failed', 1, 'failed', /^FAILED/, /^Failed/, insert(1, makeStep({ resolve: fail }))],
  [
    'bug',
    1,
    'failed',
    /^FAILED/,
    /^Failed/,
    insert(1, forEach({ id: 'bug', title: '', items: fail, sample: () => [] })),
  ],
  ['early hang-up', 129, 'stopped', /^INTERRUPTED/, /^Stopped/, hangUpAt(({ type }) => type === 'step.started')],
  [
    'hang-up',
    6,
    'stopped',
    /by SIGHUP$/,
    /^Stopped/,
    hangUpAt((event) => event.type === 'step.intent' && !['probe', 'notify'].includes(event.effect)),
  ],
]

const makeOwnStep = (id: string, position: OwnStep['position'], when: OwnStep['when']): OwnStep => ({
  ...{
    id,
    title: id,
    why: '',
    position,
    anchor: 'run',
    when,
    effect: 'notify',
    optional: false,
    digest: '',
    timeout: 5000,
  },
  action: { sentence: id, commands: [], prepare: () => ({ command: [id], cwd: '/', env: {} }) },
})
const OWN_STEPS = [
  makeOwnStep('silence', 'before', 'success'),
  ...(['success', 'failure', 'always'] as const).map((when) => makeOwnStep(when, 'after', when)),
]

/** Runs with own steps, and with a pager that each question wakes. */
const runWatched = async (plain: Deps, cause: Cause, failingStep: string | null) => {
  const [events, pages, told] = [[] as RunEvent[], [] as PageMessage[], {} as Record<string, string>]
  const deps: Deps = {
    ...plain,
    events: (event) => {
      plain.events(event)
      events.push(event)
    },
    approver: { ask: (...asked) => plain.ports.clock.sleep(2).then(() => plain.approver.ask(...asked)) },
    notifier: {
      levels: [{ role: 'On call', contacts: [], at: 50, channels: ['pager'] }],
      answerTimeout: 1,
      keepsAlerts: () => false,
      send: async (_, __, page) => void pages.push(page),
    },
    ownSteps: { steps: OWN_STEPS, answers: new Map() },
    ownStepExecutor: {
      check: () => {},
      isRunning: () => false,
      stop: async () => true,
      execute: async (_, { step, outcome }) => {
        told[step] = outcome
        return { state: step === failingStep ? 'failed' : 'done', detail: '', output: '' }
      },
    },
  }
  const exit = await executeRun({ ...deps, ...cause(deps) }).then(
    (result) => result.exit,
    () => 'failed' as const,
  )
  return { exit, events, pages, told }
}

const expectAgreement = async (deps: Deps, [name, exitCode, word, headline, sentence, cause]: Ending) => {
  const choices = toWords(`${getRequest(deps).join(' ')} --stall-timeout 7m`)
  const typed = [...choices, ...toWords(GRANTS)]
  const typedDeps = { ...deps, selection: { ...deps.selection, typed }, typed: { words: choices, grants: [] } }
  const { exit, events, pages, told } = await runWatched(typedDeps, cause, name === 'own step fails' ? 'always' : null)
  const [started, event] = [
    events.find((each) => each.type === 'run.started')!,
    events.findLast((each) => each.type === 'run.finished')!,
  ]
  // Runs on a simulated platform can be neither resumed nor counted.
  const stored = readRunSummary(deps.store, started.run)
  const summary = { ...stored, started: { ...stored.started!, platform: 'process' as const } }
  const listed = toRunListJson(summary)
  expect([EXIT_CODES[exit].code, event.exitCode, listed.exitCode], event.why).toEqual([exitCode, exitCode, exitCode])

  const screen = formatRunEnding(event, summary.started)
  expect(screen[0]).toMatch(headline)
  expectPastableEnding(events)
  // The last screen is that of a colleague, who has typed none of the flags.
  const unwrapped = formatRunEnding(summary.finished!, summary.started, { columns: 1000 })
  const repetitions = await expectSameRequest(typed, [events.filter(({ type }) => type !== 'run.started'), unwrapped])
  if (name === 'refused') expect(repetitions).toBeGreaterThan(0)
  const withoutAdvice = (lines: readonly string[]) => lines.join('\n').split(/^(?:Note|Next): /m)[0]
  expect(withoutAdvice(formatRunEnding(summary.finished!, summary.started))).toBe(withoutAdvice(screen))
  if (screen.at(-1)?.includes('runs resume')) expect(listed.resumable).toBe(true)
  if ([0, 9, 20].includes(exitCode)) expect(listed.resumable).toBe(false)

  const junit = createJunitReport()
  for (const each of events) junit.sink(each)
  const failure = /name="run".*<failure message="(.*?)(&#10;|")/.exec(junit.text())?.[1]
  if (exitCode === 0) expect(junit.text()).toContain('failures="0" errors="0"')
  else expect(failure).toMatch(headline)

  const request = { ...summary, unreadable: null }
  const report = buildIncidentReport({ ...request, detected: null, earlier: null, next: null })
  expect(report.summary).toMatch(sentence)
  expect([report.verdict, listed.verdict]).toEqual([event.verdict, event.verdict])
  const handover = buildHandover({
    ...request,
    at: event.at,
    resumable: null,
    now: '',
    lock: null,
    doNot: [],
    follow: '',
    report: '',
    diagnose: '',
  })
  expect(listed.result).toContain(handover.result)

  const isRecovered = word === 'recovered'
  const achieved = computeAchievedObjectives(toPastRuns(summary), started.scenario, false)
  expect(achieved.recovered).toBe(Number(isRecovered))
  expect(pages.some((page) => page.cause === 'over')).toBe(isRecovered)
  if (pages.length > 0) expect(pages.at(-1)?.outcome).toBe(word)
  const due = isRecovered || exitCode === 9 ? 'success' : 'failure'
  if (exitCode === 20 || Object.keys(told).length > 0) expect(told).toEqual({ silence: '', [due]: word, always: word })

  const texts = [screen.join('\n'), junit.text(), listed.result, report.summary, JSON.stringify(handover)]
  if (!isRecovered) expect(texts.join()).not.toMatch(/(recovered|restored) and verified|Loss: none/i)
  if (exitCode !== 20) return
  for (const text of texts) expect(text).toMatch(/at least 500 records/i)
  expect(achieved.rpoRecords?.last).toBe(500)
}

/** The whole table takes minutes: without KDR_ENDINGS=all, only the shortest runbook has every ending. */
const selectEndings = (id: string): readonly Ending[] =>
  ENDINGS.filter(
    ([name]) => process.env['KDR_ENDINGS'] === 'all' || id === 'offsets' || ['incomplete', 'refused'].includes(name),
  )

describe.each(RUNBOOK_CASES)('the ways in which a $id run can end', ({ id, open }) => {
  it.each(selectEndings(id))(
    'reports the outcome "%s" consistently on the screen, in JUnit, reports and notifications, with exit code %i',
    async (...ending) => expectAgreement(await (await open()).boot(), ending),
  )
})

it('reports the records that a deleted topic had after its backup, also if their period meets the RPO', async () => {
  const shop = new Shop()
  await shop.send(numbered('old', 300))
  await shop.backUp()
  await shop.send(numbered('new', 500))
  await shop.saveSurvey()
  await shop.break('delete-topic')
  const { deps } = await shop.compose(topicScenario, {}, { mode: 'scripted' })
  await expectAgreement(deps as Deps, [
    '',
    0,
    'recovered',
    /^RECOVERED and verified$/,
    /At least 500 records were lost/,
    () => ({}),
  ])
})

it('prints the commands of a declined change and of a follow-up whole, also from the journal', async () => {
  const [first, second, third] = ['a', 'b', 'c'].map(
    (name) =>
      `kafka-configs.sh --bootstrap-server kafka1:9092 --alter --entity-type topics --entity-name ${name} --delete-config retention.ms`,
  ) as [string, string, string]
  const optional = (id: string, command: string) =>
    perform<null>({
      ...{
        id,
        title: id,
        why: '',
        effect: 'change',
        optional: true,
        guards: [],
        budget: { expected: 1, deadline: 1000 },
      },
      resolve: async () => ({ target: null }),
      preview: () => ({ sentence: id, commands: [command] }),
      act: fail,
      summary: fail,
    })
  const deps = await (await RUNBOOK_CASES.find(({ id }) => id === 'offsets')!.open()).boot()
  const added = [
    optional('first', first),
    optional('second', second),
    makeStep({ followUps: () => [{ text: 'also run', command: third }] }),
  ]
  const { run, why } = await executeRun({
    ...deps,
    scenario: { ...deps.scenario, steps: (options) => [...deps.scenario.steps(options), ...added] },
    approver: {
      ask: async (gate, ...rest) =>
        gate.commands?.some((each) => each === first || each === second)
          ? { approved: false, by: 'operator', answer: 'n' }
          : deps.approver.ask(gate, ...rest),
    },
  })
  const commands = expectPastableEnding(readRunSummary(deps.store, run).lines)
  expect(commands, why).toEqual([third, expect.stringContaining('kdr runs show'), first, second])
})

it('repeats the choices of the command that began a run, also after its resume', async () => {
  const { boot } = await RUNBOOK_CASES.find(({ id }) => id === 'offsets')!.open()
  const words = toWords(REQUESTS['offsets']!.join(' '))
  const first = await boot()
  const { run } = await executeRun({
    ...first,
    ...insert(1, makeStep({ resolve: async () => ({ unknown: 'unseen' }) }))(first),
    typed: { words, grants: [] },
  })
  const second = { ...(await boot()), selection: { typed: ['runs', 'resume', run] } }
  const { hint } = await executeRun({ ...second, ...refuse(second) }, run)
  expect(await expectSameRequest(words, hint)).toBe(1)
})
