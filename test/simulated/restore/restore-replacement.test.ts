// A restore deletes a topic only if the cluster would create it again.
import { expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import {
  backUpSimulation,
  composeRestore,
  dumpPartition,
  openSourceCluster,
  produceSampleRecords,
} from '../restore-setup.ts'

const POLICY = 'POLICY_VIOLATION: at most 1 partition'
const DENIED = 'TOPIC_AUTHORIZATION_FAILED'
const EXISTS = 'TOPIC_ALREADY_EXISTS'

it.each<[string, string, (alias: string) => string | null, string | null]>([
  ['refuses if a policy forbids its partition count', EXISTS, () => POLICY, POLICY],
  [
    'refuses if only a trial creation under a test name reveals such a policy',
    EXISTS,
    (alias) => (alias.startsWith('_') ? POLICY : DENIED),
    POLICY,
  ],
  ['refuses if kdr may not create it', DENIED, () => null, 'lacks permissions'],
  [
    'goes on if a policy only forbids the test names',
    EXISTS,
    (alias) => (/^[a-z]+$/.test(alias) ? null : POLICY),
    null,
  ],
  ['goes on if kdr may create no topic with another name', EXISTS, () => DENIED, null],
])(
  'a restore checks that it can recreate a topic before it deletes that topic, and %s',
  async (_, own, judgeAlias, refusal) => {
    const [store, cluster] = [createMemoryStore(), await openSourceCluster()]
    const name = await backUpSimulation(cluster, store, 'full')
    await produceSampleRecords(cluster, 'orders', 0, 100, 5, 5)
    const { deps } = composeRestore(cluster, store, { name, topics: ['orders'], existing: 'recreate' })
    const validateTopics: typeof deps.ports.backup.validateTopics = async (topics) =>
      new Map(
        topics.flatMap((topic) => {
          const why = topic.name === 'orders' ? own : judgeAlias(topic.name)
          return why === null ? [] : [[topic.name, why]]
        }),
      )
    const result = await executeRun({
      ...deps,
      ports: { ...deps.ports, backup: { ...deps.ports.backup, validateTopics } },
    })
    expect(result).toMatchObject(
      refusal === null ? { exit: 'ok' } : { exit: 'refused', why: expect.stringContaining(refusal) },
    )
    expect((await dumpPartition(cluster, 'orders', 0))[0]).toBe(refusal === null ? '0 to 100' : '0 to 105')
  },
)
