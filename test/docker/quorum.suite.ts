// The quorum recovery in Docker, on one deployment: quorum lost, one node down, disks wiped.
// A ledger keeps writing while there is no controller, and no broker may be touched.
import { writeFile } from 'node:fs/promises'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest'
import type { DockerEngine } from '../../src/adapters/docker/engine.ts'
import { openZooKeeper } from '../../src/adapters/zookeeper/open-zookeeper.ts'
import { type DrillLedger, openLedger } from '../../src/drill/ledger.ts'
import { KAFKA_RELEASES } from '../../src/lab/versions.ts'
import { type NdjsonEvent, parseEvents, waitUntil } from '../real/harness.ts'
import { type DockerLabClients, openDockerLabClients, openTestEngine, snapshotProject, watchProjectEvents } from './harness.ts'
import type { SharedDockerLab } from './shared-lab.ts'

const listIntentKeys = (events: readonly NdjsonEvent[]) => events.filter(({ type }) => type === 'step.intent').map(({ key }) => String(key))
/** Joins the lines, so that a match does not depend on the wrapping width. */
const flattenOutput = ({ out, err }: { readonly out: string; readonly err: string }) => (out + err).replaceAll(/\s+/g, ' ')

/** `restores` adds the restore from a ZooKeeper copy, which takes five minutes here. */
export const describeDockerQuorum = (lab: SharedDockerLab, { restores }: { readonly restores: boolean }) =>
  describe(`the quorum in Docker on Kafka ${lab.kafka}`, () => {
    const { name, sandbox, kafka } = lab
    const cluster = ['--cluster', name]
    const grants = ['--non-interactive', '--allow', 'restart,change,stop', '--confirm', name]
    const zookeeper = KAFKA_RELEASES[kafka].mode === 'zookeeper'
    const role = zookeeper ? 'zookeeper' : 'controller'
    const getContainerName = (id: number) => `${name}-${role}-${id}`
    let engine: DockerEngine
    let clients: DockerLabClients
    let ledger: DrillLedger

    vi.setConfig({ testTimeout: 900_000 })

    beforeAll(async () => {
      await lab.up()
      engine = openTestEngine()
      clients = openDockerLabClients(sandbox, name)
      ledger = await openLedger(clients.ledgerPorts, [1, 2, 3], AbortSignal.timeout(60_000))
    })
    afterAll(async () => {
      await ledger?.stop()
      await clients?.close()
      engine?.close()
    })

    const injectFault = (fault: string) => sandbox.json(['lab', 'break', fault, '--name', name]) as Promise<{ readonly members: readonly string[] }>
    const diagnosis = () => sandbox.json(['diagnose', ...cluster])
    const recover = (...flags: readonly string[]) => sandbox.kdr(['recover', 'zookeeper', ...cluster, ...flags])
    const containers = async (what: string) =>
      Object.entries(await snapshotProject(engine, clients.project)).filter(([each]) => each.startsWith(`${name}-${what}`))
    const start = async (...ids: readonly number[]) => {
      for (const id of ids) await engine.docker.getContainer(getContainerName(id)).start()
    }

    const expectRecovery = async (): Promise<readonly NdjsonEvent[]> => {
      const [before, acknowledged] = [await containers('kafka'), ledger.acknowledged()]
      const result = await recover(...grants, '--output', 'ndjson')
      expect(result.code, result.out + result.err).toBe(0)
      const events = parseEvents(result)
      expect(events.at(-1)).toMatchObject({ type: 'run.finished', outcome: 'recovered', rpoRecords: 0 })
      expect(await containers('kafka')).toEqual(before)
      expect(ledger.acknowledged()).toBeGreaterThan(acknowledged)
      return events
    }

    it('lost: diagnosed, while producers go on writing to the leaders they have', async () => {
      expect(await injectFault(zookeeper ? 'stop-zookeeper' : 'stop-controllers')).toMatchObject({
        members: [getContainerName(1), getContainerName(2), getContainerName(3)],
      })
      const before = ledger.acknowledged()
      expect(await diagnosis()).toMatchObject({ verdict: 'zookeeper', next: expect.arrayContaining(['recover', 'zookeeper']) })
      await waitUntil('producers go on', async () => ledger.acknowledged() >= before + 50, 30_000)
    })

    it('lost: previewed to the last step without a trace on the engine, and refused without a grant', async () => {
      const before = await snapshotProject(engine, clients.project)
      const changes = await watchProjectEvents(engine, clients.project)
      const dry = await recover('--dry-run', '--output', 'ndjson')
      expect(dry.code, dry.out + dry.err).toBe(0)
      const started = parseEvents(dry).filter(({ type }) => type === 'step.started')
      expect(started.at(-1)).toMatchObject({ step: 'check-stability' })
      const refused = await recover('--non-interactive')
      expect(refused.code, refused.out + refused.err).toBe(4)
      expect(await snapshotProject(engine, clients.project)).toEqual(before)
      expect(await changes()).toEqual([])
    })

    if (zookeeper)
      it('lost: a server that answers imok without a leader changes nothing in the verdict', async () => {
        await start(1)
        const { Ports } = (await engine.docker.getContainer(getContainerName(1)).inspect()).NetworkSettings
        const port = Number(Object.values(Ports).flatMap((bound) => bound ?? [])[0]?.HostPort)
        const zk = openZooKeeper({ servers: [`127.0.0.1:${port}`], dial: (host, to) => clients.platform.dial(host, to), timeout: 3000 })
        await waitUntil('it says imok', async () => {
          const answer = (await zk.fourLetterWord('ruok', [`127.0.0.1:${port}`], AbortSignal.timeout(5000))).get(`127.0.0.1:${port}`)
          return answer?.known === true && answer.value.includes('imok')
        })
        await zk.close()
        expect(await diagnosis()).toMatchObject({ verdict: 'zookeeper' })
      })

    it('lost: recovered one member after the other, no broker touched, and records acknowledged meanwhile', async () => {
      const intentKeys = listIntentKeys(await expectRecovery())
      expect(intentKeys).toEqual([...(zookeeper ? [2, 3] : [1, 2, 3]).map((id) => `start-member[${getContainerName(id)}]`), 'canary'])
    })

    it('held, with one member down: that one alone is started', async () => {
      const { members: nodes } = await injectFault(zookeeper ? 'kill-zookeeper' : 'kill-controller')
      expect(await diagnosis()).toMatchObject({ verdict: 'at-risk' })
      expect(listIntentKeys(await expectRecovery())).toEqual([`start-member[${nodes[0]}]`, 'canary'])
    })

    if (zookeeper)
      it('a blank majority: the survivor is copied and started first, then one empty disk after the other', async () => {
        await injectFault('wipe-zookeeper-majority')
        const events = await expectRecovery()
        const order = events.flatMap(({ type, key, file }) => (type === 'step.intent' ? [String(key)] : type === 'evidence.kept' ? [String(file)] : []))
        const copy = order.findIndex((what) => what.endsWith('.tar.gz'))
        expect(copy).toBeGreaterThanOrEqual(0)
        expect(order.slice(copy).filter((what) => what.startsWith('start-member'))).toEqual([1, 2, 3].map((id) => `start-member[${getContainerName(id)}]`))
      })
    else
      it('one empty disk beside a majority with its log: formatted by its image, and in sync again', async () => {
        const { members: nodes } = await injectFault('wipe-controller')
        expect(listIntentKeys(await expectRecovery())).toEqual([`start-member[${nodes[0]}]`, 'canary'])
      })

    if (zookeeper && restores)
      it('every disk empty: restored from a copy of data and logs, brokers stopped and compared meanwhile', async () => {
        const copies = await clients.platform.archiveDataDirs(getContainerName(1), AbortSignal.timeout(60_000))
        const files = copies.map((_, at) => path.join(sandbox.home, `zookeeper-1-${at}.tar.gz`))
        for (const [at, { tar }] of copies.entries()) await writeFile(files[at] ?? '', tar)
        const from = ['--snapshot', files.join()]
        await injectFault('lose-zookeeper')
        const changes = await watchProjectEvents(engine, clients.project)
        const dry = await recover(...from, '--dry-run', '--output', 'ndjson')
        expect(dry.code, dry.out + dry.err).toBe(0)
        expect((await recover(...from, '--non-interactive')).code).toBe(4)
        expect(await changes()).toEqual([])
        const result = await recover(...from, ...grants, '--output', 'ndjson')
        expect(result.code, result.out + result.err).toBe(0)
        const events = parseEvents(result)
        expect(events.at(-1)).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
        expect(events.flatMap(({ type, file }) => (type === 'evidence.kept' ? [file] : []))).toContain('evidence/log-ends.tsv')
        const acknowledged = ledger.acknowledged()
        await waitUntil('producers go on', async () => ledger.acknowledged() >= acknowledged + 20, 60_000)
      })

    it('lost not one acknowledged record in all of this', async () => {
      await ledger.stop()
      const score = await ledger.score(AbortSignal.timeout(120_000))
      expect(score).toMatchObject({ lost: 0 })
      expect(score.acknowledged).toBeGreaterThan(300)
    })

    it('every disk, or a majority of the controllers, empty: handed over, and nothing is started: exit 5', async () => {
      await injectFault(zookeeper ? 'lose-zookeeper' : 'wipe-controller-majority')
      const before = await snapshotProject(engine, clients.project)
      const result = await recover(...grants)
      expect(result.code, result.out + result.err).toBe(5)
      expect(flattenOutput(result)).toContain(zookeeper ? 'complete loss' : 'kdr formats nothing')
      expect(await snapshotProject(engine, clients.project)).toEqual(before)
    })

    if (zookeeper)
      it('that became another cluster stops everything before anything is touched: exit 5', async () => {
        await start(1, 2, 3)
        await waitUntil('the empty ensemble is seen', async () => JSON.stringify(await diagnosis()).includes('no cluster.id'))
        const before = await snapshotProject(engine, clients.project)
        const result = await recover(...grants)
        expect(result.code, result.out + result.err).toBe(5)
        expect(flattenOutput(result)).toContain('no cluster.id')
        expect(await snapshotProject(engine, clients.project)).toEqual(before)
        expect(await diagnosis()).toMatchObject({ verdict: 'zookeeper', next: [] })
      })
  })
