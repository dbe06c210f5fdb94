// A Service or ConfigMap that no longer exists: what the diagnosis says, and how `kdr recover` brings it back.
// test/kubernetes/missing-objects.test.ts shows that the real adapter reports the nodes in this way.

import { describe, expect, it } from 'vitest'
import { startSimNode } from '../../../src/adapters/simulated/lifecycle.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { unknown } from '../../../src/model/known.ts'
import type { ClusterNode, MissingObject } from '../../../src/model/node.ts'
import type { PlatformObject } from '../../../src/model/rebuild.ts'
import type { Fault } from '../../../src/ports/faults.ts'
import { missingObjectsScenario } from '../../../src/scenarios/missing-objects/index.ts'
import { findRunEnd } from '../../../src/scenarios/shared/recovery-loop.ts'
import { loadRunbook } from '../../../src/scenarios/shared/scenario.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { asKnown } from '../../helpers/survey.ts'
import { readDiagnosisView } from '../diagnose-screen.ts'
import { composeRun, listViolations, makeGrantApprover, openSimulation } from '../harness.ts'
import { recoverAlone } from '../recover-alone.ts'
import type { Simulation } from '../simulation.ts'

const SERVICE: MissingObject = {
  kind: 'Service',
  name: 'kafka-headless',
  use: 'clients',
  isEssential: false,
  isInDeployment: true,
}
const CONFIG_MAP: MissingObject = { ...SERVICE, kind: 'ConfigMap', name: 'env', use: 'pod', isEssential: true }

interface Incident {
  readonly object?: MissingObject
  readonly mode?: 'zookeeper' | 'kraft'
  readonly faults?: readonly (readonly [Fault, number?])[]
  /** Selects the stopped nodes that wait for the object. Kubernetes starts them once it exists. */
  readonly waits?: (node: ClusterNode) => boolean
  readonly facts?: Partial<ClusterNode>
  /** Whether kdr cannot read the disks of the waiting nodes. */
  readonly hidesDisks?: boolean
}

const openIncident = async (incident: Incident) => {
  const { object, mode = 'zookeeper', faults = [], waits = () => false, facts, hidesDisks } = incident
  const simulation = openSimulation({ mode })
  for (const [fault, broker] of faults) await simulation.faults.inject(fault, broker ? { broker } : {}, NO_ABORT)
  await simulation.clock.sleep(seconds(30))
  const nodes = await simulation.ports.platform.members(NO_ABORT)
  const waiting = nodes
    .filter((node) => node.state.known && node.state.value === 'stopped' && waits(node))
    .map(({ name }) => name)
  const created: PlatformObject[] = []

  const describeNode = (node: ClusterNode): ClusterNode => {
    if (object === undefined || created.length > 0) return { ...node, ...facts }
    const volumes = node.volumes.map((each) =>
      hidesDisks ? { ...each, state: unknown<never>('no pod', 'test') } : each,
    )
    if (waiting.includes(node.name))
      return { ...node, ...facts, volumes, state: asKnown('pending'), missingObjects: [object] }
    return {
      ...node,
      ...facts,
      ...(waiting.length === 0 && node.roles.includes('broker') && { missingObjects: [object] }),
    }
  }
  const createMissing = async (objects: readonly PlatformObject[]) => {
    created.push(...objects)
    for (const node of simulation.state.nodes) if (waiting.includes(node.name)) startSimNode(simulation.state, node)
  }
  const wrap = (life: Simulation): Simulation => {
    const { ports, write } = life
    const members = async (signal: AbortSignal) => (await ports.platform.members(signal)).map(describeNode)
    const builder = write.platform.builder && { ...write.platform.builder, createMissing }
    return {
      ...life,
      ports: { ...ports, platform: { ...ports.platform, members } },
      write: { ...write, platform: { ...write.platform, builder } },
      beside: () => wrap(life.beside()),
    }
  }
  return { simulation: wrap(simulation), created }
}

const recover = async (incident: Incident) => {
  const { simulation, created } = await openIncident(incident)
  const approver = makeGrantApprover('simulated', 'change', 'restart')
  const { end, exit, attempts } = await recoverAlone(simulation, { approver })
  expect(listViolations(simulation)).toEqual([])
  const runs = attempts.map(({ request }) => (request.resume === null ? request.scenario : 'resume'))
  return { end, exit, runs, created: created.map(({ name }) => name), ending: attempts.map(findRunEnd).at(-1) }
}

const diagnose = async (incident: Incident) =>
  spellCommands((await readDiagnosisView((await openIncident(incident)).simulation)).diagnosis)

const BROKER_WAITS: Incident = { object: CONFIG_MAP, faults: [['stop-broker', 2]], waits: () => true }

describe.each(['zookeeper', 'kraft'] as const)('with %s', (mode) => {
  const quorumFault = mode === 'kraft' ? 'stop-controllers' : 'stop-zookeeper'

  it.each<[string, Incident, string]>([
    ['a Service of running brokers', { object: SERVICE }, 'at-risk'],
    ['the ConfigMap of a broker', BROKER_WAITS, 'single-broker'],
    ['the ConfigMap of the quorum', { object: CONFIG_MAP, faults: [[quorumFault]], waits: () => true }, 'zookeeper'],
  ])('names %s, creates it alone, and verifies', async (_, incident, verdict) => {
    const { kind, name } = incident.object as MissingObject
    expect(await diagnose({ ...incident, mode })).toMatchObject({
      verdict,
      because: expect.stringContaining(`${kind} ${name} does not exist`),
      recovery: { scenario: 'missing-objects' },
    })
    expect(await recover({ ...incident, mode })).toMatchObject({
      end: 'healthy',
      exit: 'ok',
      runs: ['missing-objects'],
      created: [name],
    })
  })
})

it('goes on to recover a broker that stays down for another reason', async () => {
  const faults = [
    ['stop-broker', 2],
    ['kill-broker', 3],
  ] as const
  const waits = ({ id }: ClusterNode) => id.known && id.value === 2
  expect(await recover({ object: CONFIG_MAP, faults, waits })).toMatchObject({
    end: 'healthy',
    exit: 'ok',
    runs: ['missing-objects', 'single-broker'],
  })
})

it('first recovers a broker that does not need the object', async () =>
  expect(await recover({ object: SERVICE, faults: [['kill-broker', 2]] })).toMatchObject({
    end: 'healthy',
    runs: ['single-broker', 'missing-objects'],
  }))

it.each([{ object: SERVICE }, BROKER_WAITS])(
  'leaves an object to a person if the deployment lacks it: $object.kind',
  async (given) => {
    const incident = { ...given, object: { ...(given.object as MissingObject), isInDeployment: false } }
    expect((await diagnose(incident)).instead).toMatch(/^create \S+ \S+ again.*--deployment PATH/s)
    expect(await recover(incident)).toMatchObject({ end: 'by-hand', exit: 'refused', runs: [], created: [] })
  },
)

it('does not hold up the recovery of another broker for an object that it cannot create', async () => {
  const object = { ...CONFIG_MAP, isInDeployment: false }
  const faults = [
    ['stop-broker', 2],
    ['kill-broker', 3],
  ] as const
  expect(await diagnose({ object, faults, waits: ({ id }) => id.known && id.value === 2 })).toMatchObject({
    because: expect.stringContaining('ConfigMap env does not exist'),
    recovery: { scenario: 'multi-broker' },
  })
})

it('creates nothing under Argo CD', async () => {
  const owner = asKnown({ name: 'Argo CD', reconciles: 'spec' as const, instead: 'sync it', pause: 'pause it' })
  expect(await recover({ object: SERVICE, facts: { owner } })).toMatchObject({
    exit: 'refused',
    created: [],
    ending: { why: expect.stringContaining('Argo CD') },
  })
})

it('lets no quorum start on empty disks', async () => {
  const incident: Incident = { object: CONFIG_MAP, faults: [['wipe-zookeeper-majority']], waits: () => true }
  expect((await diagnose(incident)).recovery?.scenario).not.toBe('missing-objects')
  const { simulation, created } = await openIncident(incident)
  const { why } = await executeRun(composeRun(simulation, { scenario: await loadRunbook(missingObjectsScenario) }).deps)
  expect([why, created]).toEqual([expect.stringContaining('would start on an empty disk'), []])
})

it('lets no broker start on an unread disk if it could lead', async () => {
  const { simulation, created } = await openIncident({
    ...{ object: CONFIG_MAP, faults: [1, 2, 3].map((id) => ['stop-broker', id] as const), waits: () => true },
    hidesDisks: true,
  })
  const result = await executeRun(composeRun(simulation, { scenario: await loadRunbook(missingObjectsScenario) }).deps)
  expect([result.why, created]).toEqual([expect.stringContaining('would lead with an empty log'), []])
})

it('creates nothing in a dry run, or without the approval', async () => {
  const { simulation, created } = await openIncident(BROKER_WAITS)
  const { deps } = composeRun(simulation, { scenario: await loadRunbook(missingObjectsScenario) })
  expect(await rehearse(deps)).toMatchObject({ exit: 'ok' })
  expect(await executeRun({ ...deps, approver: makeGrantApprover('simulated') })).toMatchObject({
    exit: 'approvalMissing',
  })
  expect(created).toEqual([])
})

it('ends a recovery with the command that takes OnDelete back', async () => {
  const leftOnDelete = { statefulSet: 'kafka', command: 'kubectl patch statefulset kafka' }
  const { exit, ending } = await recover({ faults: [['kill-broker', 2]], facts: { leftOnDelete } })
  expect([exit, ending?.verdict.followUps]).toEqual([
    'ok',
    [
      {
        text: expect.stringContaining('StatefulSet kafka still has updateStrategy OnDelete'),
        command: leftOnDelete.command,
      },
    ],
  ])
})
