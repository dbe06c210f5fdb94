// Predicts which applications kdr would start if it had to rebuild the Compose project on an empty Docker engine. That
// can differ from what runs now, because a rebuild knows only the Compose files and the backup.

import { advise, kdr } from '../../model/advice.ts'
import { mapKnown } from '../../model/known.ts'
import type { ApplicationForecast, RebuildObstacle, RebuildQuery } from '../../model/rebuild.ts'
import {
  type DockerRebuild,
  findClientServices,
  isIdleClient,
  listBrokerAddresses,
  listServices,
} from './applications.ts'
import { type ComposeService, listVisibleServices, resolveComposeFiles } from './compose.ts'
import { isContainerUp } from './containers.ts'
import { type IdentitySettings, ProjectIdentifier } from './identity/identifier.ts'
import { listRunningServices } from './other-services.ts'
import { createServiceSelector, type ProjectBackups } from './profiles.ts'

const explainNotStarted = (name: string, defined: readonly ComposeService[]): RebuildObstacle =>
  defined.some(({ service }) => service === name)
    ? {
        why: `a rebuild would not start ${name}: the newest backup does not say that it runs`,
        fix: advise`make a new backup: ${kdr('backup', 'create')}`,
      }
    : {
        why: `a rebuild would not start ${name}: kdr does not find it in the deployment files`,
        fix: 'add the missing compose files and env files to deployment in the configuration',
      }

/**
 * Returns the applications that a rebuild would start, and an obstacle for each running one that it would miss. If kdr
 * can read no backup, it assumes that the next backup will record the services that run now.
 */
export const forecastComposeApplications = async (
  context: DockerRebuild,
  settings: IdentitySettings & { readonly backups?: ProjectBackups },
  { applications: named, deployment }: RebuildQuery,
  signal: AbortSignal,
): Promise<ApplicationForecast> => {
  const { engine, project } = context
  const snapshot = await context.readSnapshot(signal)
  const compose = context.getCompose(project, deployment.flatMap(resolveComposeFiles))
  const inFiles = await compose.readServices(snapshot.containers, signal)
  const defined = mapKnown(inFiles, (all) => all.filter(({ service }) => !snapshot.foreign?.has(service)))

  const backup = await settings.backups?.readNewest(listBrokerAddresses(listServices(snapshot, project)))
  const runningNow = snapshot.containers.some(isContainerUp) ? await listRunningServices(context, signal) : null
  const running = backup ? backup.running : runningNow

  // A new identifier is needed, because the project's own remembers what it has learned from the running containers.
  const identifier = new ProjectIdentifier(engine, settings)
  const selector = createServiceSelector(project, identifier)
  selector.useForRebuild({ running, named })
  // `afterLoss` is the project as a rebuild would find it: the Compose files, and no container.
  const afterLoss = { ...snapshot, ...(await selector.select([], defined, signal).finally(() => identifier.close())) }
  const clients = await findClientServices(afterLoss, project, named, signal)
  const names = clients.filter((client) => !isIdleClient(client, afterLoss)).map(({ name }) => name)

  const isStarted = (name: string) =>
    names.includes(name) ||
    (running?.includes(name) && listVisibleServices(afterLoss.services).some(({ service }) => service === name))

  const missed = (await findClientServices(snapshot, project, named, signal)).filter(
    ({ name, containers }) => containers.some(isContainerUp) && !isStarted(name),
  )
  return { names, obstacles: missed.map(({ name }) => explainNotStarted(name, listVisibleServices(defined))) }
}
