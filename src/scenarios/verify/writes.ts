// Builds the short verification that `kdr recover` makes of a cluster that needs no recovery.
import { arrangeTasks, defineNumberedSteps, type Tasks, toOutline } from '../../engine/outline.ts'
import { type Receipt, type Runbook, type Task, verify } from '../../engine/task.ts'
import { KdrError } from '../../errors.ts'
import { listLeaderFirst } from '../../judgement/schema-registry.ts'
import { kdr } from '../../model/advice.ts'
import { toEvidence } from '../../model/evidence.ts'
import { VERIFY_RUNBOOK_ID } from '../../model/run-id.ts'
import { FIRST_WRITE_TEST_ID, hasFailedWrite, type WriteTest } from '../../model/write-test.ts'
import { describeWriteTest, testWrites } from '../../steps/checks/write-test.ts'
import { hours, seconds } from '../../units.ts'

const WRITES = { id: 'writes', title: 'Writes' }

const step = defineNumberedSteps<Record<'test' | 'judge', Tasks>>()
const STEPS = [step('test-writes', 'Test writes', WRITES, (t) => [t.test, t.judge])]

const requireNoFailedWrite = (receipt: Receipt<WriteTest>): Task =>
  verify<WriteTest>({
    id: 'demand-writes',
    title: 'Check that no write has failed',
    why: 'A cluster that takes no write is not healthy.',
    proves: 'recovery',
    examined: (_, { kafka, registry }) =>
      toEvidence([kafka, registry].filter((each) => each?.result === 'passed').length, 'check'),
    budget: { expected: seconds(1) },
    resolve: async () => {
      const { value } = receipt
      if (value === undefined) return { nothing: 'kdr has tested no write' }
      if (!hasFailedWrite(value)) return { target: value }
      throw new KdrError(describeWriteTest(value).join('; '), { code: 'not-healthy', hint: kdr('recover') })
    },
    summary: () => 'no write has failed',
  })

/** The run leaves its result in `receipt`. */
export const buildWriteTestRunbook = (receipt: Receipt<WriteTest>): Runbook<object> => ({
  id: VERIFY_RUNBOOK_ID,
  title: 'Test writes',
  verdict: 'healthy',
  symptoms: [],
  objectives: { rto: hours(24), rpoRecords: 0 },
  outline: toOutline(STEPS),
  steps: () =>
    arrangeTasks(STEPS, {
      test: testWrites({ id: FIRST_WRITE_TEST_ID, of: 'cluster', receipt, select: listLeaderFirst }),
      judge: requireNoFailedWrite(receipt),
    }),
})
