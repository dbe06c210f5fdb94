// Saves on this machine when kdr has found every broker of a cluster stopped, so that a later rebuild can end the lost
// period there.
import * as v from 'valibot'
import { systemClock } from '../../adapters/system/clock.ts'
import { openStateFiles } from '../../adapters/system/run-store.ts'
import { brokerFindingSchema } from '../../backup/saved-location.ts'
import { resolveStateDir } from '../../config/load.ts'
import { type BrokerFinding, toBrokerFinding } from '../../model/broker-stop.ts'
import type { PlatformLocation } from '../../model/location.ts'
import type { ChosenCluster } from '../../operations/world.ts'
import type { PlatformReader } from '../../ports/platform.ts'
import type { Invocation } from '../invocation.ts'
import { isRecognisable } from './sightings.ts'

const MAX_FINDINGS = 200

export const openFindings = (env: Invocation['env'], cluster: string) => {
  const [files, name] = [openStateFiles<unknown>(`${resolveStateDir(env)}/brokers`), encodeURIComponent(cluster)]
  const read = (): readonly BrokerFinding[] => v.parse(v.fallback(v.array(brokerFindingSchema), []), files.read(name))
  // A running broker voids every earlier finding.
  const add = (finding: BrokerFinding) =>
    files.write(name, [...(finding.isStopped ? read() : []), finding].slice(-MAX_FINDINGS))
  return { read, add }
}

export const toPlace = (location: PlatformLocation | undefined) =>
  location && isRecognisable(location) ? location : null

/** Wraps the list of a configured cluster's nodes, and records on this machine whether any broker runs. */
export const withBrokerFindings = (
  members: PlatformReader['members'],
  { name, kind }: Pick<ChosenCluster, 'name' | 'kind'>,
  location: PlatformLocation | undefined,
  { env, options }: Invocation,
): PlatformReader['members'] => {
  if (kind !== 'config' || ('dryRun' in options && options.dryRun === true)) return members
  let wasStopped: boolean | undefined
  return async (signal) => {
    const nodes = await members(signal)
    const finding = toBrokerFinding(nodes, toPlace(location), systemClock.now())
    if (finding === null || finding.isStopped === wasStopped) return nodes
    wasStopped = finding.isStopped
    try {
      openFindings(env, name).add(finding)
    } catch {
      // A diagnosis must also work with a read-only home folder.
    }
    return nodes
  }
}
