// Starts and stops systemd services over ssh, and reads their logs. Each command first checks, on the host itself, that
// the service has not restarted since kdr last read its state.
import { errorMessage, hasCode, KdrError } from '../../errors.ts'
import { advise, kdrNext, shellLine } from '../../model/advice.ts'
import { shellQuote } from '../../model/escaping.ts'
import { meansPreviousStart, type NodeLogRange, type NodeRef } from '../../ports/platform.ts'
import type { Millis } from '../../units.ts'
import { findKafkaLogsDir } from '../log-dir/cleaner-log.ts'
import { hasKafkaRole } from '../nodes/environment.ts'
import { refusedChangeError, toGraceSeconds } from '../system/platforms.ts'
import { getInvocationId, type HostNode } from './nodes.ts'
import type { SshClient } from './ssh.ts'
import { getProperty, isInactive } from './units.ts'
import { isMasked } from './unused-units.ts'

/** The exit code of a script that finds another invocation id (systemd's id of one start) than kdr expects. */
const CHANGED_EXIT_CODE = 90
/**
 * Begins every script that changes a service. $1 is the service, and $2 its expected invocation id, or '' if it should
 * not be running.
 */
const CHECK_UNCHANGED_SCRIPT = `n=$1; w=$2
a=$(systemctl show "$n" -p ActiveState) || exit 91
i=$(systemctl show "$n" -p InvocationID); i=\${i#*=}
[ -n "$i" ] || { i=$(systemctl show "$n" -p ExecMainStartTimestampMonotonic); i=start\${i#*=}; }
case $a in *=inactive | *=failed) i= ;; esac
[ "$i" = "$w" ] || exit ${CHANGED_EXIT_CODE}
`

/**
 * Defines the shell function `asks_password ARGUMENTS`, which says whether sudo would ask for a password for `systemctl
 * ARGUMENTS`. `sudo -l COMMAND` cannot tell, because it also succeeds then. So the function finds the last matching
 * rule in the output of `sudo -l`. A tag such as NOPASSWD applies until the end of its line.
 */
const ASKS_PASSWORD_FUNCTION = `asks_password() {
  sudo -n -l 2> /dev/null | grep -E '^ *\\([^):]*(root|ALL)|!authenticate' | tr , '\\n' | { r=1; t=0
    # shellcheck disable=SC2162,SC2254 # sudo escapes with backslashes, and its rules are patterns.
    while read p; do
      case $p in *'!authenticate'*) exit 1 ;; *NOPASSWD:*) t=1 ;; '('* | *PASSWD:*) t=0 ;; esac
      case $p in ALL | *' ALL' | */systemctl | *'/systemctl ^'*) a='*' ;; *'/systemctl '*) a=\${p#*/systemctl } ;; *) continue ;; esac
      case $1 in $a) r=$t ;; esac
    done; exit "$r"; }
}
`

/**
 * Defines shell functions for the service $n. `may VERB…` says whether sudo allows that systemctl call, under the
 * service's name with or without `.service`. `ctl VERB…` makes the call. If sudo does not allow it, `ctl` tries without
 * sudo, because polkit may allow it.
 */
export const SYSTEMCTL_FUNCTIONS = `${ASKS_PASSWORD_FUNCTION}is_root() { [ "$(id -u)" = 0 ]; }
may() { is_root && return; for u in "$n" "\${n%.service}"; do sudo -n -l systemctl "$@" "$u" > /dev/null 2>&1 && ! asks_password "$* $u" && return; done; return 1; }
ctl() { if ! is_root && may "$@"; then sudo -n systemctl "$@" "$u"; else systemctl --no-ask-password "$@" "$n"; fi; }
`

/** The script exits with this code, and has changed nothing, when sudo does not allow all that it needs. */
const DENIED_EXIT_CODE = 92
export const FULL_SUDO_HINT = 'log in as root, or allow every command with sudo, without a password'
const deny = (what: string): string => `{ echo "$(id -un) may not ${what}" >&2; exit ${DENIED_EXIT_CODE}; }`

/**
 * Stops a service. $3 is the timeout in seconds, $4 the signal, $5 an option of systemctl, $6 further unit settings,
 * and $7 the process id.
 *
 * The service's own timeout may be shorter than a controlled shutdown takes, so that systemd would kill the broker
 * half-way. As root, kdr therefore sets its own timeout in /run for this one stop, and removes it afterwards.
 */
const STOP_SCRIPT = `${CHECK_UNCHANGED_SCRIPT}${SYSTEMCTL_FUNCTIONS}if ! is_root; then
  ! may stop \${5:+"$5"} || may start || ${deny('start it again')}
  [ -z "$6" ] || ${deny('replace its ExecStop, which would also stop another node of the host')}
  [ "$4" != SIGKILL ] || ctl kill -s KILL 2> /dev/null || kill -KILL "$7" 2> /dev/null || ${deny('kill its frozen process')}
  ctl stop \${5:+"$5"}; exit
fi
d=/run/systemd/system/$n.d; f=$d/zz-kdr.conf
mkdir -p "$d" && printf '[Service]\\nTimeoutStopSec=%s\\nKillSignal=%s\\n%s' "$3" "$4" "$6" > "$f" && systemctl daemon-reload
ctl stop \${5:+"$5"}; r=$?
rm -f "$f"; rmdir "$d" 2> /dev/null; systemctl daemon-reload
exit "$r"`

/**
 * Starts a service. $3 is an option of systemctl. The script runs reset-failed first, because systemd refuses to start
 * a service that has failed several times in a row. A service that systemd still calls active is restarted.
 */
const START_SCRIPT = `${CHECK_UNCHANGED_SCRIPT}${SYSTEMCTL_FUNCTIONS}ctl reset-failed 2> /dev/null
set -- \${3:+"$3"}
if [ -z "$i" ]; then ctl start "$@"; elif may restart "$@"; then ctl restart "$@"; else ctl stop "$@" && ctl start "$@"; fi`

export const hostNodeChangedError = (name: string): KdrError =>
  refusedChangeError(
    `${name} has changed since kdr checked it`,
    advise`look again: ${kdrNext('diagnose')}`,
    'member-changed',
  )

/**
 * Runs a script that changes the node's service, and turns its failures into errors. The caller must have read `node`
 * just before. The script itself checks that the service has not changed since then.
 */
const runUnitScript = async (
  ssh: SshClient,
  node: HostNode,
  ref: NodeRef,
  script: string,
  args: readonly string[],
  signal: AbortSignal,
): Promise<void> => {
  const { host, unit, name } = node
  if (unit === null) throw new KdrError(`${host} does not answer`, { code: 'host-unreachable', exit: 'unknown' })
  if (node.uid !== ref.uid) throw hostNodeChangedError(name)

  const { code, stderr } = await ssh
    .run(host, ['sh', '-c', script, 'kdr', unit.name, getInvocationId(unit), ...args], signal)
    .catch((cause: unknown) => {
      signal.throwIfAborted()
      if (!hasCode(cause, 'host-unreachable')) throw cause
      const message = `kdr cannot tell whether ${host} has carried out the command: ${errorMessage(cause)}`
      throw new KdrError(message, { code: 'outcome-unknown', exit: 'unknown', cause })
    })
  if (code === 0) return
  if (code === CHANGED_EXIT_CODE) throw hostNodeChangedError(name)

  const why = stderr.trim().replaceAll('\n', ' ') || `exit ${code}`
  if (code === DENIED_EXIT_CODE)
    throw refusedChangeError(`kdr does not stop ${name}: ${why}`, FULL_SUDO_HINT, 'permission-missing')
  const hint = advise`${kdrNext('doctor')} prints the rule for sudo`
  if (/Access denied|authentication required|password is required|Failed to connect to bus/i.test(why))
    throw refusedChangeError(`this login may not stop or start ${name}: ${why}`, hint, 'permission-missing')

  throw new KdrError(`systemd on ${host} refused it: ${why}`, {
    code: 'start-failed',
    hint: shellLine(`ssh ${host} journalctl -u ${unit.name}`),
  })
}

/** Refuses a masked service. kdr never unmasks one, because operators mask a service to keep its node from starting. */
const requireUnmasked = ({ name, host, unit }: HostNode): void => {
  if (unit === null || !isMasked(unit)) return
  const hint = advise`if it may run: ${shellLine(`ssh ${shellQuote(host)} sudo systemctl unmask ${shellQuote(unit.name)}`)}`
  throw refusedChangeError(`${name} is masked, so kdr cannot start it`, hint, 'unit-masked')
}

const STARTED_WITH_KEYS = ['Requires', 'Wants', 'BindsTo']
const STOPPED_WITH_KEYS = ['RequiredBy', 'ConsistsOf']

/** Returns the nodes among `others` whose services are named in these dependency properties of the node's service. */
const listTiedNodes = ({ unit }: HostNode, others: readonly HostNode[], ...keys: readonly string[]) => {
  const names = unit === null ? [] : keys.flatMap((key) => getProperty(unit, key).split(' '))
  // No service is named `/`, so a node without a service never matches.
  return others.filter((other) => names.includes(other.unit?.name ?? '/'))
}

/**
 * Returns the option that keeps systemd from also stopping or starting the `tied` nodes, or '' if there are none. With
 * `Requires=zookeeper.service`, for example, systemd would touch a node that kdr's safety checks did not cover.
 */
const toJobModeOption = (tied: readonly HostNode[]): string => (tied.length > 0 ? '--job-mode=ignore-requirements' : '')

/** Returns the arguments of systemctl that a recovery of this node may need, without the service. */
export const listSystemctlCalls = (node: HostNode, neighbours: readonly HostNode[]): readonly string[] => {
  const option = toJobModeOption(listTiedNodes(node, neighbours, ...STARTED_WITH_KEYS, ...STOPPED_WITH_KEYS))
  return ['start', 'stop'].flatMap((verb) => (option === '' ? [verb] : [verb, `${verb} ${option}`]))
}

/**
 * Returns whether the service's ExecStop would also stop one of the `others`. The stop scripts that come with Kafka end
 * every Kafka or ZooKeeper process on the host.
 */
export const isStopScriptShared = ({ unit }: HostNode, others: readonly HostNode[]): boolean => {
  const script = unit === null ? '' : getProperty(unit, 'ExecStop')
  return others.some(
    ({ roles }) =>
      (script.includes('kafka-server-stop') && hasKafkaRole(roles)) ||
      (script.includes('zookeeper-server-stop') && roles.includes('zookeeper')),
  )
}

/**
 * Returns the problem and its fix if another node's service has `BindsTo=` this one, and null otherwise. systemd always
 * stops such a service too, and no option of systemctl prevents that.
 */
export const findBoundNodeProblem = (node: HostNode, others: readonly HostNode[]) => {
  const [bound] = listTiedNodes(node, others, 'BoundBy')
  if (bound === undefined) return null
  return {
    text: `systemd would stop ${bound.name} together with ${node.name}`,
    fix: `replace BindsTo= by Wants= in the service of ${bound.name}`,
  }
}

/**
 * Stops a node's service without stopping its `neighbours`, the other nodes of its host. A frozen broker gets SIGKILL
 * at once. If it were woken first, it would briefly act as the leader of partitions that it no longer leads.
 */
export const stopSystemdUnit = async (
  ssh: SshClient,
  node: HostNode,
  neighbours: readonly HostNode[],
  ref: NodeRef,
  grace: Millis,
  signal: AbortSignal,
): Promise<void> => {
  requireUnmasked(node)
  const running = neighbours.filter(({ unit }) => unit?.process != null)
  const bound = findBoundNodeProblem(node, running)
  if (bound !== null) throw refusedChangeError(bound.text, bound.fix, 'units-bound')
  const args = [
    // These are $3 to $7 of `STOP_SCRIPT`. The process state `T` means frozen.
    String(toGraceSeconds(grace)),
    node.unit?.process?.state === 'T' ? 'SIGKILL' : 'SIGTERM',
    toJobModeOption(listTiedNodes(node, running, ...STOPPED_WITH_KEYS)),
    isStopScriptShared(node, running) ? 'ExecStop=\nKillMode=control-group\n' : '',
    String(node.unit?.process?.pid ?? ''),
  ]
  await runUnitScript(ssh, node, ref, STOP_SCRIPT, args, signal)
}

/** Starts a node's service without starting or restarting its `neighbours`, the other nodes of its host. */
export const startSystemdUnit = async (
  ssh: SshClient,
  node: HostNode,
  neighbours: readonly HostNode[],
  ref: NodeRef,
  signal: AbortSignal,
): Promise<void> => {
  requireUnmasked(node)
  const filterRunning = (runs: boolean) => neighbours.filter(({ unit }) => (unit?.process != null) === runs)
  const tied = [
    ...listTiedNodes(node, filterRunning(false), ...STARTED_WITH_KEYS),
    // A service that systemd still calls active is restarted, which would also restart the nodes that require it.
    ...(node.unit === null || isInactive(node.unit)
      ? []
      : listTiedNodes(node, filterRunning(true), ...STOPPED_WITH_KEYS)),
  ]
  await runUnitScript(ssh, node, ref, START_SCRIPT, [toJobModeOption(tied)], signal)
}

// The functions below read the log of one start of a service: from systemd's journal, or else from Kafka's log file.

/** How far back kdr searches for the start before the current one, in lines. */
const MAX_JOURNAL_LINES = 200_000

/**
 * Prints the end of a service's log. $1 is the service, $2 the number of lines, $3 `previous` or empty, and $4 the log
 * file. The journal marks each line with the id of its start. The file is used only for the current start.
 */
const READ_LOG_SCRIPT = `i=$(systemctl show "$1" -p InvocationID); i=\${i#*=}
u=$1
if [ -n "$3" ]; then
  i=$(journalctl --no-pager -q -r -n ${MAX_JOURNAL_LINES} -o export --output-fields=_SYSTEMD_INVOCATION_ID "_SYSTEMD_UNIT=$u" 2> /dev/null |
    sed -n 's/^_SYSTEMD_INVOCATION_ID=//p' | grep -v "^$i$" | head -n 1)
  [ -n "$i" ] || exit 0
fi
l=$(journalctl --no-pager -q -o cat -n "$2" "_SYSTEMD_UNIT=$u" \${i:+"_SYSTEMD_INVOCATION_ID=$i"} 2> /dev/null)
if [ -n "$l" ] || [ -n "$3" ]; then printf '%s\\n' "$l"; elif [ -f "$4" ]; then tail -n "$2" "$4"; fi`

/**
 * Returns the path of the node's server.log, from the option that kafka-run-class.sh passes to Java. A stopped service
 * has no command line, so the folder that Kafka's packages use is assumed.
 */
export const getLogFile = ({ unit }: HostNode): string =>
  `${findKafkaLogsDir(unit?.process?.args ?? []) ?? '/var/log/kafka'}/server.log`

/** Returns the last lines that the node logged in its current or previous start. Throws `host-unreachable`. */
export const readUnitLog = async (
  ssh: SshClient,
  node: HostNode,
  range: NodeLogRange,
  signal: AbortSignal,
): Promise<readonly string[]> => {
  const { tail } = range
  if (tail <= 0 || node.unit === null) return []
  const previous = meansPreviousStart(range, node.unit.process !== null)
  const args = [node.unit.name, String(tail), previous ? 'previous' : '', getLogFile(node)]
  const { stdout } = await ssh.run(node.host, ['sh', '-c', READ_LOG_SCRIPT, 'kdr', ...args], signal)
  const lines = stdout.toString('utf8').split(/\r?\n/)
  while (lines.at(-1) === '') lines.pop()
  return lines.slice(-tail)
}
