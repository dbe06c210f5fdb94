// The simulated platform records no stop times. This file adds them, as Docker and Kubernetes have them.
import { isKnownAs, known } from '../../src/model/known.ts'
import type { ClusterNode } from '../../src/model/node.ts'
import type { Clock } from '../../src/ports/clock.ts'
import type { PlatformReader } from '../../src/ports/platform.ts'

/** From now on, the platform says that every node that does not run has stopped at this moment, which is returned. */
export const reportStopTimes = (ports: { clock: Clock; platform: PlatformReader }, more: Partial<ClusterNode> = {}) => {
  const [stoppedAt, { members }] = [ports.clock.now(), ports.platform]
  const withStopTimes: typeof members = async (...args) =>
    (await members(...args)).map((node) =>
      isKnownAs(node.state, 'running') ? node : { ...node, stoppedAt, restarts: known(0, 'test'), ...more },
    )
  Object.assign(ports.platform, { members: withStopTimes })
  return stoppedAt
}
