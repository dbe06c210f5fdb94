// Building a cluster again: the platform hears which disks are given up, and when every broker is registered.
import { expect, it } from 'vitest'
import { isWriteStep } from '../../../../src/engine/step.ts'
import type { DeployRequest } from '../../../../src/ports/platform.ts'
import type { WriteWorld } from '../../../../src/ports/world.ts'
import { applyDeployment } from '../../../../src/steps/rebuild/deploy.ts'
import { asKnown, makeHealthySurvey, withDeadBroker } from '../../../helpers/survey.ts'

const plan = { source: 'the start scripts', digest: 'a', changes: [] }
const step = applyDeployment([], { gone: [], goneNodes: ['/data/kafka1'] })

it('passes on what the operator said, and asks Kafka for its brokers', async () => {
  let survey = makeHealthySurvey()
  const all: DeployRequest[] = []
  const builder = { deploy: async (_: unknown, building: DeployRequest) => void all.push(building) }
  const stop = new AbortController()
  const world = {
    survey: async () => survey,
    reportProgress: () => {},
    interruptSignal: stop.signal,
    change: { platform: { builder } },
  } as unknown as WriteWorld
  if (isWriteStep(step)) await step.act(world, plan, new AbortController().signal)
  const [told] = all
  expect(told).toMatchObject({ digest: 'a', lost: ['/data/kafka1'] })
  expect(await told?.registered?.()).toBe(true)
  survey = withDeadBroker(makeHealthySurvey(), 2)
  expect(await told?.registered?.()).toBe(false)
  stop.abort()
  await expect(told?.registered?.()).rejects.toThrow()
})

it('is not done while the platform has something left to do', () => {
  const left = { what: 'lab.json', change: 'change' as const, diff: [] }
  expect(step.done({ ...makeHealthySurvey(), deployment: asKnown(plan) }, plan)).toMatchObject({ state: 'done' })
  expect(step.done({ ...makeHealthySurvey(), deployment: asKnown({ ...plan, changes: [left] }) }, plan)).toMatchObject({
    state: 'not-started',
  })
})
