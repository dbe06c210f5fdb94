// Verifies a cluster after a recovery or on any other day: system, applications and performance. It uses the probes and checks of every
// recovery. Unlike a recovery it never stops at a failure, so that one run shows them all.
import { look, phase, type Runbook, type Step } from '../../engine/step.ts'
import { KdrError } from '../../errors.ts'
import { type Graded, named, overall } from '../../judgement/health/graded.ts'
import { examined } from '../../model/evidence.ts'
import type { MetricsReader } from '../../ports/metrics.ts'
import { canaryRoundTrip } from '../../steps/checks/canary.ts'
import { sendLoad } from '../../steps/checks/load.ts'
import { reported, type Unable } from '../../steps/checks/reported.ts'
import { probeRegistry } from '../../steps/registry/probe.ts'
import { askApplications, type Troubles } from '../../steps/services/check-applications.ts'
import { sendEvent } from '../../steps/services/send-event.ts'
import { hours, minutes, seconds } from '../../units.ts'
import { applicationsIn, judgeApplication } from './application.ts'
import { VERIFY } from './id.ts'
import { judgeSystem } from './judge-system.ts'
import { summary } from './judging.ts'
import type { VerifyOptions } from './options.ts'
import { judgePerformance, type Measured } from './performance.ts'
import type { Brokers } from './proven-quorum.ts'

/** `metrics` null: no Prometheus is configured. */
export const verification = (metrics: MetricsReader | null, kafka: Brokers): Runbook<VerifyOptions> => ({
  id: VERIFY,
  title: 'Verify the cluster',
  verdict: 'healthy',
  symptoms: ['A recovery has ended, or you want to know whether the cluster is healthy'],
  // A verification recovers nothing, so no time is too long.
  objectives: { rto: hours(24), rpoRecords: 0 },
  about: ({ applications }) => ({ applications: applications.map(({ name }) => name), deployment: [] }),
  steps: (options) => {
    const { parts, thresholds, applications, event, load } = options
    const unable: Unable = new Map()
    const troubles: Troubles = new Map()
    const measured: Measured = {}
    const health = new Map(applications.map((each) => [each.name, each.health]))
    const keep = (found: Measured['load']) => {
      measured.load = found
    }
    const judged = {
      system: judgeSystem(options, kafka, unable),
      application: judgeApplication(options, kafka, troubles, unable),
      performance: judgePerformance(options, metrics, measured, unable),
    }
    const phases = {
      system: phase(
        'system',
        'System',
        reported(canaryRoundTrip({ through: () => [], thresholds, beside: true }), unable),
        reported(probeRegistry(), unable),
        judged.system.step,
      ),
      application: phase(
        'application',
        'Applications',
        reported(askApplications(applicationsIn(options), health, troubles), unable),
        reported(sendEvent(event, troubles), unable),
        judged.application.step,
      ),
      performance: phase('performance', 'Performance', ...(load === null ? [] : [reported(sendLoad(load, keep), unable)]), judged.performance.step),
    }
    return [
      ...parts.map((part) => phases[part]),
      phase(
        'result',
        'Result',
        demandHealth(() => parts.flatMap((part) => judged[part].value().checks)),
      ),
    ]
  },
})

const NEXT = 'kdr diagnose says what to do'

const demandHealth = (checks: () => readonly Graded[]): Step =>
  look<{ readonly checks: number }>({
    id: 'demand-health',
    title: 'Check that nothing has failed and nothing is unknown',
    why: 'A check that kdr could not do counts as unknown, never as passed.',
    effect: 'read',
    proves: 'recovery',
    examined: () => examined(checks().filter(({ result }) => result === 'PASS').length, 'check'),
    aspects: [],
    budget: { expected: seconds(1), deadline: minutes(1) },
    resolve: async () => {
      const all = checks()
      const grade = overall(all)
      if (grade === 'FAIL') throw new KdrError(named(all, grade), { code: 'not-healthy', hint: NEXT })
      return grade === 'UNKNOWN' ? { unknown: named(all, grade), hint: NEXT } : { target: { checks: all.length } }
    },
    preview: () => ({ sentence: 'check the results', changes: [], commands: [] }),
    expect: (now) => now,
    done: () => ({ state: 'done', detail: summary(checks()) }),
  })
