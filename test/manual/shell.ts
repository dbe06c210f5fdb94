// The shell of a new user, for the commands of a page: an empty home folder, and no kdr until the page installs it.
import { execFile } from 'node:child_process'
import { rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { findClosedAddress } from '../helpers/closed-address.ts'
import { getNpmEnvironment } from '../helpers/npm-install.ts'
import { createTempFolder } from '../helpers/temp-folder.ts'

export const createUserShell = (variables: NodeJS.ProcessEnv) => {
  const home = createTempFolder('user')
  const env = {
    ...getNpmEnvironment(path.join(home, '.npm-global')),
    HOME: home,
    LANG: 'C.UTF-8',
    AWS_EC2_METADATA_DISABLED: 'true',
    DOCKER_HOST: `unix://${path.join(home, 'no-docker.sock')}`,
    ...variables,
  }
  writeFileSync(path.join(home, '.exports'), '')
  return {
    home,
    env,
    /** Rejects if a command fails. Exported variables last until the next call, as in one session. */
    run: (commands: string) =>
      new Promise<string>((resolve, reject) => {
        const script = `exec 2>&1 < /dev/null\n. ~/.exports\n${commands}\nexport -p > ~/.exports`
        execFile('bash', ['--norc', '-euo', 'pipefail', '-c', script], { cwd: home, env }, (error, output) =>
          error === null ? resolve(output) : reject(new Error(`exit ${error.code} of\n${commands}\n${output}`)),
        )
      }),
    remove: () => rmSync(home, { recursive: true, force: true }),
  }
}

export type UserShell = ReturnType<typeof createUserShell>

/** The shell of a machine where npm reaches no registry, and has nothing in its cache. */
export const createOfflineShell = async (variables: NodeJS.ProcessEnv): Promise<UserShell> =>
  createUserShell({
    npm_config_registry: `http://${await findClosedAddress()}`,
    npm_config_offline: 'true',
    npm_config_cache: '~/.npm',
    ...variables,
  })
