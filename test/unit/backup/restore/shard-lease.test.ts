// Who may write a shard of a restore: the last kdr that took it, as long as it sees that this is so.
import { describe, expect, it } from 'vitest'
import {
  acquireRestoreShard,
  LoadWriteLease,
  type ShardedLoadPorts,
  stopShardedLoads,
} from '../../../../src/backup/restore/shard-lease.ts'
import {
  type LoadMarkerStore,
  listShardedLoads,
  markLoadEnded,
  parseLoadMarkers,
  type ShardedLoad,
  tryClaimShard,
} from '../../../../src/backup/restore/shard-markers.ts'
import { KdrError } from '../../../../src/errors.ts'
import { splitIntoShards } from '../../../../src/model/shard-balance.ts'
import type { ProcessLiveness } from '../../../../src/ports/workers.ts'
import { minutes, seconds } from '../../../../src/units.ts'
import { createMemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { createSimulation } from '../../../simulated/simulation.ts'

const ID = 'restores/cluster.run-1'

it('a parallel restore assigns every partition to exactly one shard, and about the same number of bytes to each shard', () => {
  const plans = Array.from({ length: 1000 }, (_, at) => ({ at, bytes: 1 + ((at * 7919) % 1000) }))
  const shares = splitIntoShards(plans, ({ bytes }) => bytes, 7)
  expect(
    shares
      .flat()
      .map(({ at }) => at)
      .sort((a, b) => a - b),
  ).toEqual(plans.map(({ at }) => at))
  const sizes = shares.map((share) => share.reduce((sum, { bytes }) => sum + bytes, 0))
  expect(Math.max(...sizes) / Math.min(...sizes)).toBeLessThan(1.01)
  expect(splitIntoShards([], () => 0, 3)).toEqual([[], [], []])
})

it('reads which workers have claimed the shards of a restore from the names of marker files in the store', () => {
  const names = [
    `${ID}.plan.json`,
    `${ID}.shard-2.1.json`,
    `${ID}.shard-2.1.left.json`,
    `${ID}.shard-2.2.json`,
    `${ID}.shard-10.1.json`,
  ]
  expect(parseLoadMarkers([...names, 'restores/cluster.run-0.shard-2.1.json', 'restores/other'])).toEqual([
    {
      id: ID,
      over: false,
      claims: new Map([
        [2, { last: 2, open: [2] }],
        [10, { last: 1, open: [1] }],
      ]),
    },
  ])
  expect(parseLoadMarkers([...names, `${ID}.over.json`])[0]?.over).toBe(true)
})

describe('the lease on a shard of a parallel restore', () => {
  const store = createMemoryStore()
  const { clock } = createSimulation({ seed: 1, mode: 'kraft' })
  const load: ShardedLoad = { id: ID, over: false, claims: new Map() }
  const own = { user: 'ada', host: 'a', machine: 'm', namespace: '', boot: 'b', pid: 1, processStart: '' }
  const begin = (isGone: ProcessLiveness['isGone'] = () => false) => {
    store.objects.clear()
    store.objects.set(`${ID}.plan.json`, Buffer.from('{}\n'))
    const markers: LoadMarkerStore = { store, processes: { own, isGone } }
    const ports: ShardedLoadPorts = { markers, clock, cluster: async () => 'cluster' }
    return { notes: markers, ports }
  }
  const nobody = () => {}

  it('passes to a new worker that claims the shard, but only after the previous worker has stopped writing', async () => {
    const { ports } = begin()
    const [first, second] = [new LoadWriteLease(load, 'cluster', ports), new LoadWriteLease(load, 'cluster', ports)]
    const one = await acquireRestoreShard(first, ports, 2, nobody, NO_ABORT)
    expect(one.mayWrite()).toBe(true)
    const began = clock.monotonic()
    const taking = acquireRestoreShard(second, ports, 2, nobody, NO_ABORT)
    await clock.sleep(seconds(6))
    expect(() => one.mayWrite()).toThrow('another kdr has taken shard 2')
    await one.release()
    const two = await taking
    expect(two.mayWrite()).toBe(true)
    expect(clock.monotonic() - began).toBeLessThan(seconds(15))
    first.close()
    second.close()
  })

  it("can be taken from a silent worker after 2 min, or at once if that worker's process is known to be gone", async () => {
    const waited: number[] = []
    // A copy of this machine has its name and id, but another boot: there, its process may still run.
    for (const [gone, boot] of [
      [false, 'b'],
      [true, 'b'],
      [true, 'another'],
    ] as const) {
      const { notes, ports } = begin(() => gone)
      await tryClaimShard({ store, processes: { ...notes.processes, own: { ...own, boot } } }, ID, 2, 1, NO_ABORT)
      const permit = new LoadWriteLease(load, 'cluster', ports)
      const began = clock.monotonic()
      await acquireRestoreShard(permit, ports, 2, nobody, NO_ABORT)
      waited.push(clock.monotonic() - began)
      permit.close()
    }
    expect(waited).toEqual([minutes(2), 0, minutes(2)])
  })

  it('delays a new restore by only 2 min if the previous restore was stopped, even if the new one cannot write to the backup store', async () => {
    const { notes, ports } = begin()
    await tryClaimShard(notes, ID, 2, 1, NO_ABORT)
    await markLoadEnded(notes, ID, NO_ABORT)
    const denied = () => Promise.reject(new KdrError('access denied', { code: 'store-denied' }))
    const reading: ShardedLoadPorts = {
      ...ports,
      markers: { ...notes, store: { ...store, put: denied, remove: denied } },
    }
    const began = clock.monotonic()
    await stopShardedLoads(reading, await listShardedLoads(notes, 'cluster', NO_ABORT), nobody, NO_ABORT)
    expect(clock.monotonic() - began).toBe(minutes(2))
  })

  it('is refused if the restore was stopped just before the worker claimed the shard', async () => {
    const { ports } = begin()
    let silent = false
    const stopping: typeof store = {
      ...store,
      put: async (name, source, limit) => {
        await markLoadEnded(ports.markers, ID, limit)
        silent = true
        return store.put(name, source, limit)
      },
    }
    // The first look after that fails, so kdr knows only what it saw before.
    const cluster = async () => {
      if (!silent) return 'cluster'
      silent = false
      throw new KdrError('no broker answers', { code: 'no-broker-answered' })
    }
    const blind = { ...ports, markers: { ...ports.markers, store: stopping }, cluster }
    const permit = new LoadWriteLease(load, 'cluster', blind)
    await expect(acquireRestoreShard(permit, blind, 2, nobody, NO_ABORT)).rejects.toThrow('has been stopped')
    permit.close()
  })

  it.each([
    ['the whole restore if it is the coordinator', true],
    ['only itself if another worker is the coordinator', false],
  ])('makes a worker that gives up waiting for its shard stop %s', async (_, leads) => {
    const { notes, ports } = begin()
    await tryClaimShard(notes, ID, 1, 1, NO_ABORT)
    const permit = new LoadWriteLease(load, 'cluster', ports)
    await expect(acquireRestoreShard(permit, ports, 1, nobody, clock.deadline(seconds(20)), leads)).rejects.toThrow()
    expect((await listShardedLoads(notes, 'cluster', NO_ABORT))[0]).toMatchObject({ over: leads })
    permit.close()
  })

  it('forbids writes after the machine was suspended, until the lease is renewed', async () => {
    const { ports } = begin()
    let asleep = 0
    const sleepy = { ...ports, clock: { ...clock, now: () => clock.now() + asleep } }
    const permit = new LoadWriteLease(load, 'cluster', sleepy)
    const held = await acquireRestoreShard(permit, sleepy, 2, nobody, NO_ABORT)
    asleep = minutes(30)
    expect(held.mayWrite()).toBe(false)
    await permit.tryRenew(NO_ABORT)
    expect(held.mayWrite()).toBe(true)
    permit.close()
  })

  it('forbids writes once the restore has been stopped, or if the brokers report a different cluster id', async () => {
    const { ports } = begin()
    const held = new LoadWriteLease(load, 'cluster', ports)
    const moved = new LoadWriteLease(load, 'cluster', { ...ports, cluster: async () => 'new' })
    await moved.tryRenew(NO_ABORT)
    expect(() => moved.mayWrite()).toThrow('has been stopped')
    await stopShardedLoads(ports, await listShardedLoads(ports.markers, 'cluster', NO_ABORT), nobody, NO_ABORT)
    await held.tryRenew(NO_ABORT)
    expect(() => held.mayWrite()).toThrow('has been stopped')
    expect([...store.objects.keys()]).toEqual([])
    held.close()
    moved.close()
  })
})
