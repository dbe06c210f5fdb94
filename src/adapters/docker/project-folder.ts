// Chooses the folder in which Compose resolves the relative paths of the deployment's files, such as `./data`. The
// deployment is often a copy of the project. Containers that mounted the copy would lose their data to the next
// `docker compose up` in the usual folder, so kdr uses the usual folder if it is complete.
//
// A backup may name any folder. So the folder must look like this project, and no Compose file or `.env` is taken from
// it. Nothing here changes or removes a file, or a folder that has one.
import {
  chmodSync,
  chownSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmdirSync,
  statSync,
} from 'node:fs'
import { basename, dirname, isAbsolute, join, relative, resolve } from 'node:path'
import { compact, joinTruncated, unique } from '../../collections.ts'
import { errorMessage, hasCode } from '../../errors.ts'
import { shellQuote } from '../../model/escaping.ts'
import type { DeploymentFolder } from '../../model/rebuild.ts'
import { listNodeDataPaths } from '../nodes/environment.ts'
import { isInsideFolder, isTopicPartitionFolder, keepsClusterData } from '../system/platforms.ts'
import type { ComposeService, FolderQuery, ProjectFolder } from './compose.ts'
import { DEFAULT_COMPOSE_FILES, listFilesReadByCompose } from './compose-files.ts'

/** A path in the deployment, and the same path in the usual folder. */
interface PathPair {
  readonly from: string
  readonly to: string
}

/** Returns the path if it can be that of a project, and may be printed. Otherwise null. */
const toPlausibleFolder = (path: string | null): string | null =>
  path !== null && isAbsolute(path) && resolve(path) === path && path !== '/' && /^\P{C}{1,1024}$/u.test(path)
    ? path
    : null

/** Moves a path inside the folder `from` into the folder `to`. Any other path stays. */
const movePath = (path: string, from: string, to: string): string =>
  isInsideFolder(path, from) ? join(to, relative(from, path)) : path

const isFolder = (path: string): boolean => existsSync(path) && statSync(path).isDirectory()

/** A folder with one of these names in it has the data of Kafka or ZooKeeper. */
const DATA_MARKERS = ['meta.properties', 'version-2', 'myid']
/** No project needs these to start. */
const UNNEEDED_NAME_PATTERN = /^(?:\.git|\.gitkeep|\.gitignore|node_modules|lost\+found)$|\.log(?:\.|$)/

/** Lists the names in a folder. null: this user may not, as with the data of a container's own user. */
const listProjectEntries = (folder: string): readonly string[] | null => {
  try {
    return isFolder(folder) ? readdirSync(folder) : []
  } catch (error) {
    if (hasCode(error, 'EACCES')) return null
    throw error
  }
}

/** Lists the folders of the host in which a node may keep its data. */
const listBoundDataFolders = ({ env, roles, volumes, otherMounts }: ComposeService): readonly string[] => {
  const { configured, defaults } = listNodeDataPaths(env, roles)
  const mounts = [...volumes, ...otherMounts].sort((a, b) => b.path.length - a.path.length)
  return (configured.length > 0 ? configured : defaults).flatMap((data) => {
    const mount = mounts.find(({ path }) => isInsideFolder(`${data}/`, path))
    return mount && 'source' in mount && mount.source ? join(mount.source, relative(mount.path, data)) : []
  })
}

/** Lists the folders of this machine that have data of a node, where it would be mounted and where it used to be. */
export const findSurvivingData = (service: ComposeService, folder: ProjectFolder | null): readonly string[] => {
  const withUsual = (path: string) => [path, folder?.usual ? movePath(path, folder.path, folder.usual) : path]
  const isData = (name: string) => name === 'meta.properties' || name === 'version-2' || isTopicPartitionFolder(name)
  return unique(listBoundDataFolders(service).flatMap(withUsual)).filter((path) =>
    listProjectEntries(path)?.some(isData),
  )
}

/** Lists the paths of this machine that the services mount or are built from, each under a key that no folder changes. */
const listHostPaths = (services: readonly ComposeService[]): ReadonlyMap<string, string> =>
  new Map(
    services.flatMap(({ service, otherMounts, configs, dockerfile, buildContext }) =>
      [
        ...otherMounts,
        ...configs,
        { path: 'dockerfile', source: dockerfile },
        { path: 'context', source: buildContext },
      ].flatMap(({ path, source }) => (source ? [[`${service} ${path}`, source] as const] : [])),
    ),
  )

/** Returns a function that lists what the deployment has at a path and the usual folder lacks, apart from data. */
const createMissingFinder = (services: readonly ComposeService[]) => {
  const nodeData = services.flatMap(listBoundDataFolders)
  // What an application may write to is its own data. Old files from the copy must not be mixed into that.
  const written = services
    .filter((each) => !keepsClusterData(each))
    .flatMap(({ otherMounts }) => otherMounts.flatMap(({ source, isReadOnly }) => (isReadOnly ? [] : [source])))

  const findMissing = ({ from, to }: PathPair, depth = 0): readonly PathPair[] => {
    if (from === to || nodeData.includes(from) || !existsSync(from)) return []
    // Docker creates a folder in the place of a mounted file that is missing.
    if (!isFolder(from)) return existsSync(to) && !isFolder(to) ? [] : [{ from, to }]
    if (depth > 0 && realpathSync(from) !== join(realpathSync(dirname(from)), basename(from)))
      return existsSync(to) ? [] : [{ from, to }]

    const [names, present] = [listProjectEntries(from), listProjectEntries(to)]
    if (names === null || present === null || names.some((name) => DATA_MARKERS.includes(name))) return []
    const isOwnData = written.includes(from) && !DEFAULT_COMPOSE_FILES.some((name) => names.includes(name))
    if (isOwnData && present.length > 0) return []
    const missing = names
      .filter((name) => !UNNEEDED_NAME_PATTERN.test(name))
      .flatMap((name) => findMissing({ from: join(from, name), to: join(to, name) }, depth + 1))
    return missing.length > 0 && !existsSync(to) ? [{ from, to }] : missing
  }
  return (pair: PathPair) => findMissing(pair)
}

/** Formats the command that copies the missing paths. It overwrites no file, and copies no data of a node. */
const formatCopyCommand = (missing: readonly PathPair[], copy: string, usual: string): string => {
  const getFolders = ({ from, to }: PathPair) =>
    isInsideFolder(from, copy) ? [copy, usual] : [dirname(from), dirname(to)]
  const placeholders = missing.filter(({ from, to }) => !isFolder(from) && isFolder(to)).map(({ to }) => shellQuote(to))
  const copies = Array.from(
    Map.groupBy(missing, (pair) => getFolders(pair).join('\0')),
    ([folders, pairs]) => {
      const [source = '', target = ''] = folders.split('\0')
      const names = pairs.map(({ from }) => shellQuote(relative(source, from) || '.')).join(' ')
      return (
        `mkdir -p ${shellQuote(target)} && ` +
        `tar -C ${shellQuote(source)} -c --exclude-tag-under=meta.properties --exclude=version-2 -- ${names} | ` +
        `tar -C ${shellQuote(target)} -xp --skip-old-files`
      )
    },
  )
  return compact([placeholders.length > 0 && `rmdir ${placeholders.join(' ')}`, ...copies]).join(' && ')
}

/** Returns why the project cannot run in the usual folder, or undefined if it can. Throws if a file is unreadable. */
const findFolderProblem = async (
  { files, readServices }: FolderQuery,
  services: readonly ComposeService[],
  copy: string,
  usual: string,
): Promise<ProjectFolder['problem']> => {
  const toPair = (path: string) => ({ from: resolve(copy, path), to: resolve(usual, path) })
  const read = listFilesReadByCompose(files)

  // Compose takes the files that `include` and `extends` name from the folder that it gets.
  const variable = read.nested.find((path) => path.includes('$'))
  if (variable !== undefined) return { why: `kdr cannot tell which compose file ${variable} is`, command: null }
  const other = read.nested
    .map(toPair)
    .find(
      ({ from, to }) =>
        existsSync(to) && !isFolder(to) && !(existsSync(from) && readFileSync(from).equals(readFileSync(to))),
    )
  if (other !== undefined)
    return { why: `${other.to} differs from the deployment, and kdr runs no other compose files`, command: null }

  // A second main file under another name could hide the project's own from `docker compose up`.
  const hasMainFile = DEFAULT_COMPOSE_FILES.some((name) => existsSync(join(usual, name)))
  const own = files.slice(hasMainFile ? 1 : 0).filter((file) => isInsideFolder(file, copy))
  const findMissing = createMissingFinder(services)
  const unread = [...own.map((file) => relative(copy, file)), '.env', ...read.nested, ...read.variables]
    .map(toPair)
    .flatMap(findMissing)

  // Only Compose knows where a path such as `../certs` leads, and it needs the files above for that.
  const there = unread.length === 0 ? await readServices(usual) : null
  const pathsThere = listHostPaths(there?.known ? there.value : [])
  const unmounted = Array.from(listHostPaths(services))
    .map(([key, from]) => ({ from, to: pathsThere.get(key) ?? movePath(from, copy, usual) }))
    .flatMap(findMissing)

  const missing = [...new Map([...unread, ...unmounted].map((pair) => [pair.to, pair])).values()].filter(
    ({ from }) => !(hasMainFile && from === files[0]),
  )
  if (missing.length === 0)
    return there?.known === false ? { why: `in ${usual}, ${there.why}`, command: null } : undefined
  const names = unique(missing.map(({ to }) => relative(usual, to) || '.'))
  return {
    why: existsSync(usual) ? `${usual} lacks ${joinTruncated(names)}` : `${usual} is not on this machine`,
    command: formatCopyCommand(missing, copy, usual),
  }
}

const isSameFolder = (one: string, other: string): boolean =>
  existsSync(one) && realpathSync(one) === realpathSync(other)

/** Chooses the folder. The usual one is that of the existing containers, or else the one that a backup has `saved`. */
export const chooseProjectFolder = async (
  query: FolderQuery,
  named: Readonly<Record<'labelled' | 'saved', string | null>>,
): Promise<ProjectFolder> => {
  const copy = dirname(query.files[0] ?? '')
  const known = compact([named.labelled, named.saved].map(toPlausibleFolder))
  const usual = known.find((each) => !isSameFolder(each, copy))
  if (usual === undefined) return { path: copy, copy, usual: known.length === 0 ? null : copy }
  const inCopy = { path: copy, copy, usual }
  if (usual !== known[0])
    return { ...inCopy, problem: { why: `its containers were created in ${copy}`, command: null } }

  const services = await query.readServices(copy)
  // Compose's own error about the deployment follows.
  if (!services.known) return inCopy
  const problem = await findFolderProblem(query, services.value, copy, usual).catch((error: unknown) => ({
    why: `kdr cannot compare ${usual} with the deployment: ${errorMessage(error)}`,
    command: null,
  }))
  return problem === undefined ? { ...inCopy, path: usual } : { ...inCopy, problem }
}

/**
 * Says where the nodes will run, and what the operator must know if that is not the usual folder. `isLocal`: the engine
 * mounts the folders of this machine.
 */
export const describeFolder = (
  { path, copy, usual, problem }: ProjectFolder,
  nodes: readonly ComposeService[],
  isLocal: boolean,
): DeploymentFolder => {
  const hasData = nodes.flatMap(listBoundDataFolders).some((folder) => isInsideFolder(folder, path))
  const risk = hasData ? ': in another folder, docker compose up would start Kafka without its records' : ''
  if (problem === undefined) {
    const isUnsure = usual === null && hasData
    return {
      path,
      ...(isUnsure && { moved: `the project lives in ${path}, because no backup names its usual folder${risk}` }),
    }
  }

  const remote = isLocal ? '' : " The engine's host needs the mounted files there too."
  const fix = problem.command && `If the project belongs there, copy the missing files first.${remote}`
  return {
    path,
    moved: `the project now lives in ${copy}, and not in ${usual}${risk}`,
    advice: {
      text: compact([`the project has run in ${usual}, but kdr would rebuild it in ${copy}: ${problem.why}`, fix]).join(
        '. ',
      ),
      command: problem.command,
    },
  }
}

/** Whether the path is an empty folder of root, as Docker makes it even for a mere read of a stopped container's disk. */
const isMadeByDocker = (path: string): boolean => {
  const { uid, mode } = lstatSync(path)
  return uid === 0 && mode === 0o40755 && listProjectEntries(path)?.length === 0
}

/**
 * Creates the mounted folders that only the copy has, such as a lost `./data`, empty and with the copy's owner and
 * mode. Docker would create them for root, and most images could not write to them. If it has already done so
 * for a node's data, that empty folder is replaced.
 */
export const createMountedFolders = ({ path, copy }: ProjectFolder, services: readonly ComposeService[]): void => {
  const nodeData = services.flatMap(listBoundDataFolders)
  for (const to of compact(services.flatMap(({ otherMounts }) => otherMounts.map(({ source }) => source)))) {
    const from = movePath(to, path, copy)
    if (from === to || !isFolder(from)) continue
    const exists = existsSync(to)
    if (exists && !(nodeData.some((data) => isInsideFolder(`${data}/`, to)) && isMadeByDocker(to))) continue
    const { mode, uid, gid } = statSync(from)
    try {
      // Only root could change its mode, but the owner of the project may remove it.
      if (exists) rmdirSync(to)
      mkdirSync(to, { recursive: true })
      chmodSync(to, mode)
      chownSync(to, uid, gid)
    } catch {
      // This user may not do that. If the server cannot write to the folder then, its log says so.
    }
  }
}
