// Follows every way out that the diagnosis prints, for every kind of reset, and checks what the cluster has afterwards.

import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'
import { readAllNotes, writeResetNote } from '../../../src/backup/store/reset-notes.ts'
import { hours } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { useCommandLine } from '../command-line.ts'
import {
  type Cluster,
  createTopics,
  produce,
  readValues,
  stageCluster,
  TOPIC_CONFIGS,
  TOPICS,
  truncate,
} from '../lost-data-setup.ts'

const openCommandLine = useCommandLine()
type Staged = Awaited<ReturnType<typeof stageCluster>>
type Disaster = (staged: Staged) => Promise<{ readonly cluster: Cluster; attach(): void }>

/** By default, the test follows one way for each reset. */
const IS_EXHAUSTIVE = process.env['KDR_DISASTERS'] === 'all'
const GRANTS = '--allow restart,change,stop,delete,lose-data --confirm prod --accept-loss all'

/** After `redeploy`, the backup is an hour older than the loss, which misses the RPO of a topic. */
const getExitCode = (line: string): number => (line.startsWith('recover topic') ? 9 : 0)

/** The commands of each way, as the diagnosis prints them. */
const WAYS = {
  'attach the old disks': [],
  rebuild: ['recover complete-loss --backup BACKUP'],
  'replace the topics': ['backup restore BACKUP all --existing recreate'],
  'restore the ACLs and each topic': [
    "backup restore BACKUP metadata --exclude-topic '*'",
    'recover topic TOPIC --backup BACKUP',
  ],
  'recover each topic': ['recover topic TOPIC --backup BACKUP'],
  'restore into new topics': [
    'backup restore BACKUP all --no-groups --topic-prefix restored.',
    'assess --accept-reset',
  ],
  accept: ['assess --accept-reset'],
} as const
type Way = keyof typeof WAYS

const redeploy =
  (hasNewId: boolean, hasClients: boolean): Disaster =>
  async ({ deploy, cluster: old, select }) => {
    // The nodes of a new simulation have been running for an hour.
    await old.ports.clock.sleep(hours(1))
    const cluster = deploy({ seed: 2 })
    if (!hasNewId) cluster.state.clusterId = old.state.clusterId
    if (hasClients) await createTopics(cluster, TOPICS).then(() => produce(cluster, TOPICS, 'new'))
    return { cluster, attach: () => select(old) }
  }

const cutLogs =
  (end: number, ...written: readonly string[]): Disaster =>
  async ({ cluster }) => {
    const attach = truncate(cluster, TOPICS, end)
    await produce(cluster, TOPICS, ...written)
    return { cluster, attach }
  }

const RESETS: readonly (readonly [string, Disaster, ...Way[]])[] = [
  ['a new cluster without topics', redeploy(true, false), 'rebuild'],
  ['a new cluster with clients', redeploy(true, true), 'replace the topics', 'restore the ACLs and each topic'],
  ['new topic ids', redeploy(false, true), 'replace the topics', 'restore the ACLs and each topic'],
  ['emptied brokers', cutLogs(0), 'replace the topics', 'recover each topic'],
  ['emptied brokers that clients have filled', cutLogs(0, ...'wxyz'), 'replace the topics', 'recover each topic'],
  ['an old snapshot', cutLogs(1, 'new'), 'replace the topics', 'restore into new topics'],
]

/** The modules must be those that the command line has loaded. */
const startProtectOn = async ({ ports }: Cluster, path: string) => {
  const { startProtect } = await import('../protect-setup.ts')
  const { openDirectoryStore } = await import('../../../src/adapters/directory/open-directory.ts')
  return startProtect({ ports, clock: ports.clock }, await openDirectoryStore({ path, create: false }))
}

describe.for(RESETS)('after a reset with %s', ([, strike, ...restores]) => {
  const ways: readonly Way[] = ['attach the old disks', ...restores, 'accept']
  const cases = ways
    .flatMap((way) => [[way, 'at once'] as const, [way, 'after a scheduled backup'] as const])
    .filter(([way, when]) => IS_EXHAUSTIVE || (way === restores.at(-1) && when !== 'at once'))

  it.each(cases)('the way "%s" does the whole job %s', async (way, when) => {
    const staged = await stageCluster(openCommandLine())
    const { run, backUp, prune, isStored, store } = staged
    const backup = await backUp()
    const struck = await strike(staged)
    let { cluster } = struck
    const written = readValues(cluster, 'orders')
    if (when !== 'at once') {
      await backUp()
      await prune(' --forget-topic *')
      expect(isStored(backup)).toBe(true)
    }

    // The screen has room for every command, and has none that this test does not follow.
    const advice = (await run(7, 'diagnose')).text.replaceAll(backup, 'BACKUP')
    const commands = new Set(ways.flatMap((each) => WAYS[each]))
    for (const command of commands) expect(advice).toContain(`kdr ${command}`)
    expect(advice.match(/kdr (?:backup|recover|assess) /g), advice).toHaveLength(commands.size)

    if (way === 'attach the old disks') {
      await staged.cluster.ports.clock.sleep(600_000)
      struck.attach()
      cluster = staged.cluster
      await backUp()
    }
    for (const command of WAYS[way])
      for (const topic of command.includes('TOPIC') ? TOPICS : ['']) {
        const line = command.replace('BACKUP', backup).replace('TOPIC', topic).replaceAll("'", '')
        const { text } = await run(
          way === 'recover each topic' ? 0 : getExitCode(line),
          line.startsWith('assess') ? line : `${line} ${GRANTS}`,
        )
        if (line.startsWith('assess')) expect(text).toContain(`stay missing: kdr assess --against ${backup}`)
      }

    if (way !== 'accept') {
      for (const topic of TOPICS.map((name) => (way === 'restore into new topics' ? `restored.${name}` : name))) {
        expect(readValues(cluster, topic)).toEqual(['a', 'b', 'c', ...(way.endsWith('each topic') ? written : [])])
        expect(Object.fromEntries(cluster.state.topics.get(topic)?.configs ?? [])).toMatchObject(TOPIC_CONFIGS)
      }
      expect([cluster.state.security.acls?.size, cluster.state.security.quotas.size]).toEqual([1, 1])
    }
    expect((await run(0, 'diagnose', 'other')).text).not.toContain('Lost:')

    await createTopics(cluster, ['later'])
    expect(await (await startProtectOn(cluster, store)).round()).toBeNull()
    expect((await run(0, 'backup create')).text).not.toContain('warning')
    // The old disks lack what clients have written meanwhile, so a backup of that time may have to stay.
    const { keep } = JSON.parse((await prune(' -o json')).out) as { keep: { name: string; why: string }[] }
    const held = keep.filter(({ name, why }) => /reset|lost/.test(why) && (name === backup || WAYS[way].length > 0))
    expect(held).toEqual([])
  })
})

it('keeps a reset open until its ACLs and users are back too, or given up', async () => {
  const staged = await stageCluster(openCommandLine())
  const { run, kdr, backUp, cluster } = staged
  const login = { user: 'alice', mechanism: 'SCRAM-SHA-256', iterations: 4096, password: 'secret' } as const
  await cluster.write.restore.setScramUser(login, NO_ABORT)
  const backup = await backUp()
  await redeploy(false, true)(staged)
  let ending = ''
  for (const topic of TOPICS)
    ending = (await run(topic === TOPICS.at(-1) ? 20 : 9, `recover topic ${topic} --backup ${backup} ${GRANTS}`)).text
  for (const text of [ending.slice(ending.indexOf('To do')), (await run(7, 'diagnose')).text])
    expect(text).toMatch(/lacks ACL .*alice.*metadata/)

  expect((await kdr(`backup restore ${backup} metadata --exclude-topic * ${GRANTS}`)).text).toMatch(
    /To do.*create SCRAM user alice.*the reset stays open/,
  )
  expect((await run(7, 'diagnose')).text).toContain('lacks SCRAM user alice')
  await run(0, 'assess --accept-reset')
  await run(0, 'diagnose')
})

it.each(['data', 'all --topic *'])('names the metadata that is missing after a restore of %s', async (part) => {
  const staged = await stageCluster(openCommandLine())
  const backup = await staged.backUp()
  await redeploy(false, true)(staged)
  const { text } = await staged.run(0, `backup restore ${backup} ${part} --existing recreate ${GRANTS}`)
  expect(text).toMatch(/To do.*quota consumer_byte_rate.*metadata --exclude-topic/)
})

it.each(['recover topic people --backup BACKUP', 'backup restore BACKUP all --existing recreate'])(
  'keeps the chain of a rebuild that lacks records from a standing --forget-topic, until kdr %s',
  async (mend) => {
    const staged = await stageCluster(openCommandLine())
    const { run, backUp, prune, isStored, store } = staged
    const backup = await backUp()
    const { cluster } = await redeploy(false, false)(staged)
    await run(0, `recover complete-loss --backup ${backup} ${GRANTS}`)

    // restore-sabotage.test.ts shows that a rebuild which has forgotten these records writes this note.
    truncate(cluster, ['people'], 0)
    const { openDirectoryStore } = await import('../../../src/adapters/directory/open-directory.ts')
    const opened = await openDirectoryStore({ path: store, create: false })
    const notes = await readAllNotes(opened, NO_ABORT)
    rmSync(join(store, 'resets'), { recursive: true })
    for (const note of notes) {
      const topics = note.topics.map((topic) => (topic.name === 'people' ? { ...topic, end: 0 } : topic))
      await writeResetNote(opened, { ...note, topics, lacking: ['people'] }, NO_ABORT)
    }

    await backUp()
    await run(0, `backup restore ${backup} metadata ${GRANTS}`)
    expect((await prune(' --forget-topic *')).text).toContain('records of people that a restore has not brought back')
    await run(getExitCode(mend), `${mend.replace('BACKUP', backup)} ${GRANTS}`)
    expect(readValues(cluster, 'people')).toEqual(['a', 'b', 'c'])
    await backUp()
    await prune(' --forget-topic *')
    expect(isStored(backup)).toBe(false)
  },
)
