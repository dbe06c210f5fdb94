// What the scenario suites need of a lab on any platform, and the checks that all of them make.
// Each platform opens its own: test/real/process-lab.ts, test/docker/docker-lab.ts, test/kubernetes/kubernetes-lab.ts.
import { afterAll, beforeAll, expect } from 'vitest'
import { systemClock } from '../../src/adapters/system/clock.ts'
import { type DrillLedger, openLedger } from '../../src/drill/ledger.ts'
import type { Fault } from '../../src/ports/faults.ts'
import { poll } from '../../src/ports/retry.ts'
import { areAllInSync, type KdrResult, type KdrSandbox, type LabClients } from '../real/harness.ts'
import {
  expectExit,
  expectFullPreview,
  expectRecovered,
  flattenOutput,
  grantRecovery,
  type NdjsonEvent,
} from '../real/kdr-run.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

export type LabNodeRole = 'broker' | 'zookeeper' | 'controller'

/** Three brokers, and three ZooKeeper servers or controllers. */
export interface TestLab {
  readonly platform: 'process' | 'docker' | 'kubernetes'
  readonly mode: 'zookeeper' | 'kraft'
  readonly sandbox: KdrSandbox
  /** The cluster's name, and the flags that select it. */
  readonly name: string
  readonly flags: readonly string[]
  readonly clients: LabClients
  /** Writes to every broker from the moment the lab is opened. */
  readonly ledger: DrillLedger
  /** `id` is 1, 2 or 3. */
  nodeName(role: LabNodeRole, id: number): string
  /** Returns the names of the nodes that it hit. */
  injectFault(fault: Fault, broker?: number): Promise<readonly string[]>
  /** Takes node 3 of this role down, so that the platform does not restart it. */
  stopLastNode(role: LabNodeRole): Promise<void>
  startNode(role: LabNodeRole, id: number): Promise<void>
  /**
   * Every node by name, and the volumes. A value changes with each start of its node, and has the word `running` while
   * the node runs.
   */
  snapshot(): Promise<Readonly<Record<string, string>>>
  /** The changes that the platform logged while `work` ran. Processes have no such log. */
  recordChanges<T>(work: () => Promise<T>): Promise<{ readonly result: T; readonly changes: readonly string[] }>
  close(): Promise<void>
}

export const NODE_IDS = [1, 2, 3] as const

/** Slower than a drill: this ledger writes during a whole file of tests, beside other labs. */
const LEDGER_INTERVAL_MS = 500

/** Opens the lab before the tests of the current `describe`, and closes it after them. */
export const useLab = <Lab extends TestLab>(open: () => Promise<Lab>): (() => Lab) => {
  let lab: Lab
  beforeAll(async () => {
    lab = await open()
  })
  afterAll(() => lab?.close())
  return () => lab
}

export const openTestLedger = (
  { ports, kafka }: LabClients,
  brokers: readonly number[] = NODE_IDS,
): Promise<DrillLedger> =>
  openLedger({ clock: ports.clock, kafka, probe: kafka }, brokers, newDeadline(), LEDGER_INTERVAL_MS)

/** Faults through `kdr lab break`, for the labs that `kdr lab up` starts. */
export const createLabFaults = (
  sandbox: KdrSandbox,
  name: string,
  nodeName: TestLab['nodeName'],
): Pick<TestLab, 'injectFault' | 'stopLastNode'> => {
  const injectFault: TestLab['injectFault'] = async (fault, broker) => {
    const target = broker === undefined ? [] : ['--broker', `${broker}`]
    const result = await sandbox.kdr(['lab', 'break', fault, '--name', name, ...target, '--output', 'json'])
    const report = JSON.parse(expectExit(result, 0).out) as { readonly members: readonly string[] }
    expect(report).toMatchObject({ fault })
    return report.members
  }
  return {
    injectFault,
    stopLastNode: async (role) =>
      expect(await injectFault(`kill-${role}`, role === 'broker' ? 3 : undefined)).toEqual([nodeName(role, 3)]),
  }
}

export const getLabQuorumRole = ({ mode }: Pick<TestLab, 'mode'>): 'zookeeper' | 'controller' =>
  mode === 'zookeeper' ? 'zookeeper' : 'controller'

export const stopQuorum = (lab: Pick<TestLab, 'mode' | 'injectFault'>): Promise<readonly string[]> =>
  lab.injectFault(lab.mode === 'zookeeper' ? 'stop-zookeeper' : 'stop-controllers')

interface DiagnosisJson {
  readonly verdict: string
  readonly compound: readonly string[]
}

/**
 * A survey through port-forwards or the Docker daemon may time out on a busy machine. There it gets three attempts.
 */
const retryInContainers = <T>(
  { platform }: TestLab,
  run: () => Promise<T>,
  isUnknown: (result: T) => boolean,
): Promise<T> => (platform === 'process' ? run() : retryUnknownSurvey(run, isUnknown))

export const retryUnknownSurvey = <T>(run: () => Promise<T>, isUnknown: (result: T) => boolean): Promise<T> =>
  poll(systemClock, run, { until: (result) => !isUnknown(result), every: 0, attempts: 3 })

/** Exit 7 before any action. */
export const isUnknownRun = ({ code, out }: KdrResult): boolean => code === 7 && !out.includes('"step.intent"')

export const runDiagnose = (lab: TestLab): Promise<DiagnosisJson> =>
  retryInContainers(
    lab,
    () => lab.sandbox.json(['diagnose', ...lab.flags]) as Promise<DiagnosisJson>,
    ({ verdict }) => verdict === 'unknown',
  )

/** Without grants. */
export const runRecover = (lab: TestLab, scenario: string, ...flags: readonly string[]): Promise<KdrResult> =>
  retryInContainers(lab, () => lab.sandbox.kdr(['recover', scenario, ...lab.flags, ...flags]), isUnknownRun)

export const waitForFullIsr = ({ clients }: Pick<TestLab, 'clients'>): Promise<true> =>
  waitUntil('every partition has its full ISR', async () => areAllInSync(await clients.rows()), 120_000)

export const waitForHealthyLab = async (lab: TestLab): Promise<void> => {
  await waitForFullIsr(lab)
  await waitUntil('kdr finds the cluster healthy', async () => (await runDiagnose(lab)).verdict === 'healthy', 120_000)
}

/** Waits until `count` more records are acknowledged. */
export const waitForWrites = ({ ledger }: TestLab, count: number, timeoutMs = 30_000): Promise<true> => {
  const goal = ledger.acknowledged() + count
  return waitUntil(`${count} more records are acknowledged`, () => ledger.acknowledged() >= goal, timeoutMs)
}

/** Expects that `work` starts, stops and removes no node. */
export const expectUntouched = async <T>(lab: TestLab, work: () => Promise<T>): Promise<T> => {
  const before = await lab.snapshot()
  const result = await work()
  expect(await lab.snapshot()).toEqual(before)
  return result
}

/** Expects that a recovery with all grants is refused (exit 5) and touches nothing. Returns its output on one line. */
export const expectRefusal = (lab: TestLab, scenario: string, ...flags: readonly string[]): Promise<string> =>
  expectUntouched(lab, async () =>
    flattenOutput(expectExit(await runRecover(lab, scenario, ...grantRecovery(lab.name), ...flags), 5)),
  )

/** Recovers unattended, and expects that no record is lost. Returns the events. */
export const expectRecovery = async (
  lab: TestLab,
  scenario: string,
  ...flags: readonly string[]
): Promise<readonly NdjsonEvent[]> =>
  expectRecovered(await runRecover(lab, scenario, ...grantRecovery(lab.name), '--output', 'ndjson', ...flags))

interface PreviewOptions {
  readonly flags?: readonly string[]
  /** kdr may run commands in pods, to read from them. */
  readonly mayExec?: boolean
}

/**
 * Expects that a dry run reaches the last step, that a run without grants exits with 4, and that neither changes
 * anything. Returns the dry run's events.
 */
export const expectPreviewOnly = (
  lab: TestLab,
  scenario: string,
  { flags = [], mayExec = false }: PreviewOptions = {},
): Promise<readonly NdjsonEvent[]> =>
  expectUntouched(lab, async () => {
    const isChange = (change: string) => !(mayExec && change.endsWith('/exec'))
    const preview = await lab.recordChanges(() =>
      runRecover(lab, scenario, ...flags, '--dry-run', '--output', 'ndjson'),
    )
    const events = expectFullPreview(preview.result)
    expect(preview.changes.filter(isChange)).toEqual([])
    const refusal = await lab.recordChanges(() => runRecover(lab, scenario, ...flags, '--non-interactive'))
    expect(flattenOutput(expectExit(refusal.result, 4))).toContain('--allow')
    // On Kubernetes, the lock of a run is a Lease.
    expect(refusal.changes.filter((change) => isChange(change) && !change.endsWith(' leases'))).toEqual([])
    return events
  })

/** Stops the ledger, and expects that it reads every acknowledged record back: more than `minRecords`. */
export const expectNoRecordLost = async (ledger: DrillLedger, minRecords: number): Promise<void> => {
  await ledger.stop()
  const score = await ledger.score(newDeadline())
  expect(score).toMatchObject({ lost: 0, lostIn: {}, unread: {} })
  expect(score.acknowledged).toBeGreaterThan(minRecords)
}
