// Tests of the samples that several releases have: a store of kdr protect, and the journal of every runbook.
import { mkdtempSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'
import { createFileRunStore, installJournal } from '../../src/adapters/system/run-store.ts'
import { createArchiveKeyring } from '../../src/backup/format/encryption.ts'
import { isPlainObject } from '../../src/collections.ts'
import type { RunDeps } from '../../src/engine/interaction.ts'
import type { JournalLine } from '../../src/engine/journal.ts'
import { executeRun } from '../../src/engine/runner.ts'
import { isHarmlessEffect } from '../../src/engine/task.ts'
import { resolveBackupName } from '../../src/operations/backup-names.ts'
import type { KafkaRestoreWriter } from '../../src/ports/kafka-backup.ts'
import { createMemoryStore, type MemoryStore } from '../helpers/memory-store.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { openSimulation } from '../simulated/harness.ts'
import { composeRestore, dumpPartition } from '../simulated/restore-setup.ts'
import { RUNBOOK_CASES } from '../simulated/runbook-cases.ts'

type SamplePath = (...path: readonly string[]) => string

export const readLines = (file: string) => readFileSync(file, 'utf8').split('\n').slice(0, -1)

interface RecordedWrite {
  /** How many lines the journal had. */
  readonly lines: number
  readonly call: keyof KafkaRestoreWriter
  readonly args: readonly unknown[]
  /** The ids of the topics that the call created. */
  readonly ids?: Readonly<Record<string, string>>
}

const reviveArgument = (_: string, value: unknown): unknown => {
  if (!isPlainObject(value)) return value
  if ('$bytes' in value) return Buffer.from(String(value['$bytes']), 'base64')
  if ('$bigint' in value) return BigInt(String(value['$bigint']))
  if ('$map' in value) return new Map(value['$map'] as [])
  if ('$function' in value) return () => {}
  return '$signal' in value ? NO_ABORT : value
}

export const readRecordedWrites = <Write = RecordedWrite>(file: string): readonly Write[] =>
  readLines(file).map((text) => JSON.parse(text, reviveArgument))

export const fillStore = (store: MemoryStore, folder: string): MemoryStore => {
  store.objects.clear()
  for (const entry of readdirSync(folder, { withFileTypes: true }))
    if (entry.isFile()) store.objects.set(entry.name, readFileSync(join(folder, entry.name)))
  return store
}

export const readSampleJournal = (at: SamplePath, folder: string) => {
  const texts = readLines(at(folder, 'journal.ndjson'))
  const { run } = JSON.parse(texts[0]!)
  const install = (count: number) => {
    const home = mkdtempSync(at('home-'))
    installJournal(home, run, texts.slice(0, count))
    return createFileRunStore(home)
  }
  return { run: run as string, install, lines: texts.map((text) => JSON.parse(text) as JournalLine) }
}

export const testProtectedStore = (
  at: SamplePath,
  now: string,
  offsets: readonly bigint[],
  given?: { readonly passphrase: string; readonly excluded?: string },
) =>
  it('restores exactly the records and offsets that kdr protect has saved', async () => {
    const store = fillStore(createMemoryStore(), at('store'))
    const target = openSimulation({ mode: 'kraft', topics: [], begins: Date.parse(now) })
    const name = await resolveBackupName(store, 'latest', NO_ABORT)
    const keyring = given && (await createArchiveKeyring({ identities: [], passphrases: [given.passphrase] }))
    const result = await executeRun(composeRestore(target, store, { name }, keyring).deps)
    expect(result.exit, result.why).toBe('ok')
    const records: string[] = []
    for (const { topic, index } of target.world.partitions().filter((each) => !each.topic.name.startsWith('__')))
      for (const line of (await dumpPartition(target, topic.name, index)).slice(1))
        records.push([topic.name, index, ...line.split(' ').slice(1, -1)].join(' '))
    expect(records.sort()).toEqual(readLines(at('records.txt')).sort())
    if (given?.excluded !== undefined) expect(target.state.topics.has(given.excluded)).toBe(true)
    const [billing] = await target.ports.backup.groupOffsets(['billing'], NO_ABORT)
    expect(billing?.offsets.map(({ offset }) => offset)).toEqual(offsets)
  })

/** The `uncompared` runs have moved the clients without comparing the unread records, so their loss is unknown. */
export const testOpenRuns = (at: SamplePath, uncompared: readonly string[] = []) =>
  describe.each(readdirSync(at('open')))('an unfinished %s run of an earlier release', (id) => {
    const texts = readLines(at('open', id, 'journal.ndjson'))
    const changes = texts
      .map((text) => JSON.parse(text) as JournalLine)
      .filter((line) => line.type === 'step.intent' || line.type === 'step.settled')
      .filter(({ effect }) => !isHarmlessEffect(effect))

    it.each([
      ['before its first', changes[0]!],
      ['after its last', changes.at(-1)!],
    ])('resumes if it was killed %s change', async (_, { type, key, seq }) => {
      const incident = await RUNBOOK_CASES.find((each) => each.id === id)!.open()
      if (incident.backups !== null) fillStore(incident.backups, at('open', id, 'store'))
      // This kdr brings the cluster to the same point. Its journal is then put aside for the old one.
      let takeOver: string | null = null
      const killed = await incident.boot((event) => {
        if (event.type === 'run.started') takeOver = event.run
        return event.type === type && event.key === key
      })
      await expect(executeRun(killed)).rejects.toThrow('killed')
      if (type === 'step.settled') await incident.runClients()
      const [home, { run }] = [mkdtempSync(at('home-')), JSON.parse(texts[0]!)]
      installJournal(home, run, texts.slice(0, seq + 1))
      const result = await executeRun({ ...(await incident.boot()), store: createFileRunStore(home), takeOver }, run)
      if (type === 'step.settled' && uncompared.includes(id))
        expect(result).toMatchObject({ exit: 'breached', why: expect.stringContaining('earlier run has made the cut') })
      else expect(result.exit, result.why).toBe('ok')
      if (type === 'step.settled') expect(result.gates).toEqual([])
    })
  })

export const testInterruptedLoads = (at: SamplePath, after: 'each kind of write' | 'half of the writes') =>
  describe.each(['complete-loss', 'restore-backup', 'topic'])('an unfinished %s run of an earlier release', (id) => {
    const readWrites = () => readRecordedWrites(at('open', id, 'writes.ndjson'))
    const writes = readWrites()

    /** The cluster after the first writes of the old kdr. This kdr only builds the brokers. */
    const replayWrites = async (count: number): Promise<RunDeps<unknown>> => {
      const incident = await RUNBOOK_CASES.find((each) => each.id === id)!.open()
      fillStore(incident.backups!, at('open', id, 'store'))
      if (id === 'complete-loss') {
        const killed = await incident.boot(
          (event) => event.type === 'step.settled' && event.key === 'canary-when-built',
        )
        await expect(executeRun(killed)).rejects.toThrow('killed')
      }
      const deps = await incident.boot()
      for (const { call, args } of readWrites().slice(0, count))
        await Reflect.apply(deps.write.restore[call], null, args)
      return { ...deps, takeOver: deps.store.list()[0] ?? null }
    }

    const dumpCluster = async ({ ports }: RunDeps<unknown>) => {
      const { topics } = await ports.backup.topics(['empty', 'orders', 'people'], NO_ABORT)
      const dump: unknown[] = [(await ports.backup.groupOffsets(['billing'], NO_ABORT))[0]?.offsets]
      for (const { name, partitions } of topics.toSorted((a, b) => a.name.localeCompare(b.name))) {
        dump.push(await ports.backup.topicOverrides([name], NO_ABORT))
        for (const { partition } of partitions) {
          const [, ...records] = await dumpPartition({ ports }, name, partition)
          // The application writes this one when the recovery starts it.
          dump.push(records.filter((record) => !record.includes('first of shop')))
        }
      }
      return dump
    }

    const expectFinished = async (deps: RunDeps<unknown>, run?: string) => {
      const result = await executeRun(deps, run)
      expect(result.exit, result.why).toBe('ok')
      expect(await dumpCluster(deps)).toEqual(await dumpCluster(await replayWrites(writes.length)))
    }

    const middle = Math.ceil(writes.length / 2)
    const cuts = writes
      .map(({ call, lines }, index) => ({ call, lines, count: index + 1 }))
      .filter(({ call, count }) => count === middle || (after === 'each kind of write' && call !== writes[count]?.call))

    it.each(cuts)(
      'restores the same topics when it is resumed after write number $count to the cluster ($call)',
      async ({ count, lines }) => {
        const { run, install } = readSampleJournal(at, `open/${id}`)
        await expectFinished({ ...(await replayWrites(count)), store: install(lines) }, run)
      },
    )

    it('is completed by a new run after it stopped in the middle of loading records', async () =>
      expectFinished(await replayWrites(middle)))
  })
