// Disks without a pod are looked at side by side, and nothing goes on behind the back of a step that has ended.
import { expect, it } from 'vitest'
import { KdrError } from '../../../../src/errors.ts'
import type { WriteWorld } from '../../../../src/ports/world.ts'
import { inspectVolumeClaims } from '../../../../src/steps/replicas/disk-inspection.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

const NODES = Array.from({ length: 30 }, (_, at) => ({ name: `kafka-${at}`, replicas: false }))

/** `look` is asked for every disk; how many are looked at, now and at most. */
const platform = (look: (name: string, signal: AbortSignal) => Promise<void>) => {
  const count = { now: 0, most: 0, begun: 0 }
  const inspect = async ({ name }: { readonly name: string }, _: unknown, signal: AbortSignal) => {
    count.begun += 1
    count.now += 1
    count.most = Math.max(count.most, count.now)
    await look(name, signal).finally(() => {
      count.now -= 1
    })
  }
  const world = {
    reportProgress: () => {},
    clock: { deadline: (_: number, signal: AbortSignal) => signal },
    change: { platform: { inspect } },
  }
  return { world: world as unknown as WriteWorld, count }
}
const moment = () => new Promise<void>((resolve) => setImmediate(resolve))

it('inspects several volume claims at a time, and all of them even if some cannot be read', async () => {
  const { world, count } = platform(async (name) => {
    await moment()
    if (name === 'kafka-3') throw new KdrError('its volume does not attach', { code: 'disk-unreachable' })
    if (name === 'kafka-4') throw new KdrError('it has a pod', { code: 'member-changed' })
  })
  expect(await inspectVolumeClaims(world, NODES, NO_ABORT)).toMatchObject([{ name: 'kafka-3', part: 'disk' }])
  expect(count).toMatchObject({ now: 0, begun: NODES.length })
  expect(count.most).toBeGreaterThan(3)
  expect(count.most).toBeLessThan(NODES.length)
})

it('starts no more inspections once it is cancelled, and waits until the running ones have stopped', async () => {
  const { world, count } = platform(async (_, signal) => {
    await new Promise((resolve) => signal.addEventListener('abort', resolve))
    await moment()
    signal.throwIfAborted()
  })
  const cancel = new AbortController()
  const ends = inspectVolumeClaims(world, NODES, cancel.signal)
  await moment()
  cancel.abort(new Error('taken over'))
  await expect(ends).rejects.toThrow('taken over')
  expect(count.now).toBe(0)
  expect(count.begun).toBeLessThan(NODES.length)
})
