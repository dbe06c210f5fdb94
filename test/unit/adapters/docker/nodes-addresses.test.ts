// How long a stopped container has to wait, so that no node looks for another one at its address.
import { expect, it } from 'vitest'
import type { DockerContainer } from '../../../../src/adapters/docker/containers.ts'
import { computeStaleDnsWindow } from '../../../../src/adapters/docker/nodes.ts'

const NOW = Date.UTC(2026, 10, 24, 3, 15)
const ago = (seconds: number): number => NOW - seconds * 1000

const container = (
  id: string,
  [startedAt, finishedAt]: readonly [number, number | null],
  status = 'exited',
  address?: string,
  network = 'kafka',
): DockerContainer =>
  ({
    id,
    startedAt,
    finishedAt,
    status,
    inspected: { NetworkSettings: { Networks: { [network]: { IPAMConfig: address && { IPv4Address: address } } } } },
  }) as unknown as DockerContainer
const runs = container('1', [ago(900), null], 'running')
const stopped = container('2', [ago(900), ago(10)])

it('kdr starts a container without waiting for the DNS caches of other nodes to expire if it can only get its old IP address', () => {
  expect(computeStaleDnsWindow(stopped, [runs, stopped], NOW)).toBe(0)
})

it('kdr waits for DNS caches to expire before it starts a container that may get the IP address of another stopped node', () => {
  expect(computeStaleDnsWindow(stopped, [runs, stopped, container('3', [ago(900), ago(4)])], NOW)).toBe(26_000)
})

it('kdr waits for DNS caches to expire before it restarts a container whose IP address another container may have taken', () => {
  expect(computeStaleDnsWindow(stopped, [runs, stopped, container('3', [ago(2), ago(12)], 'running')], NOW)).toBe(
    20_000,
  )
})

it('kdr waits for DNS caches to expire before it starts a container that may get the IP address which a restarted one has just left', () => {
  const old = container('2', [ago(900), ago(600)])
  expect(computeStaleDnsWindow(old, [runs, old, container('3', [ago(2), ago(5)], 'running')], NOW)).toBe(25_000)
})

it('kdr starts a container without waiting for DNS caches to expire if the other containers stopped long ago or never ran', () => {
  const old = container('2', [ago(900), ago(31)])
  expect(
    computeStaleDnsWindow(old, [old, container('3', [ago(900), ago(600)]), container('4', [0, null], 'created')], NOW),
  ).toBe(0)
})

it('kdr starts a container without waiting for DNS caches to expire if compose gives it a fixed IP address', () => {
  const fixed = container('2', [ago(900), ago(10)], 'exited', '172.20.0.12')
  expect(computeStaleDnsWindow(fixed, [fixed, container('3', [ago(900), ago(4)])], NOW)).toBe(0)
})

it("kdr delays a container's start by at most the DNS cache lifetime of 30 s, even if a recorded stop time is in the future", () => {
  expect(computeStaleDnsWindow(stopped, [stopped, container('3', [ago(900), ago(-5000)])], NOW)).toBe(30_000)
})

it('kdr starts a container without waiting for DNS caches to expire if it uses the host network, or the stopped containers use another network', () => {
  const host = container('2', [ago(900), ago(10)], 'exited', undefined, 'host')
  expect(
    computeStaleDnsWindow(host, [host, container('3', [ago(900), ago(4)], 'exited', undefined, 'host')], NOW),
  ).toBe(0)
  expect(
    computeStaleDnsWindow(stopped, [stopped, container('3', [ago(900), ago(4)], 'exited', undefined, 'web')], NOW),
  ).toBe(0)
})
