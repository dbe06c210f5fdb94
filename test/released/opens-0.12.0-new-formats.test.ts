// The files and fields that 0.12.0 added. It wrote them on simulated clusters, as the user operator@laptop.
//
// - runs: the journal and the writes of a run in each incident of `cases-0.12.0.ts`, which the tests cut and resume.
//   Two more journals repair a pod that has crashed: every 5 s, or once after 30 min of work.
// - left-retention: a recovery of `clicks` and a restore of `views` left their retention off. A third run turned that of
//   `clicks` on.
// - given-up: `orders` was deleted, recreated and deleted again. The operator accepted that.
// - keep-volumes: a run kept both volumes of a namespace that was being deleted.
// - debts: state folders with a request that the mock broker never answered, and the ConfigMap of the printed pods.
//   `orders-1` shares its disk with `orders-2`. In `lapsed`, that log had grown afterwards.
import { cpSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { afterAll, describe, expect, it, onTestFinished, vi } from 'vitest'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import { openFolderLedger, parseDebts } from '../../src/adapters/kafka/blocking/debts.ts'
import { type BlockingRequest, describeFetch, findBlockingRequest } from '../../src/adapters/kafka/blocking/requests.ts'
import { DescribeConfigs } from '../../src/adapters/kafka/messages/configs.ts'
import { LATEST_TIMESTAMP, ListOffsets } from '../../src/adapters/kafka/messages/records.ts'
import { exchangeStateEntries } from '../../src/adapters/kubernetes/state-map.ts'
import { createFileRunStore, installJournal } from '../../src/adapters/system/run-store.ts'
import { findDeletedTopics } from '../../src/backup/history/deleted-topics.ts'
import { hasWitness } from '../../src/backup/history/notes.ts'
import { readRestoreRun } from '../../src/backup/restore/restore-run.ts'
import { readAllNotes } from '../../src/backup/store/reset-notes.ts'
import { createDrillApprover } from '../../src/engine/approval.ts'
import { measureIncident } from '../../src/engine/incident-time.ts'
import { errorMessage } from '../../src/errors.ts'
import { buildHandover } from '../../src/report/handover.ts'
import { listRunSummaries, readRunSummary } from '../../src/report/history.ts'
import { getRunDeletion } from '../../src/report/kept-volumes.ts'
import {
  listLocalRestoreRecords,
  listStoredRestoreRecords,
  omitReturnedRetention,
} from '../../src/report/restore-records.ts'
import { minutes } from '../../src/units.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { createTestFolder } from '../helpers/temp-folder.ts'
import { useCommandLine } from '../simulated/command-line.ts'
import { operate } from '../simulated/operations.ts'
import { dumpPartition } from '../simulated/restore-setup.ts'
import type { Simulation } from '../simulated/simulation.ts'
import { type BrokerMemory, DURING_OUTAGE, openGatedCommand } from './cases-0.11.0.ts'
import { CART, MAIL, SAMPLE_INCIDENTS, serveConfigMap, stageNamespaceDeletion } from './cases-0.12.0.ts'
import { readRecordedCuts } from './recorded-runs.ts'
import { unpackReleasedSamples } from './release-samples.ts'
import { readLines, readSampleJournal } from './samples.suite.ts'

const CLUSTER_ID = 'aCbIcef4FyoKCgepmWbhsg'
const WHOLE_JOURNAL = { broken: null, torn: false, started: { kdrVersion: '0.12.0+source' } }

const { folder, remove } = unpackReleasedSamples('0.12.0-new-formats')
afterAll(remove)
const at = (...path: readonly string[]) => join(folder, ...path)
const openStore = (name: string) => openDirectoryStore({ path: at(name, 'store') })

/** Reads the first `count` lines of a journal in `runs`. */
const readRun = (id: string, count = Number.POSITIVE_INFINITY) => {
  const { run, install } = readSampleJournal(at, `runs/${id}`)
  return readRunSummary(install(count), run)
}

describe('an open run', () => {
  type IncidentId = keyof typeof SAMPLE_INCIDENTS

  /** Returns a test case for each cut. Its function replays the run until then, and resumes it. */
  const listResumes = (id: IncidentId, names: readonly string[]) => {
    const { cuts, run, replay } = readRecordedCuts(at('runs', id), names)
    return cuts.map((cut) => {
      const resume = async () => {
        const { simulation, backups, deps } = await SAMPLE_INCIDENTS[id]()
        const store = await replay({ deps, clusters: [simulation.state], backups }, cut)
        const approver = id === 'applications' ? deps.approver : createDrillApprover(true)
        const result = await operate({ ...deps, store, approver }, run)
        const summary = readRunSummary(store, run)
        expect(summary).toMatchObject(WHOLE_JOURNAL)
        expect(summary.lines.filter((line) => line.type === 'note' && line.text.includes('deciding again'))).toEqual([])
        return { simulation, result }
      }
      return [cut.name, resume] as const
    })
  }

  /** The offset and the key of each record. */
  const readRecords = async (simulation: Simulation, topic: string) => {
    const [, ...lines] = await dumpPartition(simulation, topic, 0)
    return lines.map((line) => line.split(' ')).map(([offset, , key]) => `${offset}${key}`)
  }
  const listPrincipals = ({ state }: Simulation) => [...state.security.acls!.values()].map((acl) => acl.principal)

  const LOAD_CUTS = ['step.settled check-target', 'createTopics in create-topics', 'produceRaw in load-data']

  it.each(listResumes('purged', LOAD_CUTS))(
    'leaves out the purged records, and says so, after %s',
    async (_, resume) => {
      const { simulation, result } = await resume()
      expect(result.exit, result.why).toBe('ok')
      expect(await readRecords(simulation, 'orders')).toEqual(['2c'])
      expect(result.verdict.followUps).toMatchObject([{ text: expect.stringContaining('already deleted 2 records') }])
    },
  )

  it.each(listResumes('whole-chain', LOAD_CUTS))('keeps its --restore-purged after %s', async (_, resume) => {
    const { simulation, result } = await resume()
    expect(result.exit, result.why).toBe('ok')
    expect(await readRecords(simulation, 'orders')).toEqual(['0a', '1b', '2c'])
  })

  it.each(listResumes('emptied', ['step.settled check-target', 'step.intent restore-configs']))(
    'has not accepted an empty topic after %s',
    async (_, resume) => {
      const { result } = await resume()
      expect(result).toMatchObject({ exit: 'backupIncomplete', why: expect.stringContaining('orders is empty') })
    },
  )

  it.each(listResumes('window', ['run.started', 'step.settled plan-acls', ...LOAD_CUTS.slice(1)]))(
    'gives a window the records of both deleted topics, and closes the copy, after %s',
    async (_, resume) => {
      const { simulation, result } = await resume()
      expect(result.exit, result.why).toBe('ok')
      expect(await readRecords(simulation, 'copy.orders')).toEqual(['0a', '1b', '2c', '3d', '4e'])
      expect(listPrincipals(simulation)).toEqual(['KdrClosed:nobody'])
    },
  )

  it.each(listResumes('lives', ['step.settled plan-acls', 'createAcls in fence-clients', 'produceRaw in load-data']))(
    'recovers both deleted topics of one name, but not their ALLOW ACL, after %s',
    async (_, resume) => {
      const { simulation, result } = await resume()
      expect(result.exit, result.why).toBe('ok')
      expect(await readRecords(simulation, 'orders')).toEqual(['0a', '1b', '2c', '3d', '4e'])
      expect(listPrincipals(simulation)).toEqual(['KdrClosed:nobody'])
    },
  )

  it.each(listResumes('retention', ['run.started', 'step.intent restore-retention']))(
    'turns on the retention that an earlier run has left off, after %s',
    async (_, resume) => {
      const { simulation, result } = await resume()
      expect(result.exit, result.why).toBe('ok')
      const overrides = (await simulation.ports.backup.topicOverrides(['orders'], NO_ABORT)).get('orders')
      expect(overrides?.known && overrides.value.get('retention.ms')).toBe('60000')
    },
  )

  it.each(listResumes('applications', ['step.settled hold-applications', 'step.intent start-applications']))(
    'starts the application of another namespace that it has stopped, and names the other, after %s',
    async (_, resume) => {
      const { simulation, result } = await resume()
      expect(result.exit, result.why).toBe('ok')
      const scaled = simulation.world.effects.filter(({ target }) => target === CART || target === MAIL)
      expect(scaled.map(({ what, target }) => `${what} ${target}`)).toEqual([`hold ${CART}`, `release ${CART}`])
      expect(result.verdict.followUps?.map(({ text }) => text)).toContainEqual(expect.stringContaining(`check ${MAIL}`))
    },
  )

  it.each(listResumes('split', ['stop in stop-odd-member[zk1]', 'step.settled set-odd-data-aside[zk1]']))(
    'repairs the ZooKeeper server with a history of its own, and only once, after %s',
    async (_, resume) => {
      const { simulation, result } = await resume()
      expect(result.exit, result.why).toBe('ok')
      const changes = simulation.world.effects.filter(({ what }) => ['stop', 'place', 'start'].includes(what))
      expect(changes.map(({ what, target }) => `${what} ${target}`)).toEqual(['stop zk1', 'place zk1', 'start zk1'])
    },
  )

  it.each([
    ...listResumes('missing-objects', ['step.intent create-needed-objects', 'createMissing in create-needed-objects']),
    ...listResumes('missing-sets', ['step.intent create-missing-sets', 'createMissingSets in create-missing-sets']),
  ])('creates what Kubernetes lacks, and brings all brokers back, after %s', async (_, resume) => {
    const { simulation, result } = await resume()
    expect(result.exit, result.why).toBe('ok')
    const nodes = await simulation.ports.platform.members(NO_ABORT)
    expect(nodes.filter((node) => node.missingObjects !== undefined || node.missingSet !== undefined)).toEqual([])
    expect((await simulation.ports.kafka.metadata(NO_ABORT)).brokers).toHaveLength(3)
  })
})

describe('a journal', () => {
  it.each([
    ['window', true],
    ['lives', false],
  ])('says whether the run %s might bring back ALLOW ACLs', (id, mayGrant) => {
    expect(readRestoreRun(readRun(id).lines)?.mayGrant).toBe(mayGrant)
  })

  it('gives a handover the work that the rehearsal has foreseen', () => {
    const { run, lines } = readRun('applications', 2)
    const unknowns = { finished: null, unreadable: null, resumable: null, now: 'no survey', lock: null, doNot: [] }
    const commands = { follow: 'kdr runs follow', report: 'kdr runs report', diagnose: 'kdr diagnose' }
    const handover = buildHandover({ run, lines, at: lines[1]!.at, ...unknowns, ...commands })
    expect(JSON.stringify(handover)).toContain(`scale ${MAIL} to 0`)
  })

  it.each([
    ['crash-loop', { failingSince: '2026-01-15T02:56:01.500Z', restarts: { lastSeconds: 5 } }, '02:56:01'],
    ['crash-after-work', { workedFrom: '2026-01-15T02:30:41.500Z', restarts: { lastSeconds: 1800 } }, '03:00:41'],
  ])('dates the incident %s by the processes of its pod', (id, node, time) => {
    const { lines, ...summary } = readRun(id)
    expect(summary).toMatchObject(WHOLE_JOURNAL)
    expect(lines.find((line) => line.type === 'cluster.sampled')?.down).toMatchObject([node])
    const incident = measureIncident(lines, [], { seconds: 0, running: ['kafka-2'], isOver: true })
    expect(incident?.failedAt).toBe(`2026-01-15T${time}.500Z`)
  })

  it('has the commands of an ending', () => {
    const summary = listRunSummaries(createFileRunStore(at('left-retention/state'))).at(-1)
    const lines = ['kdr backup restore latest retention --cluster prod']
    expect(summary).toMatchObject({ ...WHOLE_JOURNAL, finished: { lines } })
  })
})

describe('the records and notes of a store', () => {
  const [CLICKS, VIEWS] = ['vT69n4obAaKg_yF_Po_GDw', 'nqUfFZj7uQMQ-kO54cuKow']

  it.each([
    ['store', () => listStoredRestoreRecords(openStore('left-retention'), NO_ABORT)],
    ['journals', async () => listLocalRestoreRecords(createFileRunStore(at('left-retention/state')), null)],
  ])('say by the %s which retention was left off, and which is still off', async (_, read) => {
    const records = await read()
    const mergeSettings = (all: typeof records) => Object.assign({}, ...all.map((each) => each.heldRetention?.settings))
    const clicks = { [CLICKS]: { 'retention.ms': '60000', 'retention.bytes': null } }
    const views = { [VIEWS]: { 'retention.ms': '120000', 'retention.bytes': null } }
    expect(mergeSettings(records)).toEqual({ ...clicks, ...views })
    expect(mergeSettings(omitReturnedRetention(records))).toEqual(views)
  })

  it.each([CLICKS, VIEWS])('show that the loaded topic %s has stood beside those of the backup', async (id) => {
    const notes = await readAllNotes(openStore('left-retention'), NO_ABORT)
    expect(
      hasWitness(notes, { clusterId: CLUSTER_ID, topics: [{ name: id === VIEWS ? 'views' : 'clicks', id }] }),
    ).toBe(true)
  })

  it('say that the operator has given up both topics of one name', async () => {
    const store = openStore('given-up')
    const lives = ['fvNmErhvTZHyxsWEq1rivw', 'LC0mtn453HOrV1uK_hyxCA'].map((id) => ({ name: 'orders', id }))
    expect(await readAllNotes(store, NO_ABORT)).toMatchObject([{ kind: 'given-up', topics: lives }])

    const search = { present: { clusterId: CLUSTER_ID, topics: [] }, since: 0, now: Date.parse('2027-01-09T19:00:00Z') }
    const deleted = await findDeletedTopics(store, search, NO_ABORT)
    expect(deleted.filter(({ isSettled }) => isSettled).map(({ name }) => name)).toEqual(['orders'])
  })
})

describe('the run that keeps volumes', () => {
  const openCommandLine = useCommandLine()
  const summary = listRunSummaries(createFileRunStore(at('keep-volumes/state')))[0]!

  it('names its volumes, and has only prepared a recovery', () => {
    const finished = { outcome: 'unverified', verdict: { cause: 'prepared' } }
    expect(summary).toMatchObject({ ...WHOLE_JOURNAL, finished })
    const claims = [{ volume: 'pv-1' }, { volume: 'pv-2' }]
    expect(getRunDeletion(summary.lines)).toMatchObject({ namespace: 'kafka', claims })
  })

  it('keeps them if it is resumed after its intent', async () => {
    const commandLine = openCommandLine()
    const policies = stageNamespaceDeletion(commandLine)
    const texts = readLines(at('keep-volumes/state/runs', summary.run, 'journal.ndjson'))
    const intent = summary.lines.findIndex(({ type }) => type === 'step.intent')
    const home = dirname(commandLine.store)
    installJournal(join(home, 'laptop/kdr'), summary.run, texts.slice(0, intent + 1))

    const flags = `--config ${join(home, 'kdr.yaml')} --allow change --confirm prod`
    const { code, text } = await commandLine.kdr(`runs resume ${summary.run} ${flags}`)

    expect([code, ...policies.values()], text).toEqual([20, 'Retain', 'Retain'])
    expect(text).toContain('2 volumes are kept')
  })
})

describe('the debts of a broker', () => {
  const ORDERS_1 = { topic: 'orders', partition: 1 }
  const SETTINGS = findBlockingRequest(DescribeConfigs, { type: 'topic', names: ['orders'], keys: null })!
  const END = { replica: -1, isolation: 0, timestamp: LATEST_TIMESTAMP, partitions: [ORDERS_1] }
  const FETCH = describeFetch([{ ...ORDERS_1, offset: 7n }])
  const HELD_BACK = expect.stringContaining('has not answered an earlier')

  const listDebts = (home: string) => openFolderLedger(join(home, 'kdr/owed-answers')).list()

  /** Sends a request with a copy of a state folder, a minute after the debt was made. Returns how that ended. */
  const sendWith = async (id: string, request: BlockingRequest, broker: BrokerMemory) => {
    const home = createTestFolder('owed')
    cpSync(at('debts', id), home, { recursive: true })
    vi.setSystemTime(listDebts(home)[0]!.sentAt + minutes(1))
    onTestFinished(() => void vi.useRealTimers())
    const command = openGatedCommand(home, broker)
    const result = await command.send(request, async () => 'sent').catch(errorMessage)
    await command.close()
    return result
  }

  it.each([
    ['zookeeper', SETTINGS, false],
    ['partition', findBlockingRequest(ListOffsets, END)!, false],
    ['disk', FETCH, true],
  ])('of the kind %s hold the request back until the broker has restarted', async (kind, request, isOperators) => {
    expect(listDebts(at('debts', kind))).toMatchObject([{ kind, isOperators, marks: { threads: 4 } }])
    expect(await sendWith(kind, request, DURING_OUTAGE)).toEqual(HELD_BACK)
    expect(await sendWith(kind, request, { ...DURING_OUTAGE, epoch: 7 })).toBe('sent')
  })

  it('end if a log grows that the stored layout has on the same disk, and only then', async () => {
    expect(await sendWith('disk', FETCH, { ...DURING_OUTAGE, ends: [11n, 20n, 30n] })).toEqual(HELD_BACK)
    expect(await sendWith('disk', FETCH, { ...DURING_OUTAGE, ends: [10n, 20n, 31n] })).toBe('sent')
  })

  it('hold nothing back once they have lapsed', async () => {
    expect(await sendWith('lapsed', FETCH, DURING_OUTAGE)).toBe('sent')
  })

  it('are read from the ConfigMap of the printed pods', async () => {
    const configMap = await serveConfigMap(JSON.parse(readFileSync(at('debts/config-map.json'), 'utf8')))
    const shared = parseDebts(Object.values(await exchangeStateEntries(configMap, {})))
    expect(shared).toMatchObject([{ kind: 'disk', subject: 'orders-1 7' }])
    expect(shared).toEqual(listDebts(at('debts/disk')))
  })
})
