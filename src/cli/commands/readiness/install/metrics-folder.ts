// Chooses where a host's job writes kdr's metrics. The node exporter's textfile folder usually belongs to root or to the
// exporter's user, and has the metrics of other programs. kdr changes neither its owner nor its mode. Instead, the job
// gets a folder of its own inside it, and the exporter reads the file through a link. The link is relative, so that it
// also works for an exporter in a container.
import { accessSync, constants } from 'node:fs'
import { basename, dirname, join, resolve } from 'node:path'
import { shellQuote } from '../../../../model/escaping.ts'
import { toSafeFileName } from '../../../output/atomic-file.ts'

export interface MetricsLocation {
  /** The file that the node exporter reads. */
  readonly collected: string
  /** The file in the job's own folder, or null if the user may write `collected` itself. */
  readonly own: string | null
}

const canWriteFolder = (folder: string): boolean => {
  try {
    accessSync(folder, constants.W_OK | constants.X_OK)
    return true
  } catch {
    return false
  }
}

/** Chooses the files for the user who runs kdr now, because the jobs run as that user. */
export const locateMetrics = (textfileFolder: string, cluster: string): MetricsLocation => {
  const [folder, name] = [resolve(textfileFolder), `kdr-${toSafeFileName(cluster)}`]
  return {
    collected: join(folder, `${name}.prom`),
    own: canWriteFolder(folder) ? null : join(folder, `${name}.d`, `${name}.prom`),
  }
}

/** The commands, for root, that make the job's folder and the link. They follow no link that is already there. */
const listFolderCommands = (collected: string, own: string, user: string): readonly string[] => {
  const folder = shellQuote(dirname(own))
  return [
    `sh -c 'umask 022; mkdir -p "$0"' ${folder}`,
    `chown -h ${shellQuote(user)} ${folder}`,
    `ln -sfn ${join(basename(dirname(own)), basename(own))} ${shellQuote(collected)}`,
  ]
}

/** Returns the part of the script for systemd that lets the job write its metrics. */
export const formatMetricsFolderScript = ({ collected, own }: MetricsLocation, user: string): readonly string[] => {
  if (own === null) return []
  const warning =
    `warning: the job for kdr's metrics fails until ${user} may enter ${dirname(collected)}, ` +
    "for example as a member of that folder's group"
  return [
    "# kdr: the job for the metrics gets a folder of its own, and the node exporter's folder keeps its permissions",
    ...listFolderCommands(collected, own, user),
    `runuser -u ${shellQuote(user)} -- test -w ${shellQuote(dirname(own))} || echo ${shellQuote(warning)} >&2`,
  ]
}

/** Returns a warning and its commands if a job of cron cannot write its metrics. A crontab can do nothing as root. */
export const explainUnwritableMetrics = ({ collected, own }: MetricsLocation, user: string) =>
  own === null
    ? null
    : {
        warning:
          `warning: the job for the metrics fails, because ${user} cannot write to ${dirname(collected)}. ` +
          `Run these commands, and print the crontab again with --textfile ${shellQuote(dirname(own))}`,
        commands: listFolderCommands(collected, own, user).map((command) => `sudo ${command}`),
      }
