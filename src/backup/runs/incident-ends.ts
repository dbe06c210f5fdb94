// Reads and writes when a command on this machine last found a cluster healthy after a failure.
import { basename } from 'node:path'
import type { RunStore } from '../../ports/run-store.ts'
import type { Instant } from '../../units.ts'
import { toTeamLockName } from './team-lock.ts'

type Cluster = Parameters<typeof toTeamLockName>[0]

const toFileName = (cluster: Cluster): string => basename(toTeamLockName(cluster))

export const readHealthyAt = ({ incidentEnds }: RunStore, cluster: Cluster): Instant | null =>
  incidentEnds?.read(toFileName(cluster)) ?? null

export const writeHealthyAt = ({ incidentEnds }: RunStore, cluster: Cluster, at: Instant): void =>
  incidentEnds?.write(toFileName(cluster), at)
