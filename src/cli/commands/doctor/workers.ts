// Doctor's finding on Kubernetes: whether kdr may run itself there, and what its pods need.

import { KdrError } from '../../../errors.ts'
import { missingOf, missingRole } from '../../../judgement/plans/permissions.ts'
import { examined } from '../../../model/evidence.ts'
import type { Invocation } from '../../invocation.ts'
import { canSpare, lackWords } from '../../run/platform-permissions.ts'
import { RESOURCES } from '../../run/pods/pod.ts'
import { ACCOUNT } from '../../run/pods/setting.ts'
import { openJobsOf } from '../../wiring/open-jobs.ts'
import type { World } from '../../wiring/open-world.ts'
import { type Finding, finding, passOn } from './machine.ts'

const { requests, limits } = RESOURCES
const NEEDS = `each pod runs as service account ${ACCOUNT}, and asks for ${requests.cpu} CPU and ${requests.memory} of memory, at most ${limits.memory}`
const PRINTED = 'kdr readiness install workers prints the account, its Role and a network policy'

/** Empty if the cluster does not run on Kubernetes. */
export const workerFindings = async ({ env, interruption }: Invocation, { settings, ports, within }: World): Promise<readonly Finding[]> => {
  const jobs = await openJobsOf(settings, env)
  if (jobs === null) return []
  const [id, title] = ['in-cluster', 'Backups and restores in the cluster (--in-cluster)']
  try {
    const all = await jobs.permissions(ports.clock.deadline(within, interruption.signal))
    const missing = missingOf(all)
    const lack = missing.length === 0 ? '' : ', but it cannot see those that other machines have started'
    if (canSpare(missing))
      return [finding(id, title, false, passOn(examined(all.length - missing.length, 'permission')), `kdr may run Jobs there${lack}; ${NEEDS}; ${PRINTED}`)]
    const fix = `for --in-cluster, ask an administrator to apply this Role and to bind it; ${PRINTED}:\n${missingRole(missing).trimEnd()}`
    return [finding(id, title, false, 'FAIL', `${lackWords(missing)}; ${NEEDS}`, fix)]
  } catch (thrown) {
    interruption.signal.throwIfAborted()
    if (!(thrown instanceof KdrError)) throw thrown
    return [finding(id, title, false, 'UNKNOWN', `could not ask: ${thrown.message}`, thrown.hint ?? 'run kdr doctor again')]
  } finally {
    jobs.close()
  }
}
