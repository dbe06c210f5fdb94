// Finds and restarts the instances of the Schema Registry that answer reads, but take no write. No survey shows them.

import { compact, pick, unique } from '../../collections.ts'
import {
  type ActWorld,
  createReceipt,
  forEach,
  perform,
  type Receipt,
  type RunbookPart,
  SAMPLE_NAME,
  type Task,
} from '../../engine/task.ts'
import { KdrError } from '../../errors.ts'
import {
  diagnoseRegistry,
  findLeaderObstacle,
  getRegistryView,
  listLeaderFirst,
  type RegistryRestartNeed,
} from '../../judgement/schema-registry.ts'
import { advise, adviseDoctor } from '../../model/advice.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import type { RegistryInstance } from '../../model/schema-registry.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import { FIRST_WRITE_TEST_ID, type WriteTest } from '../../model/write-test.ts'
import { seconds } from '../../units.ts'
import { type TestedInstance, testRegistryWrites, testWrites } from '../checks/write-test.ts'
import type { RegistryDecision } from './assess.ts'
import { resolveRecoverableRegistry } from './recoverable.ts'
import { buildRestartTask } from './restart.ts'

/** Builds the test that comes before the first decision. It has nothing to do if a survey shows a failure. */
export const testWritesFirst = (receipt: Receipt<WriteTest>): Task =>
  testWrites({
    id: FIRST_WRITE_TEST_ID,
    of: 'registry',
    receipt,
    select: (now, world) => {
      const found = resolveRecoverableRegistry(now, world.diagnose(now))
      const { holds, because } = diagnoseRegistry(now)
      if ('blocked' in found || holds === true) return { nothing: 'kdr tests writes after the repair' }
      if ('unknown' in found) return found
      // Only a write shows whether the other instances reach a leader that kdr cannot reach, or that a rebalance hides.
      return holds === null && findLeaderObstacle(now) === null && !getRegistryView(now)?.isRebalancing
        ? { unknown: advise`kdr cannot tell whether the registry fails: ${because}`, hint: adviseDoctor() }
        : listLeaderFirst(now)
    },
  })

const testAndRestart = (name: string, incident: RegistryDecision, receipt: Receipt<WriteTest>): readonly Task[] => {
  /** The start of the node that was tested. The result says nothing about a later one. */
  let testedUid: string | null = null
  let tested: readonly RegistryInstance[] = []
  const listOwn = (now: Survey) => listLeaderFirst(now).filter(({ member }) => member === name)

  const test = testWrites({
    id: 'test-instance-writes',
    of: 'registry',
    receipt,
    select: (now) => {
      if (!hasFacts(now, 'members', 'registry')) return explainUnread(now, 'members', 'registry')
      const uid = findNodeByName(now, name)?.uid
      if (uid === undefined || listOwn(now).length === 0) return { nothing: `${name} was replaced` }
      if (!uid.known) return { unknown: `kdr cannot tell whether ${name} runs: ${uid.why}` }
      testedUid = uid.value
      tested = listOwn(now)
      return tested
    },
  })

  const listNeeds = (now: Survey): readonly RegistryRestartNeed[] => {
    const { value } = receipt
    const member = findNodeByName(now, name)
    // A plan has no result of this test, and goes by the first one.
    const hasFailed = value
      ? value.registry?.result === 'failed' && value.kafka?.result !== 'failed'
      : incident.value().unwritable === name
    if (!hasFailed || member === undefined || (value && member.uid.known && member.uid.value !== testedUid)) return []
    return listOwn(now).map((instance) => ({ instance, member, because: 'the instance takes no write' }))
  }
  // One attempt confirms the earlier test. With more, the results of the guards would be old at the restart.
  const testAgain = async (world: ActWorld, signal: AbortSignal) => {
    if (tested.length === 0) return null
    const { result, detail } = await testRegistryWrites(world, tested, signal, 0)
    return result === 'failed' ? null : detail
  }
  return [test, buildRestartTask('restart-unwritable', name, incident, listNeeds, testAgain)]
}

/** Repeats the test after all restarts. Before the last one, a restarted instance may follow a leader that is broken. */
const repeatWriteTest = (hasFailed: () => boolean): Task =>
  perform<{ readonly instances: readonly TestedInstance[] }>({
    id: 'repeat-write-test',
    title: 'Repeat the write that had failed',
    brief: true,
    why: 'A restart may not have removed the cause.',
    effect: 'probe',
    guards: [],
    budget: { expected: seconds(3) },
    resolve: async (world) => {
      if (!hasFailed()) return { nothing: 'no write has failed' }
      const instances = listLeaderFirst(await world.survey()).map((each) => pick(each, ['url', 'member']))
      return instances.length > 0 ? { target: { instances } } : { unknown: 'the registry could not be read' }
    },
    preview: () => 'write a test setting through each instance, and read it back',
    act: async (world, { instances }, signal) => {
      const { result, detail } = await testRegistryWrites(world, instances, signal)
      if (result === 'passed') return detail
      throw new KdrError(detail, { code: 'not-healthy', hint: 'look for the cause in the log of the registry' })
    },
    summary: (detail) => detail,
  })

/** Tests each instance, and restarts it if it fails. The leader comes first, because its restart may heal the others. */
export const restartUnwritableInstances = (incident: RegistryDecision): readonly RunbookPart[] => {
  const receipts: Receipt<WriteTest>[] = []
  const buildTasks = (name: string) => {
    const receipt = createReceipt<WriteTest>()
    receipts.push(receipt)
    return testAndRestart(name, incident, receipt)
  }
  const restarts = forEach({
    id: 'restart-unwritable-rolling',
    title: 'Each instance that takes no write, one at a time',
    sample: () => buildTasks(SAMPLE_NAME),
    readsSurvey: true,
    items: (now) => {
      // A pod that has come back under a new name is not restarted again.
      const members = incident.valueOrNull()?.members ?? []
      return unique([...compact(listLeaderFirst(now).map(({ member }) => member)), ...members])
        .filter((name) => members.includes(name))
        .map((name) => ({ key: name, title: name, parts: buildTasks(name) }))
    },
  })
  const hasFailed = () =>
    Boolean(incident.valueOrNull()?.unwritable) || receipts.some(({ value }) => value?.registry?.result === 'failed')
  return [restarts, repeatWriteTest(hasFailed)]
}
