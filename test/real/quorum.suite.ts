// The quorum suite on processes. No image formats a controller's disk here: the operator does.
import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import path from 'node:path'
import { describe, expect, it } from 'vitest'
import { KAFKA_RELEASES } from '../../src/lab/versions.ts'
import type { LabVersion } from '../../src/model/lab.ts'
import { testQuorumRecovery } from '../lab/quorum.suite.ts'
import { expectUntouched, runRecover, useLab } from '../lab/test-lab.ts'
import { expectExit, grantRecovery, parseEvents } from './kdr-run.ts'
import { openProcessTestLab, type ProcessTestLab } from './process-lab.ts'

const copyZooKeeperData = async (lab: ProcessTestLab): Promise<string> => {
  const copy = path.join(lab.sandbox.home, 'zk1.tar.gz')
  execFileSync('tar', ['-czf', copy, '-C', lab.nodePath('zk1'), 'data'])
  return copy
}

/** kdr refuses to start the controller, and prints the command that formats it. */
const formatController = async (lab: ProcessTestLab): Promise<void> => {
  const refused = await expectUntouched(lab, () =>
    runRecover(lab, 'zookeeper', ...grantRecovery(lab.name), '--output', 'ndjson'),
  )
  const hint = String(parseEvents(expectExit(refused, 5)).at(-1)?.['hint'])
  expect(hint).toMatch(/format -t \S+ -c .*; then run this again$/)
  execFileSync('sh', ['-c', hint.replace('; then run this again', '')])
}

export const describeProcessQuorum = (kafka: LabVersion) =>
  describe(`processes of Kafka ${kafka}`, () => {
    const getLab = useLab(() => openProcessTestLab(`quorum-${kafka}`, kafka))
    testQuorumRecovery(getLab, { copyZooKeeperData, formatController })

    it.skipIf(KAFKA_RELEASES[kafka].mode !== 'kraft')(
      'has formatted no disk of the lost majority of controllers',
      () => {
        expect(existsSync(getLab().nodePath('ctl3', 'data', 'meta.properties'))).toBe(false)
      },
    )
  })
