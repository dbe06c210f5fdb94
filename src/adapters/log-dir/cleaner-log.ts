// The log cleaner's own log file. Kafka's default logging keeps these lines out of the main log.
import { KdrError } from '../../errors.ts'
import type { DiskShell } from './shell.ts'

const LOGS_DIR_OPTION = '-Dkafka.logs.dir='

/** The folder that kafka-run-class.sh has passed on to the JVM. */
export const findKafkaLogsDir = (args: readonly string[]): string | undefined =>
  args.find((arg) => arg.startsWith(LOGS_DIR_OPTION))?.slice(LOGS_DIR_OPTION.length)

/**
 * $1 lines, $2 the folder or empty. Kafka begins a new file in each hour in which it logs. Several brokers that share
 * their processes give no single folder, and so no lines.
 */
const READ_CLEANER_LOG_SCRIPT = `d=\${2:-$(cat /proc/[0-9]*/cmdline 2> /dev/null | tr '\\0' '\\n' | sed -n 's/^${LOGS_DIR_OPTION}//p' | sort -u)}
[ -n "$d" ] && [ -f "$d/log-cleaner.log" ] || exit 0
cd "$d" && [ -r log-cleaner.log ] || exit 1
{ ls | grep '^log-cleaner[.]log[.][0-9-]*$' | tail -n 24; echo log-cleaner.log; } |
  while read -r f; do tail -n "$1" "$f"; done | tail -n "$1"`

/** `folder` null: that of the only broker that the shell sees, as in a container. Throws `log-unreadable`. */
export const readCleanerLogByShell = async (
  run: DiskShell,
  folder: string | null,
  tail: number,
): Promise<readonly string[]> => {
  const { code, stdout } = await run(['sh', '-c', READ_CLEANER_LOG_SCRIPT, 'kdr', String(tail), folder ?? ''])
  if (code !== 0) throw new KdrError('kdr cannot read log-cleaner.log', { code: 'log-unreadable' })
  return stdout.toString('utf8').split(/\r?\n/).filter(Boolean)
}
