// Reads and writes `lab.json` of a lab in Docker, which names its compose project, its engine and its compose file. It
// holds no container ids, because kdr finds containers by compose's labels.
import { readFileSync, statSync } from 'node:fs'
import * as v from 'valibot'
import type { DockerEndpoint } from '../../adapters/docker/endpoint.ts'
import { replaceFileAtomically } from '../../adapters/system/state-folder.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import { advise, kdr } from '../../model/advice.ts'

/** The compose service of a lab's application. */
export const DOCKER_APP_SERVICE = 'app1'

const LAB_FILE_VERSION = 'kdr/docker-lab/1'
const TextSchema = v.pipe(v.string(), v.minLength(1))
const AddressSchema = v.pipe(TextSchema, v.regex(/:\d+$/, 'must be host:port'))

const DockerLabFileSchema = v.object({
  schema: v.literal(LAB_FILE_VERSION),
  name: TextSchema,
  /** Compose's project name. */
  project: TextSchema,
  /** As in DOCKER_HOST; null: chosen by `context`, else by the environment. */
  host: v.nullable(TextSchema),
  context: v.nullable(TextSchema),
  /** Kafka's version, `3.5.2`. */
  kafka: TextSchema,
  mode: v.picklist(['zookeeper', 'kraft']),
  /** Compose files with every variable filled in. */
  files: v.pipe(v.array(TextSchema), v.minLength(1)),
  bootstrap: v.array(AddressSchema),
  zookeeper: v.array(AddressSchema),
  /** Address of its application; left out: it has none. */
  application: v.optional(AddressSchema),
  /** The kdr process that is still setting the lab up, or null once the lab is complete. */
  settingUp: v.nullable(v.object({ pid: v.number(), start: v.string() })),
})

export type DockerLabFile = v.InferOutput<typeof DockerLabFileSchema>

/** A project and its engine, for `openDocker`. */
export type DockerLabLocation = Pick<DockerLabFile, 'project' | 'host' | 'context'>

/** Stores the engine that was found: by its host, or by its context where only the context has the certificates. */
export const toDockerLabLocation = (project: string, { host, certs, context }: DockerEndpoint): DockerLabLocation =>
  certs !== null && context !== null ? { project, host: null, context } : { project, host, context: null }

/** Whether the state file belongs to a Docker lab, even if it is damaged. False when there is no such file. */
export const isDockerLab = (stateFile: string): boolean =>
  statSync(stateFile, { throwIfNoEntry: false })?.isFile() === true &&
  readFileSync(stateFile, 'utf8').includes(LAB_FILE_VERSION)

/** Reads and checks `lab.json`. Throws `state-file-invalid` (a usage error) if it is damaged. */
export const readDockerLab = (stateFile: string): DockerLabFile => {
  try {
    return v.parse(DockerLabFileSchema, JSON.parse(readFileSync(stateFile, 'utf8')))
  } catch (cause) {
    const hint = advise`Remove the lab: ${kdr('lab', 'down', '--name', 'NAME')}`
    throw new KdrError(`${stateFile} does not describe a lab in Docker: ${errorMessage(cause)}`, {
      code: 'state-file-invalid',
      exit: 'usage',
      hint,
      cause,
    })
  }
}

export const writeDockerLab = (stateFile: string, lab: Omit<DockerLabFile, 'schema'>): void =>
  replaceFileAtomically(stateFile, `${JSON.stringify({ schema: LAB_FILE_VERSION, ...lab }, null, 2)}\n`)

/**
 * Returns the compose project of a lab. Compose allows only lower case, and the prefix tells a lab's project from
 * others.
 */
export const toLabProjectName = (name: string): string => `kdr-${name.toLowerCase().replaceAll('.', '-')}`
