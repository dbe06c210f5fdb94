// What the steps about a broker make of surveys: facts that changed since the decision change the step.

import { describe, expect, it } from 'vitest'
import type { Task, WriteTask } from '../../../../src/engine/task.ts'
import { unfoldLogLine } from '../../../../src/model/formats/log-lines.ts'
import { unknown } from '../../../../src/model/known.ts'
import type { Diagnosis, Survey } from '../../../../src/model/survey.ts'
import type { PlatformCommands } from '../../../../src/ports/platform.ts'
import type { ReadWorld, WriteWorld } from '../../../../src/ports/world.ts'
import { watchArrivals } from '../../../../src/steps/brokers/arrivals.ts'
import {
  checkBrokerRejoined,
  findRepairQuestion,
  startFailedBroker,
  waitForBrokerRejoin,
} from '../../../../src/steps/brokers/start.ts'
import { stopFailedBroker, waitForRegistrationExpiry } from '../../../../src/steps/brokers/stop.ts'
import { type FailedBroker, resolveFailedBroker } from '../../../../src/steps/outage/failed-broker.ts'
import { createReplicaDisks } from '../../../../src/steps/replicas/replica-disks.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import {
  asKnown,
  changeBroker,
  changeNode,
  changeVolume,
  makeHealthySurvey,
  withKilledBroker,
} from '../../../helpers/survey.ts'

const decided: FailedBroker = {
  broker: 2,
  member: 'kafka2',
  uid: 'kafka2@1',
  because: 'it was hung',
  healthy: false,
  wasSilent: false,
  verdict: 'single-broker',
}
const from = {
  from: { step: {} as Task, value: () => decided, valueOrNull: () => decided },
  disks: createReplicaDisks(() => [decided]),
}

/** Resolves the step on a cluster that never changes. Time passes only while the step sleeps. */
const resolve = (step: Task, survey: Survey) => {
  let elapsed = 0
  const sleep = async (duration: number): Promise<void> => {
    elapsed += duration
  }
  const world = { survey: async () => survey, clock: { monotonic: () => elapsed, sleep }, reportProgress: () => {} }
  return step.resolve(world as unknown as ReadWorld)
}
const paused = (survey: Survey): Survey => changeNode(survey, 'kafka2', { state: asKnown('paused') })

describe('a broker that was diagnosed as hung', () => {
  const uid = (survey: Survey): Survey => changeNode(survey, 'kafka2', { uid: asKnown('kafka2@1') })

  it('is stopped if it is still hung', async () => {
    expect(await resolve(stopFailedBroker(from), uid(paused(makeHealthySurvey())))).toMatchObject({
      target: { member: 'kafka2', uid: 'kafka2@1', status: 'hung' },
    })
  })

  it('is not restarted once it serves clients again', async () => {
    expect(await resolve(stopFailedBroker(from), uid(makeHealthySurvey()))).toMatchObject({
      nothing: expect.stringContaining('serves again'),
    })
    expect(await resolve(waitForRegistrationExpiry(from), uid(makeHealthySurvey()))).toHaveProperty('nothing')
    expect(await resolve(startFailedBroker(from), uid(makeHealthySurvey()))).toHaveProperty('nothing')
  })
})

describe('the start of a failed broker', () => {
  const stopped = (survey: Survey): Survey =>
    changeNode(survey, 'kafka2', { uid: asKnown(null), state: asKnown('stopped') })

  it('uses the current state of the disk, not the state at the diagnosis', async () => {
    const step = startFailedBroker(from)
    expect(await resolve(step, stopped(withKilledBroker(makeHealthySurvey(), 2)))).toMatchObject({
      target: { disk: 'intact' },
    })
    expect(
      await resolve(
        step,
        changeVolume(stopped(withKilledBroker(makeHealthySurvey(), 2)), 'kafka2', { state: asKnown('blank') }),
      ),
    ).toMatchObject({
      target: { disk: 'blank' },
    })
  })

  const died = changeNode(stopped(withKilledBroker(makeHealthySurvey(), 2)), 'kafka2', {
    signals: asKnown([
      {
        kind: 'fatal',
        line: '[2026-12-18 03:00:01,123] ERROR java.lang.SecurityException: /etc/kafka/jaas.conf (kafka.Kafka$)',
      },
    ]),
  })
  const later = changeNode(died, 'kafka2', {
    signals: asKnown([
      {
        kind: 'fatal',
        line: '[2026-12-18 03:09:59,999] ERROR java.lang.SecurityException: /etc/kafka/jaas.conf (kafka.Kafka$)',
      },
    ]),
  })
  const commands = { start: () => 'start' } as unknown as PlatformCommands
  const world = { change: { platform: { start: async () => {} } } } as unknown as WriteWorld

  it('asks whether the cause of the crash was repaired, if kdr cannot check that itself', async () => {
    const step = startFailedBroker(from) as WriteTask<unknown> & Task
    const found = await resolve(step, died)
    const preview = 'target' in found ? step.preview(found.target, commands) : null
    expect(preview?.sentence).toContain('was it repaired?')
    expect(preview?.changes[0]).toBe('it died of: java.lang.SecurityException: /etc/kafka/jaas.conf (kafka.Kafka$)')
  })

  it.each([
    '2026-12-18 03:00:01,123 ERROR Exiting Kafka due to fatal exception (kafka.Kafka$) [main]',
    '2026-12-18T03:00:01.123Z [ERROR] Exiting Kafka due to fatal exception (kafka.Kafka$) [main]',
    '[2026-12-18 03:00:01,123] ERROR Exiting Kafka due to fatal exception (kafka.Kafka$) [main]',
    ...unfoldLogLine(
      '{"timestamp":"2026-12-18T03:00:01.123Z","level":"ERROR","message":"Exiting Kafka due to fatal exception","logger":"kafka.Kafka$"}',
    ),
  ])(
    'leaves the timestamp out of the prompt about a crash, so that the prompt is the same after each crash: %s',
    (line) => {
      expect(
        findRepairQuestion(changeNode(died, 'kafka2', { signals: asKnown([{ kind: 'fatal', line }]) }), 2)?.line,
      ).toMatch(/^Exiting Kafka/)
    },
  )

  it('is not tried again within a multi-broker run if the broker has crashed again with the same error', async () => {
    const own = { ...from, from: { ...from.from, step: {} as Task } }
    const step = startFailedBroker({ ...own, arrivals: watchArrivals() }) as WriteTask<unknown> & Task
    const found = await resolve(step, died)
    if ('target' in found) await step.act(world, found.target, NO_ABORT)
    expect(await resolve(startFailedBroker({ ...own, arrivals: watchArrivals() }), later)).toMatchObject({
      nothing: expect.stringContaining('died again'),
      warning: 'followed-up',
    })
    // Alone, or in the next run, it is asked again.
    expect(await resolve(startFailedBroker(own), later)).toHaveProperty('target')
    expect(
      await resolve(
        startFailedBroker({ ...from, from: { ...from.from, step: {} as Task }, arrivals: watchArrivals() }),
        later,
      ),
    ).toHaveProperty('target')
  })

  it('is blocked while the old process is paused', async () => {
    expect(
      await resolve(
        startFailedBroker(from),
        changeNode(paused(makeHealthySurvey()), 'kafka2', { uid: asKnown('kafka2@1') }),
      ),
    ).toHaveProperty('blocked')
  })
})

describe('a restarted broker', () => {
  const anew = (survey: Survey): Survey =>
    changeNode(survey, 'kafka2', { uid: asKnown('kafka2@2'), restartPolicy: 'always' })

  it('does not count as rejoined while only the registration of its old process exists', async () => {
    const booting = changeBroker(anew(makeHealthySurvey()), 2, { registered: asKnown(true), reachable: asKnown(false) })
    expect(checkBrokerRejoined(booting, decided)).toMatchObject({
      state: 'under-way',
      detail: expect.stringContaining('perhaps by its old session'),
    })
    expect(await resolve(waitForBrokerRejoin(from), booting)).toHaveProperty('target')
    expect(checkBrokerRejoined(anew(makeHealthySurvey()), decided)).toMatchObject({ state: 'done' })
    expect(await resolve(waitForBrokerRejoin(from), anew(makeHealthySurvey()))).toHaveProperty('nothing')
  })
})

describe("the wait for a broker's old registration to expire", () => {
  const stopped = changeNode(withKilledBroker(makeHealthySurvey(), 2), 'kafka2', {
    uid: asKnown(null),
    state: asKnown('stopped'),
  })
  const longest = async (survey: Survey) => {
    const step = waitForRegistrationExpiry(from)
    const resolution = await resolve(step, survey)
    return 'target' in resolution ? step.minTimeout?.(resolution.target) : undefined
  }

  it("has a timeout that grows with the broker's zookeeper.session.timeout.ms", async () => {
    expect(await longest(stopped)).toBe(40_000)
    expect(
      await longest(
        changeNode(stopped, 'kafka2', { configured: asKnown({ 'zookeeper.session.timeout.ms': '300000' }) }),
      ),
    ).toBe(604_000)
  })
})

it('kdr says that a broker id does not exist only if it could read the replica assignments', () => {
  const resolve = (now: Survey) => resolveFailedBroker(now, { verdict: 'unknown' } as Diagnosis, { broker: 4 })
  expect(resolve(makeHealthySurvey())).toEqual({ blocked: 'there is no broker 4: the brokers are 1, 2, 3' })
  expect(resolve({ ...makeHealthySurvey(), partitions: unknown('timed out', 'Metadata') })).toMatchObject({
    unknown: 'kdr cannot find broker 4, and cannot read the replica lists: timed out',
  })
})
