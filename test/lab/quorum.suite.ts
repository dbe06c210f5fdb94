// The quorum recovery on any platform: quorum lost, one node down, disks wiped.
// A ledger keeps writing while there is no controller, and no broker may be touched.
import { readdirSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { describe, expect, it } from 'vitest'
import { expectExit, flattenOutput, grantRecovery, listIntentKeys, type NdjsonEvent } from '../real/kdr-run.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'
import {
  expectNoRecordLost,
  expectPreviewOnly,
  expectRecovery,
  expectRefusal,
  expectUntouched,
  getLabQuorumRole,
  NODE_IDS,
  runDiagnose,
  runRecover,
  stopQuorum,
  type TestLab,
  waitForFullIsr,
  waitForHealthyLab,
  waitForWrites,
} from './test-lab.ts'

interface QuorumOptions<Lab> {
  /**
   * Copies the data of the first ZooKeeper server, and returns the value of `--snapshot`. Without it, the restore is
   * skipped.
   */
  readonly copyZooKeeperData?: (lab: Lab) => Promise<string>
  /** Formats the empty disk of a controller, where no image does that. */
  readonly formatController?: (lab: Lab) => Promise<void>
}

const ZOOKEEPER_ONLY = 'needs ZooKeeper'
const SHARED_DEPLOYMENT = 'later tests use the same Kubernetes deployment'

const listStartKeys = (lab: TestLab, ids: readonly number[]): readonly string[] =>
  ids.map((id) => `start-member[${lab.nodeName(getLabQuorumRole(lab), id)}]`)

/** Containers may swap their addresses, so kdr first starts the ZooKeeper server that wins among equal disks. */
const listIntactStartKeys = (lab: TestLab, ids: readonly number[]): readonly string[] =>
  listStartKeys(lab, lab.platform === 'docker' && lab.mode === 'zookeeper' ? ids.toReversed() : ids)

/** Lists the actions that bring back a lost quorum. On Kubernetes, kdr first reads the disks that no pod mounts. */
const listLostQuorumKeys = (lab: TestLab, stoppedIds: readonly number[]): readonly string[] => [
  ...(lab.platform === 'kubernetes' ? ['look-at-quorum-claims'] : []),
  ...listIntactStartKeys(lab, stoppedIds),
  'canary',
]

/** Expects a recovery during which every broker keeps running and acknowledges records. */
const expectQuorumRecovery = async (lab: TestLab): Promise<readonly NdjsonEvent[]> => {
  const snapshotBrokers = async () => {
    const snapshot = await lab.snapshot()
    return NODE_IDS.map((id) => snapshot[lab.nodeName('broker', id)])
  }
  const before = await snapshotBrokers()
  expect(before).toEqual(NODE_IDS.map(() => expect.stringContaining('running')))
  const acknowledged = lab.ledger.acknowledged()
  const events = await expectRecovery(lab, 'zookeeper')
  expect(await snapshotBrokers()).toEqual(before)
  expect(lab.ledger.acknowledged()).toBeGreaterThan(acknowledged)
  await waitForFullIsr(lab)
  return events
}

const testStoppedNodes = (getLab: () => TestLab): void => {
  it('diagnoses a lost quorum, while producers keep writing to their leaders', async () => {
    const lab = getLab()
    expect(await stopQuorum(lab)).toEqual(NODE_IDS.map((id) => lab.nodeName(getLabQuorumRole(lab), id)))
    await waitForWrites(lab, 50)
    const diagnosis = await runDiagnose(lab)
    expect(diagnosis).toMatchObject({ verdict: 'zookeeper', next: expect.arrayContaining(['recover', 'zookeeper']) })
  })

  it('changes nothing in a dry run, or without the --allow flags that approve the changes', () =>
    expectPreviewOnly(getLab(), 'zookeeper', { mayExec: true }))

  it('starts the stopped quorum nodes one after the other', async () => {
    const lab = getLab()
    expect(listIntentKeys(await expectQuorumRecovery(lab))).toEqual(listLostQuorumKeys(lab, NODE_IDS))
  })

  it('does not treat "imok" from a ZooKeeper server without a leader as proof of quorum', async ({ skip }) => {
    const lab = getLab()
    skip(lab.mode !== 'zookeeper', ZOOKEEPER_ONLY)
    await stopQuorum(lab)
    await lab.startNode('zookeeper', 1)
    const { zookeeper, ports } = lab.clients
    await waitUntil('the server answers imok', async () => {
      const answers = await ports.coordination?.fourLetterWord('ruok', zookeeper.slice(0, 1), newDeadline(5000))
      return [...(answers?.values() ?? [])].some((answer) => answer.known && answer.value.includes('imok'))
    })
    expect(await runDiagnose(lab)).toMatchObject({ verdict: 'zookeeper' })
    expect(listIntentKeys(await expectQuorumRecovery(lab))).toEqual(listLostQuorumKeys(lab, [2, 3]))
  })

  it('starts only the node that is down, if the others have quorum', async () => {
    const lab = getLab()
    await lab.stopLastNode(getLabQuorumRole(lab))
    // While a broker looks for another ZooKeeper server, it can lose the lab's short session.
    const first = lab.mode === 'zookeeper' ? ['at-risk', 'single-broker', 'multi-broker'] : ['at-risk']
    expect((await runDiagnose(lab))['verdict']).toBeOneOf(first)
    await waitUntil('only that node is missing', async () => (await runDiagnose(lab))['verdict'] === 'at-risk')
    expect(listIntentKeys(await expectQuorumRecovery(lab))).toEqual([...listStartKeys(lab, [3]), 'canary'])
  })
}

const testEmptyDisks = <Lab extends TestLab>(
  getLab: () => Lab,
  { copyZooKeeperData, formatController }: QuorumOptions<Lab>,
): void => {
  it("saves a copy of the only ZooKeeper server's data that survived, and starts that server before the servers with empty disks", async ({
    skip,
  }) => {
    const lab = getLab()
    skip(lab.mode !== 'zookeeper', ZOOKEEPER_ONLY)
    await lab.injectFault('wipe-zookeeper-majority')
    await waitForWrites(lab, 20)
    const events = await expectQuorumRecovery(lab)
    const order = events
      .filter(({ type }) => type === 'step.intent' || type === 'evidence.kept')
      .map(({ key, file }) => String(key ?? file))
    const copy = order.findIndex((entry) => entry.endsWith('.tar.gz'))
    expect(copy).toBeGreaterThanOrEqual(0)
    const isStart = (entry: string) => entry.startsWith('start-member')
    expect(order.filter(isStart)).toEqual(listStartKeys(lab, NODE_IDS))
    // On Kubernetes, kdr copies the data from the survivor's running pod.
    expect(order.slice(0, copy).filter(isStart)).toEqual(listStartKeys(lab, lab.platform === 'kubernetes' ? [1] : []))
    const runs = path.join(lab.sandbox.home, 'kdr', 'runs')
    const archive =
      readdirSync(runs, { recursive: true, encoding: 'utf8' }).find((file) => file.endsWith('.tar.gz')) ?? ''
    expect(readFileSync(path.join(runs, archive)).subarray(0, 2).toString('hex')).toBe('1f8b')
  })

  it('starts a wiped controller once its disk is formatted, and starts no other node', async ({ skip }) => {
    const lab = getLab()
    skip(lab.mode !== 'kraft', 'needs KRaft')
    expect(await lab.injectFault('wipe-controller')).toEqual([lab.nodeName('controller', 3)])
    await formatController?.(lab)
    expect(listIntentKeys(await expectQuorumRecovery(lab))).toEqual([...listStartKeys(lab, [3]), 'canary'])
  })

  it.skipIf(copyZooKeeperData === undefined)(
    'restores lost ZooKeeper data from a copy given with --snapshot, and keeps the brokers stopped meanwhile',
    async ({ skip }) => {
      const lab = getLab()
      skip(lab.mode !== 'zookeeper', ZOOKEEPER_ONLY)
      const flags = ['--snapshot', (await copyZooKeeperData?.(lab)) ?? '']
      await lab.injectFault('lose-zookeeper')
      await waitForWrites(lab, 20)
      await expectPreviewOnly(lab, 'zookeeper', { flags })
      const events = await expectRecovery(lab, 'zookeeper', ...flags)
      expect(events.filter(({ type }) => type === 'evidence.kept').map(({ file }) => file)).toContain(
        'evidence/log-ends.tsv',
      )
      expect(listIntentKeys(events)).toEqual([
        ...NODE_IDS.map((id) => `stop-broker[${id}]`),
        'place-snapshot',
        ...listStartKeys(lab, NODE_IDS),
        ...NODE_IDS.map(() => expect.stringMatching(/^start-stopped-broker\[\d\]$/)),
        'canary',
      ])
      await waitForFullIsr(lab)
      await waitForWrites(lab, 20, 60_000)
    },
  )
}

const testLostMetadata = (getLab: () => TestLab): void => {
  it('refuses to recover, starts no node and exits with 5 if the cluster metadata is lost', async ({ skip }) => {
    const lab = getLab()
    skip(lab.platform === 'kubernetes', SHARED_DEPLOYMENT)
    skip(lab.mode !== 'zookeeper', ZOOKEEPER_ONLY)
    await lab.injectFault('lose-zookeeper')
    expect(await expectRefusal(lab, 'zookeeper')).toContain('complete loss')
  })

  it('does not rebuild the controller quorum unless the operator accepts the possible loss: exit 4', async ({
    skip,
  }) => {
    const lab = getLab()
    skip(lab.mode !== 'kraft', 'needs KRaft')
    skip(lab.platform === 'kubernetes', SHARED_DEPLOYMENT)
    await lab.injectFault('wipe-controller-majority')
    const result = await expectUntouched(lab, () => runRecover(lab, 'quorum', ...grantRecovery(lab.name)))
    expect(flattenOutput(expectExit(result, 4))).toContain('--accept-loss all')
  })

  it('refuses to recover a ZooKeeper ensemble that was started on empty disks: exit 5', async ({ skip }) => {
    const lab = getLab()
    skip(lab.mode !== 'zookeeper', ZOOKEEPER_ONLY)
    skip(lab.platform === 'kubernetes', SHARED_DEPLOYMENT)
    for (const id of NODE_IDS) await lab.startNode('zookeeper', id)
    await waitUntil('the empty ensemble serves', () =>
      lab.clients.ports.coordination?.get('/zookeeper', newDeadline(5000)),
    )
    await waitUntil('kdr sees the empty ensemble', async () =>
      JSON.stringify(await runDiagnose(lab)).includes('no cluster.id'),
    )
    expect(await expectRefusal(lab, 'zookeeper')).toContain('no cluster.id')
    expect(await runDiagnose(lab)).toMatchObject({ verdict: 'zookeeper', next: [] })
  })
}

/** Except on Kubernetes, it ends with a cluster without a quorum. */
export const testQuorumRecovery = <Lab extends TestLab>(getLab: () => Lab, options: QuorumOptions<Lab> = {}): void => {
  describe('recovery of the ZooKeeper or KRaft quorum', { timeout: 900_000 }, () => {
    testStoppedNodes(getLab)
    testEmptyDisks(getLab, options)
    it('loses no acknowledged record in any of these recoveries', async () => {
      await waitForHealthyLab(getLab())
      await expectNoRecordLost(getLab().ledger, 300)
    })
    testLostMetadata(getLab)
  })
}
