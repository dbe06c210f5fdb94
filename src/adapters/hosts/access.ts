// Checks on each host that kdr has the access that a recovery will need: the ssh login, sudo, a node's settings file,
// its data folders and its log. The checks change nothing.
import { compact } from '../../collections.ts'
import { errorMessage, unlessAborted } from '../../errors.ts'
import { shellQuote } from '../../model/escaping.ts'
import type { AccessCheck } from '../../ports/platform.ts'
import {
  FULL_SUDO_HINT,
  findBoundNodeProblem,
  getLogFile,
  isStopScriptShared,
  listSystemctlCalls,
  SYSTEMCTL_FUNCTIONS,
} from './control.ts'
import type { HostNode } from './nodes.ts'
import { type HostFacts, readHostFacts, type SshClient, splitFactLines } from './ssh.ts'
import { findSettingsProblem, formatSettingsHint, type SystemdUnit, type UnitSelection } from './units.ts'
import { isMasked } from './unused-units.ts'

/**
 * Tests the access to one node. $1 is its service, $2 its log file, and $3 the systemctl calls to test, one on each
 * line. The other arguments are its data folders. A folder counts as writable only for root and its owner, because the
 * node could not use files that another user has left there.
 */
const TRY_NODE_SCRIPT = `${SYSTEMCTL_FUNCTIONS}n=$1; l=$2; c=$3; shift 3
id -un | say user
is_root && echo yes | say root
# shellcheck disable=SC2086 # Each line has a verb and its options.
echo "$c" | while read -r v; do may $v || echo "$v"; done | say denied
systemctl -q is-active polkit 2> /dev/null && echo yes | say polkit
{ [ -n "$(journalctl --system --no-pager -q -n 1 2> /dev/null)" ] || [ -r "$l" ]; } && echo yes | say log
for t in tar find stat df od; do command -v "$t" > /dev/null || echo "$t"; done | say tools
for d in "$@"; do
  ls -A "$d" > /dev/null 2>&1 && [ -z "$(find "$d/" -maxdepth 2 ! -readable ! -name lost+found -print -quit 2> /dev/null)" ] || echo "$d"
done | say unreadable
for d in "$@"; do [ -w "$d" ] && { is_root || [ -O "$d" ]; } || echo "$d"; done | say unwritable`

type AccessProblem = AccessCheck['problem']

/** Builds a problem with its fix. `proven` is false if kdr only suspects the problem. */
const toAccessProblem = (text: string, fix: string, proven = true): AccessProblem => ({ text, fix, proven })

/** A node with its service, and the other nodes of its host. */
interface NodeOnHost {
  readonly node: HostNode
  readonly unit: SystemdUnit
  readonly neighbours: readonly HostNode[]
}

const formatSudoRule = ({ node, unit, neighbours }: NodeOnHost, user: string): string => {
  const commands = [...listSystemctlCalls(node, neighbours), 'restart', 'reset-failed', 'kill -s KILL'].map((call) =>
    `/usr/bin/systemctl ${call} ${unit.name}`.replaceAll(/[,:=\\]/g, '\\$&'),
  )
  return `${user} ALL=(root) NOPASSWD: ${commands.join(', ')}`
}

const findControlProblem = (subject: NodeOnHost, facts: HostFacts, user: string): AccessProblem => {
  const { node, unit, neighbours } = subject
  if (isMasked(unit))
    return toAccessProblem(
      'it is masked',
      `unmask it:\nssh ${shellQuote(unit.host)} sudo systemctl unmask ${shellQuote(unit.name)}`,
    )

  const bound = findBoundNodeProblem(node, neighbours)
  if (bound !== null) return toAccessProblem(bound.text, bound.fix)
  if (!facts.has('root') && isStopScriptShared(node, neighbours))
    return toAccessProblem('its ExecStop also stops another node of the host', `remove ExecStop=, ${FULL_SUDO_HINT}`)

  const denied = splitFactLines(facts.get('denied'))
  if (denied.length === 0) return null
  const fix = `log in as root, allow sudo without a password, or add this as the last rule with visudo:\n${formatSudoRule(subject, user)}`
  // A call with a space has the option that leaves the other nodes of the host alone.
  const verbs = denied.filter((call) => !call.includes(' '))
  const text =
    verbs.length > 0
      ? `sudo does not let ${user} ${verbs.join(' or ')} it without a password`
      : `sudo does not let ${user} stop and start it apart from the other nodes of the host`

  // polkit may allow what sudo denies. Only a real start would show that, so the problem is then not proven.
  return facts.has('polkit')
    ? toAccessProblem(`${text}; only a rule of polkit could`, fix, false)
    : toAccessProblem(text, fix)
}

const tryNode = async (
  ssh: SshClient,
  subject: NodeOnHost,
  selection: UnitSelection,
  signal: AbortSignal,
): Promise<readonly AccessCheck[]> => {
  const { node, unit, neighbours } = subject
  const paths = node.view.volumes.map(({ path }) => path)
  const args = [unit.name, getLogFile(node), listSystemctlCalls(node, neighbours).join('\n'), ...paths]
  const facts = await readHostFacts(ssh, node.host, TRY_NODE_SCRIPT, args, signal)
  const user = facts.get('user')?.trim() ?? 'this login'
  const joinFact = (key: string) => splitFactLines(facts.get(key)).join(', ')
  const folderFix = facts.has('root')
    ? 'check that the disk is mounted, and writable'
    : `allow ${user} every command with sudo, without a password; or log in as the owner of the data`
  const findFolderProblem = (key: string, verb: string) =>
    joinFact(key) === '' ? null : toAccessProblem(`${user} cannot ${verb} ${joinFact(key)}`, folderFix)

  const settingsProblem = await findSettingsProblem(ssh, unit, selection, signal)
  const check = (need: AccessCheck['need'], problem: AccessProblem) => ({ need, subject: node.name, problem })
  const toolsProblem =
    joinFact('tools') === '' ? null : toAccessProblem(`its host has no ${joinFact('tools')}`, 'install them')
  const logProblem = toAccessProblem(`${user} cannot read its log`, `add ${user} to the group systemd-journal`)

  return compact([
    check('control', findControlProblem(subject, facts, user)),
    !node.roles.includes('service') &&
      check('settings', settingsProblem === null ? null : toAccessProblem(settingsProblem, formatSettingsHint(unit))),
    paths.length > 0 && check('read-data', toolsProblem ?? findFolderProblem('unreadable', 'read')),
    paths.length > 0 && check('write-data', findFolderProblem('unwritable', 'write to')),
    check('logs', facts.has('log') ? null : logProblem),
  ])
}

/** Returns the result of every access check on the hosts. The caller must have read `nodes` just before. */
export const checkHostAccess = async (
  ssh: SshClient,
  hosts: readonly string[],
  nodes: readonly HostNode[],
  selection: UnitSelection,
  signal: AbortSignal,
): Promise<readonly AccessCheck[]> => {
  const tryHost = async (host: string): Promise<readonly AccessCheck[]> => {
    // An empty script tests the login.
    await readHostFacts(ssh, host, ':', [], signal)
    const here = nodes.filter((node) => node.host === host)
    const subjects = here.flatMap((node) =>
      node.unit === null ? [] : [{ node, unit: node.unit, neighbours: here.filter((other) => other !== node) }],
    )
    const checks = await Promise.all(subjects.map((subject) => tryNode(ssh, subject, selection, signal)))
    const problem = toAccessProblem('kdr finds no node there', 'name its services in platform.hosts.unit', false)
    return [{ need: 'login', subject: host, problem: subjects.length === 0 ? problem : null }, ...checks.flat()]
  }

  const toFailure = (host: string, error: unknown): readonly AccessCheck[] => {
    const problem = toAccessProblem(
      errorMessage(error),
      `set up passwordless SSH, and test it with\nssh ${shellQuote(host)} true`,
    )
    return [{ need: 'login', subject: host, problem }]
  }

  const all = hosts.map((host) => tryHost(host).catch(unlessAborted(signal, (error) => toFailure(host, error))))
  return (await Promise.all(all)).flat()
}
