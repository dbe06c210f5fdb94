// kdr protect names a store that hangs, and takes a slow upload for no such thing.
import { expect, it } from 'vitest'
import { judgeProtection, type ProtectEvent, ProtectStatus } from '../../../src/backup/protect/status.ts'
import { watchStore } from '../../../src/backup/protect/store-watch.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { seconds } from '../../../src/units.ts'
import { openSimulation } from '../harness.ts'

/** The last backup has just begun. Each request to the store takes `latency`. */
const startWatch = (latency: number) => {
  const { clock } = openSimulation({ topics: [], groups: [] })
  const log: string[] = []
  const onEvent = (event: ProtectEvent) => {
    if (event.type === 'protect.note' && event.level !== 'detail') log.push(spellCommands(event.text))
  }
  const status = new ProtectStatus(clock, onEvent)
  status.moment = { at: clock.now(), backup: 'last' }
  const store = {
    location: 's3://backups',
    requests: 0,
    error: null as Error | null,
    head: (_: string, signal: AbortSignal) => {
      store.requests += 1
      return clock.sleep(latency, signal).then(() => (store.error === null ? null : Promise.reject(store.error)))
    },
  }
  const stopping = new AbortController()
  const watching = watchStore({ store, clock, every: seconds(10) }, status, stopping.signal)
  const why = () => spellCommands(judgeProtection(status, clock.now(), seconds(30)).why)
  const stop = () => {
    stopping.abort()
    return watching
  }
  return { clock, status, store, log, why, stop }
}

it('names a hung store in the log and in the health check, also during a full backup, until it answers', async () => {
  const { clock, status, log, why, stop } = startWatch(seconds(50))
  status.runningFull = 'full_backup_1'
  await clock.sleep(seconds(31))
  expect(why()).toBe('the last restorable moment is 31 s old; s3://backups has not answered for 10 s')

  await clock.sleep(seconds(37))
  expect(why()).toContain('kdr is writing full_backup_1')
  await stop()
  expect(log).toEqual(['store: s3://backups has not answered for 10 s', 'store: works again after 40 s'])
})

it('asks nothing while the backups are on time, and raises no alarm while a busy store answers', async () => {
  const { clock, store, log, stop } = startWatch(seconds(8))
  await clock.sleep(seconds(14))
  expect(store.requests).toBe(0)

  await clock.sleep(seconds(300))
  await stop()
  expect(store.requests).toBeGreaterThan(20)
  expect(log).toEqual([])
})

it('neither replaces nor clears an error of the store', async () => {
  const { clock, status, why, stop } = startWatch(seconds(25))
  status.setProblem('store', 'access denied')
  await clock.sleep(seconds(60))
  await stop()
  expect(why()).toContain('access denied')
})

it('does not take a request that has timed out for a store that works again', async () => {
  const { clock, store, log, why, stop } = startWatch(seconds(25))
  store.error = new Error('the request timed out')
  await clock.sleep(seconds(45))
  expect(why()).toContain('the request timed out')
  await clock.sleep(seconds(60))
  expect(log).toEqual(['store: s3://backups has not answered for 10 s'])

  store.error = null
  await clock.sleep(seconds(15))
  await stop()
  expect(log.slice(1)).toEqual([expect.stringContaining('store: works again')])
})

it('ends its alarm after a new backup, even if its own request keeps failing', async () => {
  const { clock, status, store, stop } = startWatch(seconds(12))
  store.error = new Error('access denied')
  await clock.sleep(seconds(35))
  expect(status.problems.has('store')).toBe(true)

  status.moment = { at: clock.now(), backup: 'next' }
  await clock.sleep(seconds(10))
  await stop()
  expect(status.problems.has('store')).toBe(false)
})
