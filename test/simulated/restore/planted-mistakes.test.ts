// Functions of the planner each get a mistake, for all their callers. The closing comparison must still notice it.
import { expect, it, vi } from 'vitest'
import { useCommandLine } from '../command-line.ts'
import { produce, stageCluster, TOPICS } from '../lost-data-setup.ts'

const planted = { mistake: '' }

vi.doMock('../../../src/backup/restore/select-topics.ts', async (load) => {
  const real = await load<typeof import('../../../src/backup/restore/select-topics.ts')>()
  const selectTopicsToRestore: typeof real.selectTopicsToRestore = (topics, options) =>
    real.selectTopicsToRestore(
      topics.filter(({ name }) => planted.mistake !== 'topic' || name !== 'people'),
      options,
    )
  return { ...real, selectTopicsToRestore }
})

vi.doMock('../../../src/backup/read/stored-partitions.ts', async (load) => {
  const real = await load<typeof import('../../../src/backup/read/stored-partitions.ts')>()
  const listStoredPartitions: typeof real.listStoredPartitions = (archives, topics) =>
    real.listStoredPartitions(planted.mistake === 'records' ? archives.slice(0, 1) : archives, topics)
  return { ...real, listStoredPartitions }
})

vi.doMock('../../../src/backup/restore/retained.ts', async (load) => {
  const real = await load<typeof import('../../../src/backup/restore/retained.ts')>()
  const applyLogStarts: typeof real.applyLogStarts = (archives, ...rest) =>
    real.applyLogStarts(planted.mistake === 'chain' ? archives.slice(1) : archives, ...rest)
  return { ...real, applyLogStarts }
})

vi.doMock('../../../src/backup/restore/topic-configs.ts', async (load) => {
  const real = await load<typeof import('../../../src/backup/restore/topic-configs.ts')>()
  const buildFinalTopicConfigs: typeof real.buildFinalTopicConfigs = (topic, overrides, ...rest) =>
    real.buildFinalTopicConfigs(topic, planted.mistake === 'setting' ? {} : overrides, ...rest)
  return { ...real, buildFinalTopicConfigs }
})

vi.doMock('../../../src/steps/restore/permissions.ts', async (load) => {
  const real = await load<typeof import('../../../src/steps/restore/permissions.ts')>()
  const selectAclsToRestore: typeof real.selectAclsToRestore = (...args) =>
    planted.mistake === 'acl' ? [] : real.selectAclsToRestore(...args)
  // The step calls the real function of its own file, which selects no ACL for data alone.
  const restoreAcls: typeof real.restoreAcls = (restore) =>
    real.restoreAcls(
      planted.mistake === 'acl' ? { ...restore, options: { ...restore.options, what: 'data' } } : restore,
    )
  return { ...real, selectAclsToRestore, restoreAcls }
})

// The imports above have already loaded the real modules.
vi.resetModules()

const open = useCommandLine()

it.each([
  ['none', 0, /RECOVERED and verified/],
  ['topic', 20, /the cluster lacks topic people/],
  ['records', 20, /the cluster lacks 6 records/],
  ['chain', 20, /the cluster lacks 9 records/],
  ['setting', 20, /the cluster lacks topic setting/],
  ['acl', 20, /the cluster lacks ACL/],
])('ends a restore with the mistake "%s" with exit code %i', async (mistake, exitCode, words) => {
  planted.mistake = ''
  const { cluster, kdr, backUp, deploy } = await stageCluster(open(), {
    mode: 'kraft',
    begins: Date.now() - 86_400_000,
  })
  await backUp()
  await produce(cluster, TOPICS, 'd', 'e')
  const name = await backUp(' --incremental')
  deploy({ seed: 2, mode: 'kraft' })

  planted.mistake = mistake
  const { code, text } = await kdr(`backup restore ${name} all --allow restart,change,stop --confirm prod`)
  expect(text).toMatch(words)
  expect(code).toBe(exitCode)
})
