// Handles the services of a Compose project other than the cluster's nodes. It finds out which of them run now, which a
// rebuild starts, and which it only mentions to the operator.
import { compact, unique } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { shellQuote } from '../../model/escaping.ts'
import type { DeploymentPlan } from '../../model/rebuild.ts'
import { keepsClusterData } from '../system/platforms.ts'
import { type DockerRebuild, hasFinished, prepareDockerApplication, wasIdleAtBackup } from './applications.ts'
import { type ComposeService, listVisibleServices } from './compose.ts'
import { isContainerUp, listProjectContainers } from './containers.ts'
import { readRebuildMarkers } from './rebuild-markers.ts'
import type { ComposeSnapshot } from './volumes.ts'

/**
 * Returns the services that run, in alphabetical order. An application that kdr has stopped for a rebuild counts too.
 */
export const listRunningServices = async (
  { engine, project }: DockerRebuild,
  signal: AbortSignal,
): Promise<readonly string[]> => {
  const [containers, { held }] = await Promise.all([
    listProjectContainers(engine, project, signal),
    readRebuildMarkers(engine, project, signal),
  ])
  const running = containers.filter(isContainerUp).map(({ service }) => service)
  return unique([...running, ...held.map(({ application }) => application)]).sort()
}

/** Creates and starts a service that has no container, after the services that it depends on. */
export const startComposeService = async (context: DockerRebuild, name: string, signal: AbortSignal): Promise<void> => {
  await prepareDockerApplication(context, name, signal)
  const { services, containers } = await context.readSnapshot(signal)
  if (!services.known) throw new KdrError(`cannot start ${name}: ${services.why}`, { code: 'start-failed' })
  const scale = services.value.find(({ service }) => service === name)?.scale
  await context.getCompose(context.project, []).up(name, containers, signal, scale)
}

const describeWithProfiles = ({ service, profiles }: ComposeService): string =>
  profiles.length === 0 ? service : `${service} (profile ${profiles.join(' or ')})`

type OtherServices = Pick<DeploymentPlan, 'stoppedServices' | 'servicesToStart' | 'idleServices' | 'followUps'>

/**
 * Decides what a rebuild does about each service that is not running. `compose` is the Compose command. The applications
 * in `held`, which kdr has stopped, are left out: kdr starts them itself, with their old restart policy.
 *
 * A service without a container is started if it ran at the backup, and is idle if it did not. Idle services are only
 * named to the operator. So are dormant ones, which are in a profile that the project does not use.
 */
export const planOtherServices = (
  { services, containers, dormant = [], rebuild, foreign }: ComposeSnapshot,
  held: readonly string[],
  compose: string,
): OtherServices => {
  const getContainers = ({ service }: ComposeService) => containers.filter((each) => each.service === service)
  const down = listVisibleServices(services).filter(
    (each) =>
      !keepsClusterData(each) &&
      !held.includes(each.service) &&
      !getContainers(each).some((container) => container.status === 'running' || hasFinished(container)),
  )
  const withoutContainer = down.filter((each) => getContainers(each).length === 0)
  const idle = withoutContainer.filter(({ service }) => wasIdleAtBackup(service, rebuild))
  const names = down.filter((each) => !idle.includes(each)).map(({ service }) => service)
  const toStart = withoutContainer.map(({ service }) => service).filter((name) => rebuild?.running?.includes(name))

  const formatUp = (some: readonly string[]) => `${compose} up -d --no-recreate ${some.map(shellQuote).join(' ')}`

  const notStarted = [...idle, ...dormant].map(describeWithProfiles)
  const backupHasList = Boolean(rebuild?.running)

  const defined = [...listVisibleServices(services), ...dormant, ...containers]
    .map(({ service }) => service)
    .concat([...(foreign ?? [])])
  // A name with a slash is a service of another project, which these files cannot define.
  const notInFiles = (rebuild?.running ?? []).filter(
    (name) => !defined.includes(name) && !held.includes(name) && !name.includes('/'),
  )
  const followUps = compact([
    !backupHasList &&
      notStarted.length > 0 && {
        text: `start those of these services that you need; the backup does not say which ran: ${notStarted.join(', ')}`,
        command: formatUp(['SERVICE']),
      },
    notInFiles.length > 0 && {
      text: `start ${notInFiles.join(', ')}, which ran at the backup but kdr does not find in the compose files`,
      command: null,
    },
  ])

  return {
    ...(names.length > 0 && { stoppedServices: { names, advice: `to start them: ${formatUp(names)}` } }),
    ...(toStart.length > 0 && { servicesToStart: toStart }),
    ...(backupHasList && notStarted.length > 0 && { idleServices: notStarted }),
    ...(followUps.length > 0 && { followUps }),
  }
}
