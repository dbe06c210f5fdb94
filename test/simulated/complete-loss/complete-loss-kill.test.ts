// kill -9 of kdr around every effect of a recovery from complete loss, then resume.
import { composeRebuild, openLostCluster } from '../complete-loss-setup.ts'
import { describeKillsAtChanges } from '../kill-and-resume.ts'
import type { Simulation } from '../simulation.ts'

const options = { mode: 'kraft', registries: 1 } as const
const template = await openLostCluster(options)
const { scenario, options: wanted, approver } = composeRebuild(template).deps

/** Every record and who it is of, without the time at which applications write. */
const recordsOf = ({ world }: Simulation): readonly string[] =>
  world
    .partitions()
    .filter(({ topic }) => !topic.internal && topic.name !== '_schemas')
    .map(({ topic, index, leader }) => {
      const log = world.log(leader, topic.name, index)
      return `${topic.name}-${index} from ${log.start}: ${log.records
        .slice(log.start)
        .map(({ key, value }) => `${key ?? value}`)
        .join()}`
    })
    .sort()

const effectsOf = ({ world }: Simulation) =>
  world.effects
    .filter(({ by, what }) => by === 'kdr' && (what === 'hold' || what === 'release'))
    .map(({ what, target }) => `${what} ${target}`)

describeKillsAtChanges([
  {
    name: 'complete loss in kraft',
    broken: async () => (await openLostCluster(options)).simulation,
    given: { scenario, options: wanted, approver },
    same: (simulation) => ({ records: recordsOf(simulation), applications: effectsOf(simulation) }),
  },
])
