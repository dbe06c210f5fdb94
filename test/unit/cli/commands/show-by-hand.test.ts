// A recovery of a cluster of which kdr reaches only Kafka: steps for a person, and no change.
import { expect, it } from 'vitest'
import { renderScenarioPage } from '../../../../src/cli/commands/show.ts'
import type { Invocation } from '../../../../src/cli/invocation.ts'
import { openSimulatedWorld } from '../../../../src/cli/wiring/labs.ts'
import { openNoPlatform, withKafkaNodeList } from '../../../../src/cli/wiring/no-platform.ts'
import type { World } from '../../../../src/operations/world.ts'
import { SCENARIOS } from '../../../../src/scenarios/index.ts'
import { createSurveyTaker } from '../../../../src/survey/observe.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

const reach = async (broken: boolean): Promise<World> => {
  const { world, faults } = await openSimulatedWorld({ seed: 1, mode: 'kraft', cluster: 'far:9092' })
  const signal = AbortSignal.timeout(10_000)
  if (broken) await faults.inject('kill-broker', { broker: 3 }, signal)
  const { endpoints, settings } = world
  await world.ports.clock.sleep(30_000, signal)
  const platform = withKafkaNodeList(
    { ...openNoPlatform('far:9092', endpoints), dial: world.ports.platform.dial },
    world.ports.kafka,
  )
  const ports = { ...world.ports, platform, coordination: null }
  const observe = createSurveyTaker(ports, { endpoints, zookeeper: [], deadline: 8000 })
  return {
    ...world,
    ports,
    observe,
    settings: { ...settings, platform: { kind: 'none' } },
    flags: ['--bootstrap', 'far:9092'],
  }
}

it.each(SCENARIOS)(
  'prints the manual steps of $id if kdr has no platform through which to control the nodes',
  async (entry) => {
    const terminal = {
      format: 'text',
      err: () => {},
      redact: (text: string) => text,
    }
    const interruption = { signal: NO_ABORT, cause: () => null }
    const invocation = {
      args: [entry.id],
      options: {},
      globals: {},
      env: { HOME: '/nonexistent' },
      terminal,
      interruption,
    } as unknown as Invocation
    const page = await renderScenarioPage(invocation, await reach(true), entry)
    expect(page).toContain(`# ${entry.title}`)
    expect(page.match(/^## \d+\. /gm)).toHaveLength(entry.outline.length)
    expect(page).not.toMatch(/^kdr recover/m)
  },
)
