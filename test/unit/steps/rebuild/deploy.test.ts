// Building a cluster again: the platform hears which disks are given up, and when every broker is registered.
import { describe, expect, it } from 'vitest'
import { isWriteTask } from '../../../../src/engine/task.ts'
import type { NodeOperator } from '../../../../src/model/node.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import type { DeployRequest } from '../../../../src/ports/platform.ts'
import type { WriteWorld } from '../../../../src/ports/world.ts'
import { applyDeployment, waitForNewBrokers, waitForNewQuorum } from '../../../../src/steps/rebuild/deploy.ts'
import { seconds } from '../../../../src/units.ts'
import { valueOr } from '../../../helpers/facts.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import {
  asKnown,
  changeNode,
  makeHealthySurvey,
  SURVEY_TIME,
  UNKNOWN_VALUE,
  withDeadBroker,
} from '../../../helpers/survey.ts'

const plan = { source: 'the start scripts', digest: 'a', changes: [] }
const step = applyDeployment([], { gone: [], goneNodes: ['/data/kafka1'] })

it('the deployment step tells the platform adapter which disks were lost, and lets it ask whether the brokers have registered', async () => {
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
  if (isWriteTask(step)) await step.act(world, plan, NO_ABORT)
  const [told] = all
  expect(told).toMatchObject({ digest: 'a', lost: ['/data/kafka1'] })
  expect(await told?.registered?.()).toBe(true)
  survey = withDeadBroker(makeHealthySurvey(), 2)
  expect(await told?.registered?.()).toBe(false)
  stop.abort()
  await expect(told?.registered?.()).rejects.toThrow()
})

it('does not finish the deployment step while the platform still has changes to apply', () => {
  const left = { what: 'lab.json', change: 'change' as const, diff: [] }
  expect(step.done({ ...makeHealthySurvey(), deployment: asKnown(plan) }, plan)).toMatchObject({ state: 'done' })
  expect(step.done({ ...makeHealthySurvey(), deployment: asKnown({ ...plan, changes: [left] }) }, plan)).toMatchObject({
    state: 'not-started',
  })
})

describe("rebuilt brokers that refuse kdr's login", () => {
  const REFUSED = asKnown('kafka-1:9092 refused the login')
  const surveyAt = (second: number, refusal: NonNullable<Survey['refusal']> = REFUSED): Survey => ({
    ...makeHealthySurvey(),
    takenAt: SURVEY_TIME + seconds(second),
    refusal,
  })

  describe.each([waitForNewQuorum(), waitForNewBrokers()])(
    "rebuilt brokers that refuse kdr's login in the step $id",
    (wait) => {
      /** The progress after the last of these surveys. */
      const follow = (...surveys: readonly Survey[]) => {
        const target = surveys.reduce<unknown>((before, now) => wait.track?.(now, before), { nodes: 6 })
        return wait.done(surveys.at(-1) as Survey, target)
      }

      it('are reported at once, and make the step fail after two minutes', () => {
        expect(follow(surveyAt(0))).toMatchObject({ detail: expect.stringContaining('refused the login') })
        expect(follow(surveyAt(0), surveyAt(119)).fatalReason).toBeUndefined()
        expect(follow(surveyAt(0), surveyAt(60, UNKNOWN_VALUE), surveyAt(120))).toMatchObject({
          fatalReason: expect.stringContaining('refused kdr for 2 min'),
          repair: expect.stringContaining('rebuildLogin'),
        })
      })

      it('let the step finish once they accept the login', () => {
        expect(follow(surveyAt(0), surveyAt(130, asKnown(null))).state).toBe('done')
      })

      it('do not make the step fail while a Kubernetes operator has yet to create the login', () => {
        const late = surveyAt(600)
        const name = valueOr(late.members, []).find(({ roles }) => roles.includes('broker'))?.name ?? ''
        const operated = changeNode(late, name, { operator: { name: 'Strimzi' } as NodeOperator })
        expect(follow(surveyAt(0), operated).fatalReason).toBeUndefined()
        expect(follow(surveyAt(0), operated)).toMatchObject({
          state: 'under-way',
          detail: expect.stringContaining('until Strimzi has created its login'),
        })
      })
    },
  )
})
