// A network partition between the brokers of a process lab. Each broker runs with a group id of its own, and nftables
// drops what that group sends to the loopback ports of the other brokers. No other process and no other port is affected.
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import type { ProcessNode } from '../../src/adapters/process/state-file.ts'
import { pollUntilTrue } from '../../src/adapters/system/clock.ts'
import { seconds } from '../../src/units.ts'

const FIRST_GROUP_ID = 42_400
const TABLE = `inet kdr_chaos_${process.pid}`
/** The kernel removes a table with an owner as soon as the process that created it ends. */
const formatTable = (hook: Hook): string =>
  `add table ${TABLE} { flags owner; }; add chain ${TABLE} drops { type filter hook ${hook} priority 0; }`

/** Only `output` knows the sender's group. Only at `input` does the sender not notice the drop, as on a real link. */
type Hook = 'input' | 'output'

const succeeds = (program: string, ...args: string[]): boolean => spawnSync(program, args).status === 0

/** Why this machine cannot separate brokers, or null if it can. */
export const explainNoFirewall = (): string | null => {
  if (!succeeds('setpriv', '--regid', String(FIRST_GROUP_ID), '--clear-groups', 'true'))
    return 'a network partition needs root and setpriv'
  return succeeds('nft', '--check', formatTable('output')) ? null : 'a network partition needs nft and Linux 5.12'
}

const getGroupId = ({ listeners }: ProcessNode, brokers: readonly ProcessNode[]): number =>
  FIRST_GROUP_ID + brokers.findIndex((broker) => broker.listeners[0] === listeners[0])

const getLauncher = ({ home, argv }: ProcessNode): string => path.join(home, path.basename(argv[0] ?? ''))

export const hasOwnGroup = (broker: ProcessNode): boolean => broker.argv[0] === getLauncher(broker)

/** Returns the broker with a launcher that sets its group id, so that it has that id whoever starts it. */
export const giveOwnGroup = (broker: ProcessNode, brokers: readonly ProcessNode[]): ProcessNode => {
  const [java, ...args] = broker.argv
  const script = `#!/bin/sh\nexec setpriv --regid ${getGroupId(broker, brokers)} --clear-groups '${java}' "$@"\n`
  writeFileSync(getLauncher(broker), script, { mode: 0o755 })
  return { ...broker, argv: [getLauncher(broker), ...args] }
}

/** A process can have one set of rules at a time. */
export const openDropRules = (hook: Hook) => {
  // This nft owns the table. It ends with its input, so the rules also go if the test is killed.
  let nft: ChildProcess | undefined
  let rules = 0
  const countRules = (): number =>
    String(spawnSync('nft', ['list', 'table', ...TABLE.split(' ')]).stdout).match(/ drop$/gm)?.length ?? 0

  return {
    /** Drops the packets that meet one of these conditions. */
    add: async (conditions: readonly string[]): Promise<void> => {
      const added = conditions.map((condition) => `add rule ${TABLE} drops ${condition} drop`)
      const lines = nft === undefined ? [formatTable(hook), ...added] : added
      nft ??= spawn('nft', ['--interactive'], { stdio: ['pipe', 'ignore', 'inherit'] })
      nft.stdin?.write(`${lines.join('\n')}\n`)
      rules += added.length

      const isInForce = await pollUntilTrue(async () => countRules() === rules, { every: 200, timeout: seconds(30) })
      if (!isInForce) throw new Error(`nft did not take the rules:\n${lines.join('\n')}`)
    },
    remove: async (): Promise<void> => {
      const owner = nft
      ;[nft, rules] = [undefined, 0]
      if (owner?.kill()) await once(owner, 'exit')
    },
  }
}

export const openFirewall = (brokers: readonly ProcessNode[]) => {
  const { add, remove } = openDropRules('output')
  const formatLink = (from: ProcessNode, to: ProcessNode): string => {
    const ports = to.listeners.map((listener) => listener.split(':')[1])
    return `meta skgid ${getGroupId(from, brokers)} ip daddr 127.0.0.1 tcp dport { ${ports} }`
  }
  const isolate = (broker: ProcessNode): Promise<void> => {
    const others = brokers.filter(({ name }) => name !== broker.name)
    return add(others.flatMap((other) => [formatLink(broker, other), formatLink(other, broker)]))
  }
  return { isolate, remove }
}
