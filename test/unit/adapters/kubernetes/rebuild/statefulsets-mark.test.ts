// Which disks belong to an interrupted rebuild, and which to the old cluster.
import type { V1PersistentVolumeClaim, V1StatefulSet } from '@kubernetes/client-node'
import { expect, it } from 'vitest'
import {
  formatRebuildMark,
  isRebuildMarkStale,
  isRebuildResumable,
  REBUILD_ANNOTATION,
} from '../../../../../src/adapters/kubernetes/rebuild/statefulsets.ts'
import { hours, type Millis } from '../../../../../src/units.ts'

const NOW = Date.parse('2026-03-01T12:00:00Z')

const setOf = (name: string, mark: string | null): V1StatefulSet => ({
  metadata: { name, annotations: mark === null ? {} : { [REBUILD_ANNOTATION]: mark } },
  spec: { selector: {}, serviceName: name, template: {}, volumeClaimTemplates: [{ metadata: { name: 'data' } }] },
})

/** A volume from a provisioner; `volume`: a different one that the claim is bound to. */
const claimOf = (node: string, uid: string, volume = `pvc-${uid}`): V1PersistentVolumeClaim => ({
  metadata: { name: `data-${node}`, uid },
  spec: { volumeName: volume },
  status: { phase: 'Bound' },
})

const marked = (name: string, claims: readonly V1PersistentVolumeClaim[], age: Millis = 0): V1StatefulSet =>
  setOf(name, formatRebuildMark(setOf(name, null), claims, NOW - age))

const begun = (sets: readonly V1StatefulSet[], claims: readonly V1PersistentVolumeClaim[]): boolean =>
  isRebuildResumable(sets, claims, ({ metadata }) => metadata?.name === 'zookeeper', NOW)

const quorum = claimOf('zookeeper-0', 'a1')
const broker = claimOf('kafka-0', 'b1')
const old = claimOf('kafka-0', 'c1', 'pvc-b0')

it('kdr resumes an interrupted cluster rebuild on the volumes that this rebuild had recorded as its own, however long ago it stopped', () => {
  const sets = (age: Millis) => [marked('zookeeper', [quorum], age), marked('kafka', [quorum, broker], age)]
  expect([hours(1), hours(2000)].map((age) => begun(sets(age), [quorum, broker]))).toEqual([true, true])
})

it('kdr does not resume an interrupted cluster rebuild if a volume claim is now bound to a volume that the rebuild did not create', () => {
  expect(begun([marked('zookeeper', [quorum]), marked('kafka', [])], [quorum, old])).toBe(false)
  expect(begun([marked('zookeeper', [quorum]), marked('kafka', [broker])], [quorum, old])).toBe(false)
  expect(begun([marked('zookeeper', [quorum]), setOf('kafka', null)], [quorum, broker])).toBe(false)
})

it('kdr resumes an interrupted cluster rebuild on newly provisioned volumes, but on a static volume only if the rebuild had recorded it as its own', () => {
  const found = claimOf('kafka-1', 'd1', 'local-pv-7')
  expect(
    begun([marked('zookeeper', [quorum]), marked('kafka', [broker])], [quorum, broker, claimOf('kafka-1', 'b2')]),
  ).toBe(true)
  expect(begun([marked('zookeeper', [quorum]), marked('kafka', [broker])], [quorum, broker, found])).toBe(false)
  expect(isRebuildMarkStale(marked('kafka', [broker]), [broker, found])).toBe(true)
  expect(isRebuildMarkStale(marked('kafka', [broker, found]), [quorum, broker, found])).toBe(false)
  expect(begun([marked('zookeeper', [quorum]), marked('kafka', [broker, found])], [quorum, broker, found])).toBe(true)
  // Killed right after it started the brokers.
  expect(begun([marked('zookeeper', [quorum], hours(2000)), marked('kafka', [], hours(2000))], [quorum, broker])).toBe(
    true,
  )
})

it('kdr does not resume an interrupted cluster rebuild if the ZooKeeper volume of that rebuild has been lost since', () => {
  const sets = [marked('zookeeper', [quorum]), marked('kafka', [broker])]
  expect(begun(sets, [broker])).toBe(false)
  expect(begun(sets, [claimOf('zookeeper-0', 'a2'), broker])).toBe(false)
  expect(begun(sets, [{ ...quorum, status: { phase: 'Lost' } }, broker])).toBe(false)
})

it('kdr resumes a cluster rebuild that an older kdr began, whose annotation lists no volume claims, only within one day', () => {
  const sets = (age: Millis) => ['zookeeper', 'kafka'].map((name) => setOf(name, new Date(NOW - age).toISOString()))
  expect([hours(1), hours(25)].map((age) => begun(sets(age), [quorum, broker]))).toEqual([true, false])
  expect(begun(sets(hours(1)), [quorum, old])).toBe(false)
  expect(begun([setOf('zookeeper', null), setOf('kafka', null)], [])).toBe(false)
})
