// Kept volumes of another cluster. The simulation has no volumes without a claim, so the test shows scaled-down nodes as
// the Kubernetes adapter shows those whose volumes kdr has bound (test/kubernetes/missing-sets.test.ts).
import { describe, expect, it } from 'vitest'
import { updateStatefulSet } from '../../../src/adapters/simulated/lifecycle.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { known, valueForDisplay } from '../../../src/model/known.ts'
import type { ClusterNode } from '../../../src/model/node.ts'
import type { StoredClusterId, VolumeRelease } from '../../../src/model/rebuild.ts'
import { loadRunbook, NO_SCENARIO_SOURCES } from '../../../src/scenarios/shared/scenario.ts'
import { zookeeperScenario } from '../../../src/scenarios/zookeeper/index.ts'
import { minutes } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { composeRun, openSimulation } from '../harness.ts'

interface Incident {
  /** Gets the id on the disks. */
  readonly stored: (id: string) => Partial<StoredClusterId> | null
  readonly namesId?: true
  readonly isRebound?: (node: string) => boolean
  /** The node whose disk has a third id. */
  readonly odd?: string
  readonly rivals?: readonly string[]
  readonly typed?: readonly string[]
}

const STORED = { id: 'second', source: 'full_backup_1', at: Date.UTC(2026, 10, 23), backup: 'latest' }

describe.each(['zookeeper', 'kraft'] as const)('with %s', (mode) => {
  const recover = async ({ stored, namesId, isRebound = () => true, odd, rivals = [], typed }: Incident) => {
    const opened = openSimulation({ set: true, mode })
    const { state, clock, ports, write, world } = opened
    const id = (await ports.kafka.metadata(NO_ABORT)).clusterId ?? ''
    if (mode === 'kraft') {
      for (const [at, node] of state.nodesWithRole('controller').entries()) Object.assign(node, { name: `ctl-${at}` })
      state.statefulSets = state.statefulSets.flatMap((set) => [set, { ...set, name: 'ctl', role: 'controller' }])
    }
    for (const set of state.statefulSets) updateStatefulSet(state, set, { replicas: 0 })
    await clock.sleep(minutes(2))

    const toRebound = ({ name, volumes, ...node }: ClusterNode): ClusterNode => ({
      ...{ name, ...node },
      volumes: volumes.map(({ backing, clusterId, ...volume }) => ({
        ...volume,
        clusterId: name === odd && valueForDisplay(clusterId, null) ? known('third', 'test') : clusterId,
        backing: backing && {
          ...{ ...backing, volume: `pv-${name}` },
          ...(isRebound(name) && { rebound: { createdAt: Date.UTC(2025, 0, 2), rivals } }),
        },
      })),
    })
    const members = async (signal: AbortSignal) => (await ports.platform.members(signal)).map(toRebound)
    const releases: VolumeRelease[] = []
    const builder = write.platform.builder && {
      ...write.platform.builder,
      releaseVolumes: async (release: VolumeRelease) => void releases.push(release),
    }
    const simulation = {
      ...opened,
      ports: { ...ports, platform: { ...ports.platform, members } },
      write: { ...write, platform: { ...write.platform, builder } },
    }
    const findStoredClusterId = async () => {
      const found = stored(id)
      return found && { ...STORED, ...found }
    }
    const scenario = await loadRunbook(zookeeperScenario, { ...NO_SCENARIO_SOURCES, findStoredClusterId })
    const { deps } = composeRun(simulation, { scenario, ...(typed && { selection: { typed } }) })
    const result = await executeRun({ ...deps, options: { ...deps.options, ...(namesId && { clusterId: id }) } })
    const starts = world.effects.filter(({ by, what }) => by === 'kdr' && what === 'start')
    return { id, result, hint: String(spellCommands(result.hint)), releases, starts }
  }

  it('starts no node on the volumes of an earlier installation, releases them, and offers both clusters', async () => {
    const { id, result, hint, releases, starts } = await recover({ stored: () => ({}) })
    expect(result.why).toContain(`(created 2025-01-02 00:00:00 UTC) are of cluster ${id}`)
    expect(result.why).toContain('full_backup_1 (2026-11-23 00:00:00 UTC) is of cluster second')
    expect(starts).toEqual([])
    expect(releases).toMatchObject([{ bindings: { length: 6 }, foreign: { length: 6 } }])
    expect(hint).toContain(`kdr recover complete-loss --gone ${releases[0]?.foreign.join()}`)
    expect(hint).toContain(`kdr recover --cluster-id ${id}`)
  })

  it('offers only to leave out the other volume if some are of this cluster', async () => {
    const { hint, releases, starts } = await recover({ stored: (id) => ({ id }), odd: 'kafka-1' })
    expect(hint).toBe('to go on with the other volumes: kdr recover --gone pv-kafka-1')
    expect([releases, starts]).toMatchObject([[{ bindings: { length: 6 }, foreign: ['pv-kafka-1'] }], []])
  })

  it('offers no rebuild while a volume that was given up for a foreign one is unread', async () => {
    const { hint, releases } = await recover({ stored: () => ({}), rivals: ['pv-newer'] })
    expect(hint).toMatch(/^to go on with the other volumes: kdr recover --gone \S+$/)
    expect(releases[0]?.rivals).toContain('pv-newer')
  })

  it('takes the volume that was given up for a foreign one out of the typed --gone, and keeps the rest', async () => {
    const typed = ['recover', '--gone', 'pv-own,pv-other']
    const { hint } = await recover({ stored: (id) => ({ id }), odd: 'kafka-1', rivals: ['pv-own'], typed })
    expect(hint).toBe('to go on with the other volumes: kdr recover --gone pv-other,pv-kafka-1')
  })

  it.each<[string, Incident]>([
    ['the store has their id', { stored: (id) => ({ id }) }],
    ['the operator names their id', { stored: () => ({}), namesId: true }],
    ['the store knows no id', { stored: () => null }],
    ['the store cannot be read', { stored: () => expect.unreachable('timed out') }],
    ['their claims were never deleted', { stored: () => ({}), isRebound: () => false }],
    ['a claim that was never deleted has their id', { stored: () => ({}), isRebound: (name) => name !== 'kafka-0' }],
  ])('starts the nodes on their volumes if %s', async (_, incident) => {
    const { result, releases } = await recover(incident)
    expect([result.outcome, releases]).toEqual(['recovered', []])
  })
})
