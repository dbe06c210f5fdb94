// Prepares the run that keeps the volumes of a namespace or of claims that are being deleted. It must end before the
// pods do, so it waits for nothing that it can do without: no broker, no backup store, and no lock.
import type { VolumeDeletion } from '../model/volume-deletion.ts'
import type { RunLock } from '../ports/run-store.ts'
import { buildKeepVolumesRunbook } from '../scenarios/keep-volumes/runbook.ts'
import type { KeepVolumesPlan } from './requests.ts'
import type { PreparedRun, RunScope } from './run.ts'
import { createUnheldLock, type LocalState } from './world.ts'

/**
 * No Lease can be created in a namespace that is being deleted. None is needed: the change is the same whoever makes
 * it, and disturbs no other run.
 */
const withoutLocking = (lock: RunLock, actor: LocalState['actor']): RunLock => ({
  covers: lock.covers,
  inspect: (target) => lock.inspect(target),
  acquire: async (_, run) => createUnheldLock(actor, run),
})

export const prepareKeepVolumes = async (
  scope: RunScope,
  plan: KeepVolumesPlan,
): Promise<PreparedRun<VolumeDeletion>> => {
  const { ports } = scope
  const opened = scope.keep(await ports.openWorld(scope.access))
  // The identity is read only once, and may stay unread: the namespace can go at any moment, and its volumes outlast it.
  const unread = await opened.observe([], null, ports.interrupt.signal)
  const survey = { ...unread, target: { ...unread.target, cluster: opened.name } }
  const world = {
    ...opened,
    ports: { ...opened.ports, platform: { ...opened.ports.platform, identity: async () => survey.target } },
    observe: async () => survey,
    lock: withoutLocking(opened.lock, ports.localState.actor),
  }
  return {
    world,
    session: await scope.openSession(world, plan),
    runbook: buildKeepVolumesRunbook(),
    options: plan.deletion,
    need: null,
    skipsBaseline: true,
    overrides: { notifier: null },
  }
}
