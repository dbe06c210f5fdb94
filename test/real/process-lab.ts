// A lab of processes, for the scenario suites of test/lab.

import path from 'node:path'
import type { LabUpOptions } from '../../src/lab/setup-claims.ts'
import { KAFKA_RELEASES } from '../../src/lab/versions.ts'
import type { LabVersion } from '../../src/model/lab.ts'
import { createLabFaults, openTestLedger, type TestLab } from '../lab/test-lab.ts'
import {
  createSandbox,
  getSandboxLabs,
  openLabClients,
  startCustomLab,
  startProcessLab,
  stopProcessLab,
} from './harness.ts'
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
): Promise<ProcessTestLab> => toTestLab(await startProcessLab(name, kafka, flags), kafka)

/** Three nodes of Kafka 4 that are both broker and controller. */
export const openCombinedTestLab = (name: string): Promise<ProcessTestLab> =>
  openCustomTestLab(name, { kafka: '4', controllers: 'combined' })

/** Starts a lab for which `kdr lab up` has no flags. */
export const openCustomTestLab = async (
  name: string,
  options: Pick<LabUpOptions, 'kafka' | 'controllers' | 'brokerIds'>,
): Promise<ProcessTestLab> => {
  const sandbox = createSandbox()
  await startCustomLab(sandbox, name, options)
  return toTestLab({ sandbox, name, clients: openLabClients(sandbox, name) }, options.kafka)
}

const toTestLab = async (
  lab: Awaited<ReturnType<typeof startProcessLab>>,
  kafka: LabVersion,
): Promise<ProcessTestLab> => {
  const { sandbox, name, clients } = lab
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
