// A lab of processes, for the scenario suites of test/lab.
import path from 'node:path'
import { KAFKA_RELEASES } from '../../src/lab/versions.ts'
import type { LabVersion } from '../../src/model/lab.ts'
import { createLabFaults, openTestLedger, type TestLab } from '../lab/test-lab.ts'
import { getSandboxLabs, startProcessLab, stopProcessLab } from './harness.ts'
import { newDeadline } from './waiting.ts'

const NODE_PREFIXES = { broker: 'kafka', zookeeper: 'zk', controller: 'ctl' } as const

export interface ProcessTestLab extends TestLab {
  /** A path in the folder of a node. */
  nodePath(node: string, ...parts: readonly string[]): string
}

/** Starts a lab with these flags of `kdr lab up`. `close` removes it. */
export const openProcessTestLab = async (
  name: string,
  kafka: LabVersion,
  flags: readonly string[] = [],
): Promise<ProcessTestLab> => {
  const lab = await startProcessLab(name, kafka, flags)
  const { sandbox, clients } = lab
  const ledger = await openTestLedger(clients).catch(async (error) => {
    await stopProcessLab(lab)
    throw error
  })
  const nodeName: TestLab['nodeName'] = (role, id) => `${NODE_PREFIXES[role]}${id}`
  return {
    ...lab,
    ...createLabFaults(sandbox, name, nodeName),
    platform: 'process',
    mode: KAFKA_RELEASES[kafka].mode,
    flags: ['--cluster', name],
    ledger,
    nodeName,
    nodePath: (node, ...parts) => path.join(getSandboxLabs(sandbox), name, node, ...parts),
    startNode: async (role, id) =>
      void (await clients.platform.start({ name: nodeName(role, id), uid: null }, newDeadline())),
    snapshot: async () =>
      Object.fromEntries(
        Object.entries(await clients.uids()).map(([node, uid]) => [node, uid === null ? 'stopped' : `${uid} running`]),
      ),
    recordChanges: async (work) => ({ result: await work(), changes: [] }),
    close: async () => {
      await ledger.stop()
      await stopProcessLab(lab)
    },
  }
}
