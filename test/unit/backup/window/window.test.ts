// A window of time has, once, every stored record whose timestamp lies in it.
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { withSources } from '../../../../src/backup/choose/sources.ts'
import { openArchiveSource } from '../../../../src/backup/open/archive-source.ts'
import { openRestoreChain } from '../../../../src/backup/open/restore-chain.ts'
import { findMetadataProblems } from '../../../../src/backup/read/check-manifest.ts'
import { openArchive } from '../../../../src/backup/read/read-archive.ts'
import { withBorrowedBuffer } from '../../../../src/backup/read/read-entries.ts'
import { listStoredPartitions, readStoredSegment } from '../../../../src/backup/read/stored-partitions.ts'
import {
  DEFAULT_RESTORE_OPTIONS,
  type RestoreArchive,
  type RestoreOptions,
} from '../../../../src/backup/restore/options.ts'
import { spellCommands } from '../../../../src/model/advice.ts'
import { walkBatches } from '../../../../src/model/batches/batch.ts'
import { decodeRecords } from '../../../../src/model/batches/records.ts'
import { ChangingTopic } from '../../../helpers/changing-topic.ts'
import { createMemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

const listRecords = async (archives: readonly RestoreArchive[]) => {
  const found = []
  for (const stored of listStoredPartitions(archives, ['events']).flatMap(({ segments }) => [...segments]))
    found.push(
      ...(await withBorrowedBuffer(readStoredSegment(stored, NO_ABORT), (bytes) =>
        [...walkBatches(bytes)]
          .flatMap(decodeRecords)
          .map(({ offset, timestamp, value }) => ({ offset, timestamp, value: String(value) })),
      )),
    )
  return found
}

const openCopy = async (
  { store, clock }: ChangingTopic,
  given: Partial<RestoreOptions> & { name: string },
  isReleased = false,
) => {
  const plain = {
    ...DEFAULT_RESTORE_OPTIONS,
    retainedOnly: false,
    store: '',
    topics: ['events'],
    topicPrefix: 'copy.',
    ...given,
  }
  const options = isReleased
    ? { ...plain, sources: { lenders: [], chosenAt: 0 } }
    : await withSources({ store, keyring: null }, plain, clock.now(), NO_ABORT)
  const source = openArchiveSource(store, null, clock, { dryRun: true })
  const chain = await openRestoreChain(
    (one, ...route) => source.open(one, () => {}, NO_ABORT, ...route),
    options,
    [],
    NO_ABORT,
  )
  const last = chain.archives.at(-1) as RestoreArchive
  const metadata = await last.metadata(NO_ABORT)
  expect(findMetadataProblems(last.manifest, metadata)).toEqual([])
  const records = await listRecords(chain.archives)
  return {
    records,
    values: records.map(({ value }) => value),
    offset: metadata.groups[0]?.offsets[0]?.offset,
    gaps: chain.gaps ?? [],
    missing: chain.moment?.missing.map(({ what, why }) => `${what}: ${spellCommands(why)}`) ?? [],
    notes: chain.moment?.differences ?? [],
  }
}

const openTopic = () => {
  const store = createMemoryStore()
  const topic = new ChangingTopic(store)
  const start = topic.clock.now()
  return { store, topic, start, window: { fromTime: start, toTime: start + 10 } }
}

describe('the records of a window', () => {
  it('has late records, also behind a younger one in their batch, and none from outside', async () => {
    const { topic, start, window } = openTopic()
    const [first, , last] = topic.write([start, start - 1, start + 10, start + 11])
    await topic.backUp()
    await topic.backUp()
    const [, late] = topic.write([topic.clock.now(), start + 5])
    const name = await topic.backUp()
    expect(await openCopy(topic, { name, ...window })).toMatchObject({ values: [first, last, late], missing: [] })
  })

  it('has the transactions between two backups', async () => {
    const { topic } = openTopic()
    await topic.backUp()
    const at = topic.clock.now()
    const values = topic.write([at, at + 1], true)
    topic.write([at + 20], true)
    const name = await topic.backUp()
    expect(await openCopy(topic, { name, fromTime: at, toTime: at + 10 })).toMatchObject({ values, missing: [] })
  })

  it.each(['purge', 'compact', 'truncate', 'recreate', 'restore', 'delete'] as const)(
    'has each record once after a %s and a new chain',
    async (change) => {
      const { topic, start, window } = openTopic()
      const values = [1, 2, 3, 4].flatMap((at) => topic.write([start + at]))
      await topic.backUp()
      topic[change]()
      if (change !== 'delete') values.push(...topic.write([start + 5, start + 6]))
      const name = await topic.backUp('full')
      expect(await openCopy(topic, { name, ...window })).toMatchObject({ values, missing: [] })
    },
  )

  it('has every stored record once after any history', async () => {
    const write = fc.record({
      delays: fc.array(fc.nat(200_000), { minLength: 1, maxLength: 4 }),
      isTransaction: fc.boolean(),
    })
    const change = fc.constantFrom('purge', 'compact', 'truncate', 'recreate', 'restore', 'delete' as const)
    const backup = fc.constantFrom('auto', 'auto', 'full' as const)
    const steps = fc.array(fc.oneof(write, write, change, backup, backup), { maxLength: 30, size: 'max' })
    await fc.assert(
      fc.asyncProperty(steps, fc.nat(400_000), fc.nat(400_000), async (history, since, length) => {
        const { store, topic, start } = openTopic()
        const names: string[] = []
        for (const step of [...history, 'auto' as const])
          if (step === 'auto' || step === 'full') names.push(await topic.backUp(step))
          else if (typeof step === 'string') topic[step]()
          else
            topic.write(
              step.delays.map((delay) => topic.clock.now() - delay),
              step.isTransaction,
            )

        const window = { fromTime: start - 200_000 + since, toTime: start - 200_000 + since + length }
        const stored = new Set<string>()
        for (const name of names)
          for (const { timestamp, value } of await listRecords([await openArchive(store, name, null, NO_ABORT)]))
            if (timestamp >= window.fromTime && timestamp <= window.toTime) stored.add(value)
        const { values, records } = await openCopy(topic, { name: names.at(-1) as string, ...window })
        expect(values.toSorted()).toEqual([...stored].sort())
        expect(records.every(({ offset }, at) => offset > (records[at - 1]?.offset ?? -1n))).toBe(true)
      }),
      { numRuns: 20 },
    )
  })

  it('keeps equal records of one topic', async () => {
    const { topic, start, window } = openTopic()
    const record = { timestamp: start, key: null, value: Buffer.from('same'), headers: [] }
    topic.append([record, record])
    await topic.backUp()
    topic.restore()
    const name = await topic.backUp('full')
    expect((await openCopy(topic, { name, ...window })).values).toEqual(['same', 'same'])
  })

  it('leaves out purged records only with --retained-only', async () => {
    const { topic, start, window } = openTopic()
    topic.write([start])
    await topic.backUp()
    topic.purge()
    const values = topic.write([start + 1])
    const name = await topic.backUp()
    expect((await openCopy(topic, { name, ...window, retainedOnly: true })).values).toEqual(values)
  })

  it('keeps the records that an open run of 0.11.0 has chosen', async () => {
    const { topic, start } = openTopic()
    topic.write([start])
    await topic.backUp()
    topic.purge()
    const values = topic.write([start + 1, start - 1])
    const name = await topic.backUp('full')
    const copy = await openCopy(topic, { name, fromTime: start }, true)
    expect(copy.values).toEqual(values)
    expect(copy.missing).toEqual([expect.stringMatching(/^possible late records/)])
  })

  it.each([
    ['purge', '3'],
    ['recreate', '0'],
  ] as const)('lets no group skip a record after a %s', async (change, offset) => {
    const { topic, start, window } = openTopic()
    topic.write([start, start])
    await topic.backUp()
    topic[change]()
    topic.write([start, start, start])
    const offsets = [{ topic: 'events', partition: 0, offset: 3n, leaderEpoch: -1, metadata: null }]
    topic.cluster.groups = [{ group: 'app', state: 'Empty', protocolType: 'consumer', offsets }]
    expect(await openCopy(topic, { name: await topic.backUp('full'), ...window })).toMatchObject({ offset })
  })
})

describe('what a window lacks', () => {
  it('names the offsets that Kafka deleted between two backups, unless they are of another time', async () => {
    const { topic, start, window } = openTopic()
    topic.write([start])
    await topic.backUp()
    const at = topic.clock.now()
    topic.write([at])
    topic.purge()
    const name = await topic.backUp()
    expect((await openCopy(topic, { name, ...window })).missing).toEqual([])
    expect((await openCopy(topic, { name, fromTime: at, toTime: at })).missing).toEqual([
      'possible records of events-0: Kafka deleted offsets before a backup in the store read them',
    ])
  })

  it.each(['delete', 'purge'] as const)('names the time after the last backup of the topic (%s)', async (change) => {
    const { topic, start } = openTopic()
    topic.write([start])
    await topic.backUp()
    topic[change]()
    const name = await topic.backUp()
    const { missing } = await openCopy(topic, { name, fromTime: start, toTime: topic.clock.now() })
    expect(missing).toEqual([expect.stringContaining('has nothing that was written after')])
    expect(await openCopy(topic, { name, fromTime: start })).toMatchObject({
      missing: [],
      notes: { length: change === 'delete' ? 1 : 0 },
    })
  })

  it('names a partition that the last backup could not read', async () => {
    const { topic, start, window } = openTopic()
    topic.write([start])
    await topic.backUp()
    topic.write([start])
    Object.assign(topic.cluster.getPartition({ topic: 'events', partition: 0 }) ?? {}, {
      error: 'TOPIC_AUTHORIZATION_FAILED',
    })
    const { missing } = await openCopy(topic, { name: await topic.backUp(), ...window })
    expect(missing).toEqual([expect.stringContaining('possible records of events-0')])
  })

  it.each([0, 1, 2])('names the lost archive %i of an older chain, and has the rest', async (lost) => {
    const { store, topic, start, window } = openTopic()
    const [names, values]: [string[], string[]] = [[], []]
    for (const at of [0, 1, 2]) {
      values.push(...topic.write([start + at]))
      names.push(await topic.backUp())
    }
    topic.purge()
    const name = await topic.backUp('full')
    store.objects.delete(`${names[lost]}.tar.gz`)
    const copy = await openCopy(topic, { name, ...window })
    expect(copy.values).toEqual(values.toSpliced(lost, 1))
    expect([...copy.missing, ...copy.gaps.map(({ missing }) => missing)].join()).toContain(names[lost])
  })
})
