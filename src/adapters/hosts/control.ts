// Starts and stops services through systemd, and reads their logs. Each command first checks, on the host itself, that
// the service has not restarted since the survey.
import { errorMessage, hasCode, KdrError } from '../../errors.ts'
import type { NodeRef } from '../../ports/platform.ts'
import type { Millis } from '../../units.ts'
import { type NodeLogRange, refusedChangeError, toGraceSeconds } from '../system/platforms.ts'
import { getInvocationId, type HostNode } from './nodes.ts'
import type { SshClient } from './ssh.ts'

/**
 * The script exits with this code when the service's invocation id differs from the expected one; '' means that it does
 * not run.
 */
const CHANGED_EXIT_CODE = 90
const CHECK_UNCHANGED_SCRIPT = `n=$1; w=$2
a=$(systemctl show "$n" -p ActiveState) || exit 91
i=$(systemctl show "$n" -p InvocationID); i=\${i#*=}
[ -n "$i" ] || { i=$(systemctl show "$n" -p ExecMainStartTimestampMonotonic); i=start\${i#*=}; }
case $a in *=inactive | *=failed) i= ;; esac
[ "$i" = "$w" ] || exit ${CHANGED_EXIT_CODE}
`

/**
 * A service may have a shorter limit than a controlled shutdown takes, after which systemd kills it half-way. So kdr
 * sets its own limit for this one stop, in /run, and removes it again.
 */
const STOP_SCRIPT = `${CHECK_UNCHANGED_SCRIPT}d=/run/systemd/system/$n.d; f=$d/zz-kdr.conf
mkdir -p "$d" && printf '[Service]\\nTimeoutStopSec=%s\\nKillSignal=%s\\n' "$3" "$4" > "$f" && systemctl daemon-reload
systemctl stop "$n"; r=$?
rm -f "$f"; rmdir "$d" 2> /dev/null; systemctl daemon-reload
exit "$r"`

/**
 * Without reset-failed, systemd refuses a service that failed several times in a row. It does not start one that it
 * still calls active.
 */
const START_SCRIPT = `${CHECK_UNCHANGED_SCRIPT}systemctl reset-failed "$n" 2> /dev/null
if [ -n "$i" ]; then systemctl restart "$n"; else systemctl start "$n"; fi`

export const hostNodeChangedError = (name: string): KdrError =>
  refusedChangeError(`${name} has changed since kdr checked it`, 'look again: kdr diagnose', 'member-changed')

/** `node` must be freshly read. The host itself checks that nothing has changed between that read and the command. */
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
  throw new KdrError(`systemd on ${host} refused it: ${why}`, {
    code: 'start-failed',
    hint: `ssh ${host} journalctl -u ${unit.name}`,
  })
}

/** A frozen broker gets SIGKILL at once: woken first, it would act for a moment as a leader that it no longer is. */
export const stopSystemdUnit = (
  ssh: SshClient,
  node: HostNode,
  ref: NodeRef,
  grace: Millis,
  signal: AbortSignal,
): Promise<void> =>
  runUnitScript(
    ssh,
    node,
    ref,
    STOP_SCRIPT,
    [String(toGraceSeconds(grace)), node.unit?.process?.state === 'T' ? 'SIGKILL' : 'SIGTERM'],
    signal,
  )

export const startSystemdUnit = (ssh: SshClient, node: HostNode, ref: NodeRef, signal: AbortSignal): Promise<void> =>
  runUnitScript(ssh, node, ref, START_SCRIPT, [], signal)

// A service's log, split by start: from systemd's journal, else from the file that Kafka writes.

/** How far back kdr searches for the start before the current one, in lines. */
const MAX_JOURNAL_LINES = 200_000

/**
 * $1 service, $2 lines, $3 `previous` or empty, $4 the file. The journal marks each line with the id of its start. Only
 * the current start may be in the file.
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
 * kafka-run-class.sh passes its folder for logs on. A stopped service has no command line: then the packages' own
 * folder.
 */
const getLogFile = ({ unit }: HostNode): string => {
  const folder = unit?.process?.args
    .find((arg) => arg.startsWith('-Dkafka.logs.dir='))
    ?.slice('-Dkafka.logs.dir='.length)
  return `${folder ?? '/var/log/kafka'}/server.log`
}

/** Throws `host-unreachable`. */
export const readUnitLog = async (
  ssh: SshClient,
  node: HostNode,
  { tail, previous }: NodeLogRange,
  signal: AbortSignal,
): Promise<readonly string[]> => {
  if (tail <= 0 || node.unit === null) return []
  const args = [node.unit.name, String(tail), previous ? 'previous' : '', getLogFile(node)]
  const { stdout } = await ssh.run(node.host, ['sh', '-c', READ_LOG_SCRIPT, 'kdr', ...args], signal)
  const lines = stdout.toString('utf8').split(/\r?\n/)
  while (lines.at(-1) === '') lines.pop()
  return lines.slice(-tail)
}
