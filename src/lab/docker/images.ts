// Chooses the images of a lab in Docker. kdr takes the first of these that exists:
//
// 1. The image that an environment variable names.
// 2. Confluent's image, if the engine already has it.
// 3. An image that kdr builds, so that it need not pull any.
//
// A recipe is a folder in deploy/ with the script that builds such an image. That of Kafka (deploy/lab-image) uses this
// machine's Java and shell tools, and jars from Maven. That of the registry and the application (deploy/registry-image)
// uses this machine's Node and kdr itself.
import { createHash } from 'node:crypto'
import { mkdtempSync, readdirSync, readFileSync, realpathSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { type DockerEngine, onEngineStatus } from '../../adapters/docker/engine.ts'
import { runProgram, runProgramOrThrow, startProgram } from '../../adapters/system/programs.ts'
import { KdrError } from '../../errors.ts'
import { advise, type Message, shellLine } from '../../model/advice.ts'
import type { LabService, LabVersion } from '../../model/lab.ts'
import { INSTALL_PATHS } from '../installed.ts'
import { ensureKafkaJars, type LabTask, requireJava } from '../kafka-runtime.ts'
import type { LabUpOptions } from '../setup-claims.ts'
import type { KafkaRelease } from '../versions.ts'

const RECIPE_LABEL = 'kdr.recipe'

/** Reads the labels of an image. Returns null if the engine has no such image. */
const readImageLabels = async (
  { docker, call }: DockerEngine,
  image: string,
  signal: AbortSignal,
): Promise<Readonly<Record<string, string>> | null> => {
  const inspecting = call(`look at image ${image}`, signal, (abortSignal) =>
    docker.getImage(image).inspect({ abortSignal } as object),
  )
  return inspecting.then(({ Config }) => Config?.Labels ?? {}, onEngineStatus(404))
}

/** Imports a folder as the file system of a new image. `stamp` is the recipe's checksum, which becomes a label. */
const importRootFolder = async (
  { docker, call }: DockerEngine,
  root: string,
  image: string,
  stamp: string,
  signal: AbortSignal,
): Promise<void> => {
  const [repo, tag] = image.split(':')
  const changes = [
    'ENV LANG=C.UTF-8 PATH=/usr/bin',
    'USER 1000:1000',
    'WORKDIR /home/appuser',
    'ENTRYPOINT ["/usr/bin/run"]',
    `LABEL ${RECIPE_LABEL}=${stamp}`,
  ]
  const { child, exit } = await startProgram(
    'tar',
    ['-C', root, '--owner=0', '--group=0', '--numeric-owner', '-c', '.'],
    { signal },
  )
  const response = await call(`import ${image}`, signal, (abortSignal) =>
    docker.importImage(child.stdout, { repo, tag, changes, abortSignal } as object),
  )
  // The import is finished only when the engine's response has ended.
  await new Promise<void>((resolve, reject) => response.resume().once('end', resolve).once('error', reject))
  if ((await exit).code !== 0) throw new KdrError(`cannot pack the files of ${image}`, { code: 'image-not-built' })
}

interface ImageRecipe {
  readonly image: string
  /** The recipe's folder. Its script `rootfs` writes the files of the image. */
  readonly folder: string
  /** A checksum of the recipe's files, which the image gets as a label. */
  readonly stamp: string
  /** The image's sources, for the progress line. */
  readonly from: string
}

/** Whether the engine has the image, from this very recipe. */
const isImageCurrent = async (
  engine: DockerEngine,
  { image, stamp }: ImageRecipe,
  signal: AbortSignal,
): Promise<boolean> => (await readImageLabels(engine, image, signal))?.[RECIPE_LABEL] === stamp

/**
 * Builds an image from its recipe. `args` returns the arguments of the recipe's script `rootfs`. Throws
 * `image-not-built`.
 */
const buildImage = async (
  engine: DockerEngine,
  recipe: ImageRecipe,
  args: (root: string) => readonly string[],
  { progress, signal }: LabTask,
) => {
  const { image, folder, stamp, from } = recipe
  const root = mkdtempSync(join(tmpdir(), 'kdr-image-'))
  try {
    progress(`building ${image} from ${from} (once)`)
    const { code, error, stderr } = await runProgram(join(folder, 'rootfs'), args(root), { signal })
    signal.throwIfAborted()
    if (code !== 0)
      throw new KdrError(`building ${image} failed: ${stderr.slice(-400).trim() || (error?.message ?? code)}`, {
        code: 'image-not-built',
      })
    await importRootFolder(engine, root, image, stamp, signal)
  } finally {
    rmSync(root, { recursive: true, force: true })
  }
}

const KAFKA_RECIPE_FOLDER = join(INSTALL_PATHS.deploy, 'lab-image')
/** For the lab's own programs, a Schema Registry and an application. */
const PROGRAMS_RECIPE_FOLDER = join(INSTALL_PATHS.deploy, 'registry-image')

/** The Confluent Platform version with the same Kafka, as in the compose files. */
const CONFLUENT_VERSIONS: Readonly<Record<LabVersion, string>> = { '3.5': '7.5.3', '3.9': '7.9.0', '4': '8.1.0' }

interface LabImageRequest extends Pick<LabUpOptions, 'kafka' | 'cache' | 'kafkaHome'>, LabTask {
  readonly release: KafkaRelease
  readonly with: readonly LabService[]
}

/**
 * Computes a checksum of the recipe's files, so that kdr rebuilds an image that an earlier version of kdr has built.
 */
const computeRecipeChecksum = (release: KafkaRelease): string => {
  const hash = createHash('sha256').update(release.version)
  for (const name of readdirSync(KAFKA_RECIPE_FOLDER).sort())
    hash.update(name).update(readFileSync(join(KAFKA_RECIPE_FOLDER, name)))
  return hash.digest('hex').slice(0, 16)
}

const OWN_KAFKA_IMAGE = 'kdr-lab/kafka'

export const isOwnLabImage = (image: string): boolean => image.startsWith(`${OWN_KAFKA_IMAGE}:`)

const imageMissingError = (what: string, hint: Message): KdrError => new KdrError(what, { code: 'image-missing', hint })

/** Builds kdr's own image of Kafka, unless the engine has a current one, and returns its name. */
export const ensureKafkaImage = async (engine: DockerEngine, request: LabImageRequest): Promise<string> => {
  const { release, signal } = request
  const stamp = computeRecipeChecksum(release)
  const recipe = {
    image: `${OWN_KAFKA_IMAGE}:${release.version}`,
    folder: KAFKA_RECIPE_FOLDER,
    stamp,
    from: "this machine's Java and tools",
  }
  if (await isImageCurrent(engine, recipe, signal)) return recipe.image
  const pull = shellLine(`docker pull confluentinc/cp-kafka:${CONFLUENT_VERSIONS[request.kafka]}`)
  const hint = advise`Pull one: ${pull}; or name one in KDR_KAFKA_IMAGE`
  if (process.platform !== 'linux')
    throw imageMissingError(`there is no Kafka ${release.version} image, and kdr can build one only on Linux`, hint)
  const javaHome = dirname(dirname(realpathSync(await requireJava())))
  const jars = await ensureKafkaJars(release, request.cache, request.kafkaHome, request)
  await buildImage(engine, recipe, (root) => [release.version, jars, root, javaHome], request)
  return recipe.image
}

/** Builds the image of kdr's own Schema Registry and application, unless it is current, and returns its name. */
export const ensureProgramsImage = async (engine: DockerEngine, request: LabImageRequest): Promise<string> => {
  const { signal } = request
  // The recipe's own script computes a checksum of all files that it uses.
  const stamp = await runProgramOrThrow(
    process.execPath,
    [join(PROGRAMS_RECIPE_FOLDER, 'packages.mjs'), INSTALL_PATHS.root, 'stamp'],
    { signal },
  )
  const recipe = {
    image: 'kdr-lab/schema-registry:1',
    folder: PROGRAMS_RECIPE_FOLDER,
    stamp: stamp.trim(),
    from: "this machine's Node and kdr",
  }
  if (await isImageCurrent(engine, recipe, signal)) return recipe.image
  await buildImage(engine, recipe, (root) => [INSTALL_PATHS.root, root, process.execPath], request)
  return recipe.image
}

/**
 * Chooses every image that the lab needs, and builds those that are missing. Returns them by the names of the variables
 * in the compose files. Throws `image-missing`, `image-not-built`, and the errors of `ensureKafkaJars`.
 */
export const resolveLabImages = async (
  engine: DockerEngine,
  request: LabImageRequest,
): Promise<Readonly<Record<string, string>>> => {
  const { release, signal } = request
  const hasImage = async (image: string) => (await readImageLabels(engine, image, signal)) !== null
  const confluentImage = (name: string) => `confluentinc/cp-${name}:${CONFLUENT_VERSIONS[request.kafka]}`

  /** The build of kdr's Kafka image, which ZooKeeper and Connect share. It is null until one of them needs it. */
  let building: Promise<string> | null = null
  const buildKafkaOnce = (): Promise<string> => {
    building ??= ensureKafkaImage(engine, request)
    return building
  }

  const chooseImage = async (
    variable: string,
    name: string,
    fallback: () => Promise<string>,
  ): Promise<readonly [string, string]> => {
    const override = process.env[variable]
    if (override) return [variable, override]
    return [variable, (await hasImage(confluentImage(name))) ? confluentImage(name) : await fallback()]
  }

  const buildOwnProgram = (what: string, hint: Message): Promise<string> => {
    if (process.platform !== 'linux')
      throw imageMissingError(`there is no image of ${what}, and kdr can build one only on Linux`, hint)
    return ensureProgramsImage(engine, request)
  }
  const buildOwnRegistry = () =>
    buildOwnProgram(
      'Schema Registry',
      advise`${shellLine(`docker pull ${confluentImage('schema-registry')}`)}, or name an image in KDR_SCHEMA_REGISTRY_IMAGE`,
    )

  const imageByVariable = [await chooseImage('KDR_KAFKA_IMAGE', 'kafka', buildKafkaOnce)]
  if (release.mode === 'zookeeper')
    imageByVariable.push(await chooseImage('KDR_ZOOKEEPER_IMAGE', 'zookeeper', buildKafkaOnce))
  if (request.with.includes('kafka-connect'))
    imageByVariable.push(await chooseImage('KDR_CONNECT_IMAGE', 'kafka-connect', buildKafkaOnce))
  if (request.with.includes('schema-registry'))
    imageByVariable.push(await chooseImage('KDR_SCHEMA_REGISTRY_IMAGE', 'schema-registry', buildOwnRegistry))
  if (request.with.includes('application')) {
    const variable = 'KDR_APPLICATION_IMAGE'
    imageByVariable.push([
      variable,
      process.env[variable] ||
        (await buildOwnProgram('the application', `Start the lab without it, or name an image in ${variable}`)),
    ])
  }
  return Object.fromEntries(imageByVariable)
}
