// The corpus on Kubernetes.

import { expect, it } from 'vitest'
import { minutes } from '../../src/units.ts'
import { expectExit } from '../real/kdr-run.ts'
import {
  COMPLETE_LOSS,
  KILLED_BROKER,
  LOST_MAJORITY,
  LOST_QUORUM,
  runKdr,
  selectDisasters,
  testDeployment,
} from './corpus.suite.ts'
import { renderChart } from './kubernetes/chart.ts'
import { buildChartRow, RUNBOOK } from './kubernetes/rows.ts'

testDeployment(
  buildChartRow('bitnami-combined', { controllers: 3, brokers: 0 }),
  selectDisasters(KILLED_BROKER, COMPLETE_LOSS),
)
testDeployment(buildChartRow('bitnami-dedicated', { controllers: 3, brokers: 3 }), selectDisasters(LOST_QUORUM))
testDeployment(RUNBOOK, selectDisasters(LOST_MAJORITY, COMPLETE_LOSS))

it('kdr diagnose suggests --kafka-user for a cluster from a Bitnami chart, and tells two Helm releases in one namespace apart', {
  timeout: minutes(15),
}, async ({ onTestFinished }) => {
  const size = { controllers: 1, brokers: 0 }
  const running = await buildChartRow('', size).start()
  onTestFinished(running.remove)
  const { out, err } = await runKdr(running, ['diagnose', '--namespace', running.namespace])
  const next = /^next: +kdr (diagnose .*--kafka-user .*)$/im.exec(`${out}\n${err}`)?.[1]
  expect(next, out + err).toBeDefined()
  expect(expectExit(await runKdr(running, `${next}`.split(' ')), 0).out).toMatch(/^Verdict: +healthy$/m)
  running.create(renderChart({ ...size, release: 'billing', namespace: running.namespace }))
  await running.waitForBrokers(['billing-controller-0'])
  const diagnose = (...flags: readonly string[]) => runKdr(running, ['diagnose', ...running.flags, ...flags])
  expect(expectExit(await diagnose(), 2).err).toContain('--release billing or --release kafka')
  await running.kill(['billing-controller-0'])
  expect(expectExit(await diagnose('--release', 'kafka'), 0).out).toMatch(/^Verdict: +healthy$/m)
})
