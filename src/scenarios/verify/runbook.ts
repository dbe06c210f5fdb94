// Builds the steps of `kdr verify`, which checks a cluster after a recovery or on any other day: the system, the
// applications and the performance. It uses the same tests (probes) and checks as every recovery. Unlike a recovery, it
// does not stop at a failure, so that one run shows all of them.

import { pick } from '../../collections.ts'
import { arrangeTasks, defineNumberedSteps, type Tasks, toOutline } from '../../engine/outline.ts'
import { type Runbook, type Task, verify } from '../../engine/task.ts'
import { KdrError } from '../../errors.ts'
import { computeOverallGrade, describeChecksWithGrade, type GradedCheck } from '../../judgement/findings.ts'
import { advise, kdrNext, type Message } from '../../model/advice.ts'
import { toEvidence } from '../../model/evidence.ts'
import { VERIFY_RUNBOOK_ID } from '../../model/run-id.ts'
import type { MetricsReader } from '../../ports/services.ts'
import {
  type ApplicationProblems,
  checkApplicationHealth,
  sendTestEvent,
} from '../../steps/applications/verify-applications.ts'
import { sendCanaryRecords } from '../../steps/canary.ts'
import { type ProbeFailures, reportInsteadOfFailing, runLoadTest } from '../../steps/checks/verify-probes.ts'
import { probeSchemaRegistry } from '../../steps/registry/probe.ts'
import { hours, seconds } from '../../units.ts'
import { type MemberlessGroupFinder, selectApplications, verifyApplications } from './application.ts'
import type { VerifyPart } from './id.ts'
import { type LoadTestHolder, verifyPerformance } from './performance.ts'
import { summarizeChecks, type VerifyOptions, type VerifySetup } from './report.ts'
import { type KafkaMetadataReader, verifySystem } from './system.ts'

const SYSTEM = { id: 'system', title: 'System' }
const APPLICATIONS = { id: 'application', title: 'Applications' }
const PERFORMANCE = { id: 'performance', title: 'Performance' }
const RESULT = { id: 'result', title: 'Result' }

const step = defineNumberedSteps<Partial<Record<VerifyPart | 'result', Tasks>>>()

export const VERIFY_STEPS = [
  step('check-system', 'Check the system', SYSTEM, (t) => [t.system]),
  step('check-applications', 'Check the applications', APPLICATIONS, (t) => [t.application]),
  step('check-performance', 'Check the performance', PERFORMANCE, (t) => [t.performance]),
  step('judge-results', 'Judge the results', RESULT, (t) => [t.result]),
]

/** Builds the runbook of `kdr verify`. `metrics` is null if no Prometheus is configured. */
export const buildVerifyRunbook = (
  metrics: MetricsReader | null,
  kafka: KafkaMetadataReader,
  diagnose: VerifySetup['diagnose'],
  findMemberless?: MemberlessGroupFinder,
): Runbook<VerifyOptions> => ({
  id: VERIFY_RUNBOOK_ID,
  title: 'Verify the cluster',
  verdict: 'healthy',
  symptoms: ['A recovery has ended, or you want to know whether the cluster is healthy'],
  // A verification recovers nothing, so no time is too long.
  objectives: { rto: hours(24), rpoRecords: 0 },
  rebuildQuery: ({ applications }) => ({ applications: applications.map(({ name }) => name), deployment: [] }),
  outline: toOutline(VERIFY_STEPS),
  steps: (options) => {
    const { parts, thresholds, applications, event, load } = options
    // The probes leave their results in these three, and the judging step of each part reads them: why a probe could
    // not run, what is wrong with each application, and the result of the load test.
    const probeFailures: ProbeFailures = new Map()
    const problems: ApplicationProblems = new Map()
    const measured: LoadTestHolder = {}
    const health = new Map(applications.map((each) => [each.name, each.health]))
    const keepLoadResult = (found: LoadTestHolder['load']) => {
      measured.load = found
    }

    const setup = { ...options, diagnose }
    const judged = {
      system: verifySystem(setup, kafka, probeFailures),
      application: verifyApplications(setup, kafka, problems, probeFailures, findMemberless),
      performance: verifyPerformance(setup, metrics, measured, probeFailures),
    }

    const tasks = {
      system: [
        reportInsteadOfFailing(sendCanaryRecords({ through: () => [], thresholds, concurrent: true }), probeFailures),
        reportInsteadOfFailing(probeSchemaRegistry(options.schemas), probeFailures),
        judged.system.step,
      ],
      application: [
        reportInsteadOfFailing(
          checkApplicationHealth(selectApplications(options), health, problems, { asksAgain: false }),
          probeFailures,
        ),
        reportInsteadOfFailing(sendTestEvent(event, problems), probeFailures),
        judged.application.step,
      ],
      performance: [
        ...(load === null ? [] : [reportInsteadOfFailing(runLoadTest(load, keepLoadResult), probeFailures)]),
        judged.performance.step,
      ],
    }
    const result = requireAllPassed(() => parts.flatMap((part) => judged[part].value().checks))
    return arrangeTasks(VERIFY_STEPS, { ...pick(tasks, parts), result })
  },
})

const adviseDiagnose = (): Message => advise`${kdrNext('diagnose')} says what to do`

/**
 * Builds the last step, which fails the run if a check has failed, and ends it as unknown if a check could not be done.
 */
const requireAllPassed = (checks: () => readonly GradedCheck[]): Task =>
  verify<{ readonly checks: number }>({
    id: 'demand-health',
    title: 'Check that nothing has failed and nothing is unknown',
    why: 'A check that kdr could not do counts as unknown, never as passed.',
    proves: 'recovery',
    examined: () => toEvidence(checks().filter(({ result }) => result === 'PASS').length, 'check'),
    budget: { expected: seconds(1) },
    resolve: async () => {
      const all = checks()
      const grade = computeOverallGrade(all)
      if (grade === 'FAIL')
        throw new KdrError(describeChecksWithGrade(all, grade), { code: 'not-healthy', hint: adviseDiagnose() })
      return grade === 'UNKNOWN'
        ? { unknown: describeChecksWithGrade(all, grade), hint: adviseDiagnose() }
        : { target: { checks: all.length } }
    },
    preview: () => 'check the results',
    summary: () => summarizeChecks(checks()),
  })
