// Replaces the controller of a ZooKeeper cluster, where one of the brokers has that role. If the controller has stopped
// doing its work, kdr deletes its znode. The brokers then elect a new controller, which reads everything from ZooKeeper
// again. No broker is stopped.
import { act, type Task } from '../../engine/task.ts'
import { hasQuorumGuard } from '../../judgement/guards/start-stop.ts'
import { getZooKeeperView } from '../../judgement/survey-views.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import { CONTROLLER_ZNODE } from '../../model/formats/zookeeper-data.ts'
import { known } from '../../model/known.ts'
import { seconds } from '../../units.ts'
import type { QuorumTaskInputs } from './failed-quorum.ts'

interface StalledController {
  /** A value that changes with each election of a controller, and so identifies the stalled one. */
  readonly election: string
  /** The full path of its znode. */
  readonly path: string
}

const describeUnreadStall = (why: string): string => `kdr cannot tell whether the controller acts: ${why}`

export const replaceStalledController = ({ failedQuorum }: QuorumTaskInputs): Task =>
  act<StalledController>({
    id: 'replace-controller',
    title: 'Make the brokers elect a controller that acts',
    brief: true,
    why: 'Only the controller elects leaders and changes ISRs. A restart of its broker would take down more replicas.',
    effect: 'change',
    aspects: ['members', 'brokers', 'coordination', 'partitions'],
    budget: { expected: seconds(5), scalesWithCluster: true },
    guards: [hasQuorumGuard()],
    resolve: async (world) => {
      const now = await world.survey()
      if (!hasFacts(now, 'coordination')) return explainUnread(now, 'coordination')
      const view = getZooKeeperView(now)
      // After a repair of the quorum, the controller's broker may be down. That must not delay its start.
      if (view?.stallUnread !== undefined && failedQuorum.value().broken.length === 0)
        return { unknown: describeUnreadStall(view.stallUnread) }
      return view?.stalled === undefined
        ? { nothing: 'kdr sees no controller that has stopped acting' }
        : { target: { election: view.stalled.election, path: `${view.chroot ?? ''}${CONTROLLER_ZNODE}` } }
    },
    preview: ({ path }, commands) => ({
      sentence: `delete ${path} in ZooKeeper`,
      changes: ['the brokers elect a controller, which gives leaders to the partitions that wait for one'],
      commands: [commands.kafka('zookeeper-shell', ['delete', CONTROLLER_ZNODE])],
    }),
    act: async ({ change }, _, signal) => {
      if (change.coordination === undefined) throw new Error('this cluster has no ZooKeeper')
      await change.coordination.deleteController(signal)
    },
    expect: (now) => {
      const view = getZooKeeperView(now)
      if (view === null) return now
      const { stalled: _, ...acting } = view
      return { ...now, coordination: known(acting, 'projected') }
    },
    done: (now, { election }) => {
      const view = getZooKeeperView(now)
      if (view?.controller.known !== true) return { state: 'unknown', detail: 'the controller could not be read' }
      if (view.stallUnread !== undefined) return { state: 'unknown', detail: describeUnreadStall(view.stallUnread) }
      if (view.stalled?.election === election) return { state: 'not-started', detail: view.stalled.because }
      const controller = view.controller.value
      // The task is done once there is a controller. The verification at the end of the run shows whether it works.
      return controller === null
        ? { state: 'under-way', detail: 'the brokers have not elected a controller yet' }
        : { state: 'done', detail: `broker ${controller} is the controller` }
    },
  })
