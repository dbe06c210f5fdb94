// Finds the files that Compose reads for a project. `docker compose config` merges them, and does not name them.
import { existsSync, readFileSync, statSync } from 'node:fs'
import { dirname, isAbsolute, join, resolve } from 'node:path'
import { parse } from 'yaml'

/** The file names that Compose looks for, in its own order. */
export const DEFAULT_COMPOSE_FILES = ['compose.yaml', 'compose.yml', 'docker-compose.yml', 'docker-compose.yaml']

/** One path or several, each as a string or with further fields. */
type PathList =
  | undefined
  | string
  | { readonly path?: PathList; readonly env_file?: PathList; readonly project_directory?: string }
  | readonly PathList[]

interface ComposeFile {
  readonly include?: readonly PathList[]
  readonly services?: Readonly<
    Record<
      string,
      {
        readonly extends?: { readonly file?: string }
        readonly env_file?: PathList
        readonly label_file?: PathList
      } | null
    >
  >
}

const listPaths = (list: PathList): readonly string[] => {
  if (typeof list === 'string') return [list]
  if (Array.isArray(list)) return list.flatMap(listPaths)
  return list && 'path' in list ? listPaths(list.path) : []
}

/**
 * Lists the files that these Compose files lead to, relative to the folder of the first one unless they are absolute.
 * `nested` decide what runs: further Compose files, and the variables that are filled into them. `variables` only have
 * the variables and labels of containers. Some may not exist. Throws if a Compose file is unreadable.
 */
export const listFilesReadByCompose = (files: readonly string[]): Record<'nested' | 'variables', readonly string[]> => {
  const root = dirname(files[0] ?? '')
  const [nested, variables] = [new Set<string>(), new Set<string>()]

  const visit = (file: string, folder: string): void => {
    const path = resolve(root, file)
    if (!existsSync(path) || !statSync(path).isFile()) return
    const locate = (name: string) => (isAbsolute(name) ? name : join(folder, name))
    const follow = (next: string, nextFolder: string) => {
      if (nested.has(next)) return
      nested.add(next)
      visit(next, nextFolder)
    }

    const options = { merge: true, logLevel: 'error', maxAliasCount: -1 } as const
    const { include, services }: ComposeFile = parse(readFileSync(path, 'utf8'), options) ?? {}
    for (const entry of include ?? []) {
      const paths = listPaths(entry).map(locate)
      const { env_file, project_directory } = typeof entry === 'object' && 'path' in entry ? entry : {}
      const included = project_directory === undefined ? dirname(paths[0] ?? '') : locate(project_directory)
      for (const each of paths) follow(each, included)
      for (const each of env_file ? listPaths(env_file).map(locate) : [join(included, '.env')]) nested.add(each)
    }
    for (const service of Object.values(services ?? {})) {
      for (const each of listPaths(service?.extends?.file).map(locate)) follow(each, dirname(each))
      for (const each of listPaths([service?.env_file, service?.label_file])) variables.add(locate(each))
    }
  }

  for (const file of files) visit(file, '.')
  return { nested: [...nested], variables: [...variables] }
}
