// A client that writes to a topic which kdr has just created is named as such, and the advice keeps its records.
import { describe, expect, it } from 'vitest'
import type { RunDeps } from '../../../src/engine/interaction.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { topicScenario } from '../../../src/scenarios/topic/index.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { useCommandLine } from '../command-line.ts'
import { numbered, Shop } from '../data-recovery-setup.ts'
import { produce, readValues, stageCluster } from '../lost-data-setup.ts'
import { composeRestore } from '../restore-setup.ts'

const OLD = numbered('old', 30)

describe.each(['recover topic', 'backup restore'])('kdr %s', (command) => {
  const openDeleted = async () => {
    const shop = new Shop()
    await shop.send(OLD)
    const name = await shop.backUp()
    await shop.break('delete-topic')
    const written: string[] = []

    /** Runs the command. At each question, the client writes so many records if the topic exists. */
    const run = async (count: number, resume?: string) => {
      const { deps } =
        command === 'recover topic'
          ? await shop.compose(topicScenario)
          : composeRestore(shop.simulation, shop.store, { name, topics: ['orders'] })
      const ask = async () => {
        const keys = (await shop.countPartitions()) === 0 ? [] : numbered(`live${written.length}-`, count)
        await shop.send(keys)
        written.push(...keys)
        return { approved: true, by: 'drill', answer: 'y' } as const
      }
      return executeRun({ ...deps, approver: { ask } } as RunDeps<unknown>, resume)
    }
    return { shop, run, written }
  }

  it.each([1, 100])('names a client that writes %i records during the approval, also on a resume', async (count) => {
    const { shop, run, written } = await openDeleted()
    const named = {
      why: expect.stringMatching(
        command === 'recover topic' ? /another client writes to orders,/ : /another client writes to orders-\d/,
      ),
      hint: expect.stringMatching(/stop the clients.*kdr recover topic orders/),
    }
    const first = await run(count)
    expect(first).toMatchObject(named)
    expect(await run(count, first.run)).toMatchObject(named)
    expect((await shop.readKeys()).flat().sort(), 'kdr has loaded nothing').toEqual(written.toSorted())

    const { why } = await shop.recover(topicScenario)
    expect((await shop.readKeys()).flat().sort(), why).toEqual([...OLD, ...written].sort())
  })
})

const openCommandLine = useCommandLine()

it('repeats the choices of a recovery in the advice, which keeps the records of the client', async () => {
  const GRANTS = '--allow change,delete --confirm prod'
  const { run, cluster, backUp } = await stageCluster(openCommandLine())
  await backUp()
  const { restore } = cluster.write
  await restore.deleteRecords([{ topic: 'orders', partition: 0, before: 3n }], NO_ABORT)
  await produce(cluster, ['orders'], 'd')
  const { createTopics } = restore
  restore.createTopics = async (topics, ...rest) => {
    const refused = await createTopics(topics, ...rest)
    if (!topics.some(({ name }) => name === 'orders')) return refused
    restore.createTopics = createTopics
    await produce(cluster, ['orders'], 'e')
    return refused
  }

  expect((await run(6, `recover topic orders --restore-purged ${GRANTS}`)).text).toMatch(
    /another client writes to orders,.*Next: .*kdr recover topic orders --restore-purged --cluster prod/,
  )
  await run(0, `recover topic orders --restore-purged ${GRANTS}`)
  expect(readValues(cluster, 'orders')).toEqual([...'abcde'])
})
