// Ten fixed incidents of the outage sweep on the Kubernetes lab. Their transcripts stay in .cache/outages.
import path from 'node:path'
import { execa } from 'execa'
import { expect, it } from 'vitest'

const SWEEP = path.join(import.meta.dirname, '../outages/sweep.ts')

/** The long ones come first, so that the two jobs end at about the same time. */
const INCIDENTS = [
  'dying-namespace',
  'kept-volumes-kraft',
  'deleted-claims',
  'zeroed-checkpoint',
  'deleted-configmap',
  'liveness-probe',
  'wrong-setting',
  'zookeeper-agent',
  'bad-image',
  'deleted-headless-service',
]

it('heals each incident or names its cause, and loses no record', async ({ signal }) => {
  const sweep = execa(process.execPath, [SWEEP, '--jobs', '2', ...INCIDENTS], {
    cancelSignal: signal,
    reject: false,
    stdout: ['pipe', 'inherit'],
    stderr: 'inherit',
  })
  const { stdout, exitCode } = await sweep
  // The sweep also ends with 0 if an incident has caused no outage, which would prove nothing.
  const faults = stdout.split('\n').filter((line) => !/ s \| right\b/.test(line))
  expect(faults).toEqual([
    `kdr was right in ${INCIDENTS.length} of ${INCIDENTS.length} outages; 0 harmless, 0 not played`,
  ])
  expect(exitCode).toBe(0)
})
