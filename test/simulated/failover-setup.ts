// Moves that must succeed on a simulated pair, as the beginning of a test.
import { expect } from 'vitest'
import { seconds } from '../../src/units.ts'
import { SimPair, type SimPairOptions } from './pair.ts'
import { readLog } from './pair-mirror.ts'

export const NO_SKIP = { billing: [], audit: [] }
export const RECOVERED = { outcome: 'recovered', exit: 'ok' }
export const openPair = (options?: SimPairOptions) => new SimPair(options).warmUp()

export const failOver = async (options?: SimPairOptions) => {
  const pair = await (await openPair(options)).losePrimary()
  const result = await pair.run('failover')
  expect(result, result.why).toMatchObject(RECOVERED)
  await pair.wait(seconds(6))
  return { pair, result }
}

export const failBack = async (pair: SimPair, options?: Parameters<SimPair['run']>[1]) => {
  await pair.returnPrimary()
  const result = await pair.run('failback', options)
  expect(result, result.why).toMatchObject(RECOVERED)
  return result
}

export const listLatestPrices = (pair: SimPair, alias: 'a' | 'b') =>
  new Map(readLog(pair[alias], 'prices').map(({ key, value }) => [String(key), String(value)]))
