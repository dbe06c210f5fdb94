// Stores what kdr must remember while it rebuilds a Compose project. Each such marker is an empty volume with labels. A
// container's labels would not do, because they cannot change and are removed with it. A volume outlives the containers
// and kdr, and every kdr that reaches the engine can see it.
import { COMPOSE_PROJECT_LABEL } from './containers.ts'
import { type DockerEngine, onEngineStatus } from './engine.ts'

const MARKER_LABEL = 'kdr.dev/note'
const [HELD_LABEL, REPLICAS_LABEL, RESTART_LABEL] = ['kdr.dev/held', 'kdr.dev/replicas', 'kdr.dev/restart']

/** An application that kdr has stopped for the rebuild. */
export interface HeldAppMarker {
  readonly application: string
  /** How many of its containers were meant to run before the stop. */
  readonly count: number
  /** The application's restart policy before the stop, such as `on-failure:3`. */
  readonly restart: string
}

interface RebuildMarkers {
  readonly held: readonly HeldAppMarker[]
  /** True from the moment when kdr saw that all disks were empty, until all brokers are registered. */
  readonly rebuilding: boolean
}

export const isMarkerVolume = (labels: Readonly<Record<string, string>> | null | undefined): boolean =>
  labels?.[MARKER_LABEL] !== undefined

const parseReplicas = (text: string | undefined): number =>
  Number.isInteger(Number(text)) && Number(text) > 0 ? Number(text) : 1

export const readRebuildMarkers = async (
  { docker, call }: DockerEngine,
  project: string,
  signal: AbortSignal,
): Promise<RebuildMarkers> => {
  const filters = { label: [`${COMPOSE_PROJECT_LABEL}=${project}`, MARKER_LABEL] }
  const { Volumes: volumes } = await call(`read kdr's notes on ${project}`, signal, (abortSignal) =>
    docker.listVolumes({ filters, abortSignal }),
  )
  const all = (volumes ?? []).map(({ Labels: labels }) => labels ?? {})

  return {
    held: all.flatMap((labels) => {
      const application = labels[HELD_LABEL]
      return application === undefined
        ? []
        : [{ application, count: parseReplicas(labels[REPLICAS_LABEL]), restart: labels[RESTART_LABEL] ?? '' }]
    }),
    rebuilding: all.some((labels) => labels[MARKER_LABEL] === 'rebuilding'),
  }
}

/** Returns the name of a marker's volume. A key may have a slash, which Docker does not allow in that name. */
const formatMarkerName = (project: string, key: string): string => `${project}_kdr-${key.replaceAll('/', '.')}`

type MarkerLabels = Readonly<Record<string, string>>

/** Creates a marker. If it already exists, it is left unchanged. */
const writeRebuildMarker = async (
  { docker, call }: DockerEngine,
  project: string,
  key: string,
  labels: MarkerLabels,
  signal: AbortSignal,
): Promise<void> => {
  const volume = { Name: formatMarkerName(project, key), Labels: { [COMPOSE_PROJECT_LABEL]: project, ...labels } }
  await call(`note ${key} of ${project}`, signal, (abortSignal) => docker.createVolume({ ...volume, abortSignal }))
}

export const removeMarker = async (
  { docker, call }: DockerEngine,
  project: string,
  key: 'rebuilding' | `held-${string}`,
  signal: AbortSignal,
): Promise<void> => {
  const volume = docker.getVolume(formatMarkerName(project, key))
  await call(`remove the note ${key} of ${project}`, signal, (abortSignal) => volume.remove({ abortSignal })).catch(
    onEngineStatus(404),
  )
}

export const writeHeldMarker = (
  engine: DockerEngine,
  project: string,
  { application, count, restart }: HeldAppMarker,
  signal: AbortSignal,
): Promise<void> => {
  const labels = {
    [MARKER_LABEL]: 'held',
    [HELD_LABEL]: application,
    [REPLICAS_LABEL]: String(count),
    [RESTART_LABEL]: restart,
  }
  return writeRebuildMarker(engine, project, `held-${application}`, labels, signal)
}

export const writeRebuildingMarker = (engine: DockerEngine, project: string, signal: AbortSignal): Promise<void> =>
  writeRebuildMarker(engine, project, 'rebuilding', { [MARKER_LABEL]: 'rebuilding' }, signal)
