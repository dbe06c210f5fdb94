// The deadline of a survey grows with the cluster and while brokers answer pings, unless the operator chose it. Time is
// virtual.
import { describe, expect, it } from 'vitest'
import { STANDARD_ASPECTS } from '../../../src/model/survey.ts'
import type { ReadPorts } from '../../../src/ports/world.ts'
import { createSurveyTaker } from '../../../src/survey/observe.ts'
import { createTimeBudget, type SurveySettings } from '../../../src/survey/requests.ts'
import { type Millis, seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { withKafkaDelays } from '../../helpers/slow-ports.ts'
import { createSimulation } from '../../simulated/simulation.ts'

/** 4,000 partitions add 2 s to the deadline of 1 s. */
const [LARGE, DEADLINE] = [4000, seconds(1)]

const stage = (partitions: number, delays: Readonly<Record<string, Millis>>, more: Partial<SurveySettings> = {}) => {
  const simulation = createSimulation({
    seed: 1,
    mode: 'kraft',
    topics: [{ name: 'orders', partitions, configs: {} }],
    groups: [],
  })
  const ports: ReadPorts = withKafkaDelays(simulation.ports, delays)
  return {
    simulation,
    observe: createSurveyTaker(ports, { endpoints: simulation.endpoints, zookeeper: [], deadline: DEADLINE, ...more }),
  }
}

describe("the time limits for reading the cluster's state", () => {
  const settings = { endpoints: [], zookeeper: [], deadline: seconds(8) }
  const { clock } = createSimulation({ seed: 1, mode: 'kraft' })

  it('grow with the number of partitions at the last reading, and with the number that Metadata lists', () => {
    expect(createTimeBudget(clock, settings, 0).timeLeft('first')).toBeCloseTo(4400)
    const limits = createTimeBudget(clock, settings, 4000)
    expect(limits.timeLeft('first')).toBeCloseTo(5500)
    limits.setPartitionCount(24_000)
    expect(limits.timeLeft('first')).toBeCloseTo(11_000)
  })

  it('are extended only once by the delay of a late Metadata response, even if two responses arrive', async () => {
    const limits = createTimeBudget(clock, settings, 0)
    await clock.sleep(seconds(30))
    limits.setPartitionCount(0)
    limits.setPartitionCount(0)
    expect(limits.timeLeft('second')).toBeCloseTo(2000)
  })

  it('do not grow with the partitions if --timeout is given', () => {
    const limits = createTimeBudget(clock, { ...settings, fixed: true }, 50_000)
    limits.setPartitionCount(50_000)
    expect(limits.timeLeft('first')).toBeCloseTo(4400)
  })
})

describe('a slow Metadata request', () => {
  it.each([
    ['is waited for while brokers answer pings', { metadata: seconds(20) }, false, true],
    ['is given up if no broker answers pings', { metadata: seconds(20), ping: seconds(20) }, false, false],
    ['is given up after a minute', { metadata: seconds(70) }, false, false],
    ['is given up at --timeout', { metadata: seconds(2) }, true, false],
  ])('%s', async (_, delays, fixed, known) => {
    expect((await stage(3, delays, { fixed }).observe(['partitions'], null, NO_ABORT)).partitions.known).toBe(known)
  })
})

describe("slow reads of offsets and ACLs, without an earlier reading of the cluster's state", () => {
  it.each([
    ['are waited for if the cluster has many partitions', LARGE, false, true],
    ['time out if the cluster has few partitions', 3, false, false],
    ['time out at --timeout', LARGE, true, false],
  ])('%s', async (_, partitions, fixed, known) => {
    const { observe } = stage(partitions, { offsets: seconds(2), acls: seconds(2) }, { fixed })
    expect(await observe(['contents', 'rights'], null, NO_ABORT, undefined, ['orders'])).toMatchObject({
      contents: { known },
      rights: { known },
    })
  })
})

describe("a complete reading of the cluster's state", () => {
  it.each([
    ['gets more time if the previous reading found many partitions', LARGE, true],
    ['gets no more time if the previous reading found few partitions', 3, false],
  ])('%s', async (_, partitions, known) => {
    const { observe } = stage(partitions, { reassigning: seconds(1) })
    await observe(STANDARD_ASPECTS, null, NO_ABORT)
    expect((await observe(STANDARD_ASPECTS, null, NO_ABORT)).reassigning.known).toBe(known)
  })

  it('uses the shorter deadline for a first reading only once', async () => {
    const { observe } = stage(3, { reassigning: 300 }, { firstDeadline: 400 })
    expect((await observe(STANDARD_ASPECTS, null, NO_ABORT)).reassigning.known).toBe(false)
    expect((await observe(STANDARD_ASPECTS, null, NO_ABORT)).reassigning.known).toBe(true)
  })
})
