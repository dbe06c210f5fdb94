// An unclean election cuts two logs after Java and librdkafka consumers have read their last records. The producers of
// the busy one write again before kdr's printed command sets the groups back, and those of the quiet one only
// after it.
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { prepareJava } from '../lab/secured-node.ts'
import { useLab } from '../lab/test-lab.ts'
import { createTestTopics, getSandboxLabs } from '../real/harness.ts'
import { expectExit, flattenOutput, grantRecovery, RESTORE_GRANTS } from '../real/kdr-run.ts'
import { createApplications, LIBRARIES } from '../real/live-clients/applications.ts'
import { keepOutput } from '../real/live-clients/losable-node.ts'
import { openProcessTestLab } from '../real/process-lab.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

const [BUSY, QUIET] = ['__kdr_busy', '__kdr_quiet']
const TOPICS = [BUSY, QUIET]
const READERS = TOPICS.flatMap((topic) =>
  LIBRARIES.map((library) => ({ topic, library, group: `${topic}-${library}` })),
)
const GROUPS = READERS.map(({ group }) => group)
const WAIT_MS = 300_000

const countFrom = (first: number, count: number) => Array.from({ length: count }, (_, at) => first + at)
const [KEPT, LOST, FRESH] = [countFrom(0, 10), countFrom(100, 5), countFrom(200, 8)]

// With combined nodes the quorum would fail too, and kdr would copy the remaining logs instead of electing a leader.
const getLab = useLab(() => openProcessTestLab('group-repairs', '4'))

const write = (topic: string, numbers: readonly number[]) => {
  const records = numbers.map((number) => ({ key: null, value: Buffer.from(`${number}`) }))
  const append = () => getLab().clients.kafka.append({ topic, partition: 0 }, records, newDeadline())
  return waitUntil('the records are acknowledged', () => append().then(() => true), WAIT_MS)
}

it('after the command that kdr prints, Java and librdkafka consumers get every record that was written since an unclean election', async () => {
  const lab = getLab()
  const { clients, sandbox } = lab
  await lab.ledger.stop()
  const kdr = async (words: readonly string[], env = {}) => {
    const result = await sandbox.kdr(words, { env })
    keepOutput(`$ kdr ${words.join(' ')}\n${result.err}${result.out}`)
    return result
  }
  const selection = [...lab.flags, '--store', join(sandbox.home, 'store')]
  const { java, options: jvmOptions } = await prepareJava()
  const applications = createApplications({ java, jvmOptions, appAddress: clients.endpoints.join(), isPlaintext: true })
  /** Starts the consumers, and stops them once each has read `last`. They commit their offsets when they stop. */
  const consumeUntil = async (last: number | undefined) => {
    for (const { library, topic, group } of READERS) applications.consume(library, topic, group)
    await applications.waitFor(
      `record ${last} is read`,
      GROUPS,
      (group) => applications.listRead(group).at(-1) === last,
    )
    await applications.stop()
  }

  await createTestTopics(
    clients,
    Object.fromEntries(TOPICS.map((topic) => [topic, { assignments: [[1, 2]], minIsr: 1 }])),
  )
  for (const topic of TOPICS) await write(topic, KEPT)
  for (const { topic, group } of READERS) {
    const start = [{ topic, partition: 0, offset: 0n, leaderEpoch: -1, metadata: '' }]
    await waitUntil('the group exists', () =>
      clients.write.restore.commitOffsets(group, start, newDeadline()).then(() => true),
    )
  }
  await lab.injectFault('kill-broker', 2)
  await waitUntil('broker 2 is out of sync', async () => (await clients.rows()).every(({ isr }) => !isr.includes(2)))
  for (const topic of TOPICS) await write(topic, LOST)
  await consumeUntil(LOST.at(-1))
  expectExit(await kdr(['assess', '--save', ...selection]), 0)
  await lab.injectFault('wipe-broker', 1)
  await waitUntil('broker 1 has left', async () => (await clients.rows()).every(({ leader }) => leader !== 1))
  await lab.startNode('broker', 2)

  const grants = [
    ...grantRecovery(lab.name, 'lose-data'),
    ...TOPICS.flatMap((topic) => ['--accept-loss', `${topic}:0`]),
  ]
  const recovery = expectExit(await kdr(['recover', 'multi-broker', ...selection, ...grants]), 9)
  expect(flattenOutput(recovery)).toMatch(/unclean/i)
  const findCommand = ({ out, err }: typeof recovery) =>
    /^ +kdr (recover offsets --after-loss.*)$/m.exec(`${out}\n${err}`)?.[1]?.split(' ') ?? expect.fail(out + err)
  await write(BUSY, FRESH)

  const assessed = findCommand(expectExit(await kdr(['assess', ...selection]), 24))
  const preview = flattenOutput(expectExit(await kdr([...assessed, '--dry-run']), 0))
  expect(preview).toContain('busy-java reads 5 records again')
  expect(preview).toContain('quiet-rdkafka reads 0 records again')

  // A colleague runs the command, and gets the journal of the recovery from the store.
  const colleague = { XDG_STATE_HOME: join(sandbox.home, 'colleague'), KDR_LABS: getSandboxLabs(sandbox) }
  const printed = [...findCommand(recovery), ...RESTORE_GRANTS]
  expectExit(await kdr(printed, colleague), 0)
  await write(QUIET, FRESH)
  await consumeUntil(FRESH.at(-1))
  for (const group of GROUPS) expect(applications.listRead(group), group).toEqual([...KEPT, ...LOST, ...FRESH])

  const again = await kdr([...printed, '--group', `${BUSY}-java`])
  expect(flattenOutput(expectExit(again, 5))).toContain(`has already set back group ${BUSY}-java`)
})
