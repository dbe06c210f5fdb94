// Plays one change, and judges kdr. The operator reads only what kdr prints, and the judge only what clients get.
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import path from 'node:path'
import { compact } from '../../src/collections.ts'
import { minutes, seconds } from '../../src/units.ts'
import { IncidentLedger } from '../chaos/ledger.ts'
import { readLogDir } from '../chaos/segments.ts'
import type { Change, MadeChange } from './changes.ts'
import { type ClientAnswer, runClients } from './clients.ts'
import { CLUSTER_NAME, listStoppedNodes, type SweepCluster, startNodes, stopNodes, waitForStarts } from './cluster.ts'

/** How many commands the operator runs before the change is undone, and again after that. */
const MAX_COMMANDS = 5
const COMMAND_TIMEOUT_MS = seconds(150)
const START_TIMEOUT_MS = seconds(60)
const GRANTS = ['--non-interactive', '--allow', 'restart,change,stop,delete', '--confirm', CLUSTER_NAME]

export interface Play {
  readonly cluster: SweepCluster
  /** The records that the disks have from the start. */
  readonly written: readonly string[]
  /** The folder of a built kdr. */
  readonly checkout: string
  log(text: string): void
}

export interface PlayResult {
  /** `harmless`: the change caused no outage. */
  readonly outcome: 'right' | 'wrong' | 'harmless'
  /** The demands that kdr has failed. */
  readonly failures: readonly string[]
  /** What was broken after the change. */
  readonly outage: readonly string[]
  /** What the operator did, and what kdr answered. */
  readonly story: readonly string[]
}

const runKdr = ({ cluster, checkout, log }: Play, args: readonly string[]) =>
  new Promise<{ readonly text: string; readonly ending: string }>((resolve) => {
    const home = { XDG_STATE_HOME: cluster.folder, XDG_CONFIG_HOME: cluster.folder, KDR_CONFIG: cluster.kdrConfig }
    const options = { env: { ...process.env, ...home, NO_COLOR: '1' }, timeout: COMMAND_TIMEOUT_MS }
    const child = execFile(process.execPath, [path.join(checkout, 'bin/kdr.js'), ...args], options, (_, out, err) => {
      const ending = child.killed ? 'interrupted after its time was up' : `exit ${child.exitCode}`
      log(`$ kdr ${args.join(' ')}\n${err}${out}${ending}`)
      resolve({ text: `${err}${out}`, ending })
    })
    child.stdin?.end()
  })

/** The arguments of the first command in the paragraph `Next:`; null: it has none, or one with a placeholder. */
const readAdvisedCommand = (text: string): readonly string[] | null => {
  const paragraph = /^Next:(.*(?:\n +\S.*)*)/m.exec(text)?.[1] ?? ''
  const line = /(?:^\s*|: |\brun |\bthen )kdr ((?:[^\s;]*[^\s;,.](?: |$|(?=[;,.])))+)/m.exec(paragraph)?.[1]
  const words = line?.trim().split(' ') ?? null
  return words?.some((word) => /^[A-Z_]{2,}$/.test(word)) ? null : words
}

const changesCluster = ([command, action]: readonly string[]): boolean => command === 'recover' || action === 'resume'

/** Returns the words around the first name of the change, if the text has one. */
const quoteNaming = (text: string, { names }: MadeChange): string | undefined => {
  const flat = text.replaceAll(/\s+/g, ' ')
  const at = names
    .map((name) => (typeof name === 'string' ? flat.indexOf(name) : flat.search(name)))
    .find((at) => at >= 0)
  return at === undefined ? undefined : flat.slice(Math.max(0, at - 60), at + 100)
}

const openJudge = ({ cluster, written, log }: Play) => {
  const ledger = new IncidentLedger(() =>
    cluster.brokers.flatMap(({ dataDirs: [disk = ''] }, at) => (existsSync(disk) ? readLogDir(at + 1, disk) : [])),
  )
  const acknowledge = (ids: readonly string[]) => {
    for (const id of ids) ledger.acknowledged.set(id, id.slice(1, id.indexOf(' ')))
  }
  acknowledge(written)
  let last: ClientAnswer | undefined

  /** Lists what is broken: clients that fail, nodes that do not run, and replicas that are not in sync. */
  const listBroken = async (): Promise<readonly string[]> => {
    const stopped = await listStoppedNodes(cluster.nodes)
    const stoppedBrokers = cluster.brokers.filter((node) => stopped.includes(node))
    last = await runClients(cluster.connection, {
      action: 'work',
      waitsForReplicas: stoppedBrokers.length === 0,
      ...(stoppedBrokers.length === cluster.brokers.length && { timeoutSeconds: 1 }),
    })
    acknowledge(last.acknowledged)
    const down = (await listStoppedNodes(cluster.nodes)).map(({ name }) => `${name} does not run`)
    const broken = [...down, ...last.failed, ...last.lagging]
    log(`clients: ${broken.join('; ') || 'all work'}`)
    return broken
  }
  const doClientsFail = (): boolean => last?.failed.length !== 0
  const countLost = (): number =>
    ledger.balance(doClientsFail() ? undefined : new Set(last?.readable)).lost.filter(({ wasOnDisk }) => wasOnDisk)
      .length
  return { listBroken, doClientsFail, countLost, handOver: () => ledger.handOver() }
}

type Judge = ReturnType<typeof openJudge>

/** Follows `Next:` until the cluster is whole or the advice ends. Undoes the change as soon as kdr names it. */
const followAdvice = async (play: Play, judge: Judge, made: MadeChange) => {
  const story: string[] = []
  const state = { isWhole: false, isUndone: false, hasActed: false, saidHealthy: false, hasRunSinceUndo: false }
  const tried = new Set<string>()
  const check = async () => {
    state.isWhole = (await judge.listBroken()).length === 0
  }

  for (let args: readonly string[] | null = ['diagnose']; args !== null && tried.size < MAX_COMMANDS; ) {
    const grants = changesCluster(args) && !args.includes('--non-interactive') ? GRANTS : []
    const { text, ending } = await runKdr(play, [...args, ...grants])
    const verdict = /^Verdict: +([\w-]+)/m.exec(text)?.[1]
    story.push(compact([`${args.filter((word) => !word.includes('/')).join(' ')}: ${ending}`, verdict]).join(', '))
    if (changesCluster(args)) {
      state.hasActed = true
      // In a healthy cluster, `kdr recover` only tests a write.
      state.hasRunSinceUndo ||= state.isUndone && /^\S+ (Run \d|Resumed)/m.test(text)
      tried.delete('diagnose')
      await waitForStarts(play.cluster.nodes, seconds(10))
    }
    tried.add(args.join(' '))
    // Clients have failed before this verdict. It is false only if they still fail after it.
    const claimsHealth = verdict === 'healthy' && !state.saidHealthy
    if (changesCluster(args) || claimsHealth) await check()
    if (claimsHealth && judge.doClientsFail()) state.saidHealthy = true
    if (state.isWhole) break

    const naming = state.isUndone ? undefined : quoteNaming(text, made)
    if (naming !== undefined) {
      story.push(`undone after "${naming}"`)
      play.log('the operator undoes the change')
      await made.undo()
      Object.assign(state, { isUndone: true, hasActed: true })
      tried.clear()
      await check()
      if (state.isWhole) break
    }
    // kdr has tested a write, and sees nothing to repair.
    if (state.saidHealthy && verdict === 'healthy' && changesCluster(args)) break
    const advised = readAdvisedCommand(text)
    const candidates: readonly (readonly string[])[] = compact([advised, ['diagnose']])
    args = candidates.find((words) => !tried.has(words.join(' '))) ?? null
  }
  // If kdr advises no recovery, the restart belongs to the undoing of a setting.
  const configured = compact([made.configuredNode])
  const needsRestart = !state.isWhole && state.isUndone && !state.hasRunSinceUndo
  if (needsRestart && configured.length > (await listStoppedNodes(configured)).length) {
    story.push('restarted by hand')
    await stopNodes(configured, seconds(30))
    await startNodes(configured, START_TIMEOUT_MS)
  }
  // A node may need longer than kdr's last command.
  if (!state.isWhole && (state.isUndone || !state.saidHealthy)) await check()
  return { ...state, story }
}

export const playChange = async (change: Change, play: Play): Promise<PlayResult> => {
  const { cluster } = play
  const judge = openJudge(play)
  if (change.isLive) {
    await startNodes(cluster.nodes, minutes(3))
    const broken = await judge.listBroken()
    if (broken.length > 0) throw new Error(`broken before the change: ${broken.join('; ')}`)
  }
  const made = await change.make(cluster)
  if (!change.isLive) await startNodes(cluster.nodes, START_TIMEOUT_MS)
  const outage = await judge.listBroken()
  if (outage.length === 0) return { outcome: 'harmless', failures: [], outage, story: [] }

  judge.handOver()
  const { isWhole, isUndone, hasActed, saidHealthy, story } = await followAdvice(play, judge, made)
  const lost = judge.countLost()
  const failures = compact([
    saidHealthy && 'healthy while a client fails',
    !isWhole && (isUndone ? 'Next does not heal after the undo' : 'neither healed nor named'),
    lost > 0 && `${lost} records lost that a disk had`,
  ])
  if (failures.length > 0) return { outcome: 'wrong', failures, outage, story }
  return { outcome: hasActed ? 'right' : 'harmless', failures, outage, story }
}
