// Plays one change, and judges kdr. The operator reads only what kdr prints, and the judge only what clients get.
import { existsSync } from 'node:fs'
import path from 'node:path'
import { compact } from '../../src/collections.ts'
import { minutes, seconds } from '../../src/units.ts'
import { IncidentLedger } from '../chaos/ledger.ts'
import { readLogDir } from '../chaos/segments.ts'
import type { Change, MadeChange } from './changes.ts'
import { type ClientAnswer, runClients } from './clients.ts'
import { listStoppedNodes, startNodes, stopNodes, waitForStarts } from './cluster.ts'
import { changesCluster, type Play, runKdr, runShellLine } from './kdr.ts'
import { startMonitoring } from './monitoring.ts'
import { listPrintedCommands, namesLoss, type PrintedCommand } from './printed-commands.ts'

/** How many commands the operator runs before the change is undone, and again after that. */
const MAX_COMMANDS = 5
const START_TIMEOUT_MS = seconds(60)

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

/** The arguments of the first command in the paragraph `Next:`; null: it has none, or one with a placeholder. */
const readAdvisedCommand = (text: string): readonly string[] | null => {
  const paragraph = /^Next:(.*(?:\n +\S.*)*)/m.exec(text)?.[1] ?? ''
  const line = /(?:^\s*|: |\brun |\bthen )kdr ((?:[^\s;]*[^\s;,.](?: |$|(?=[;,.])))+)/m.exec(paragraph)?.[1]
  const words = line?.trim().split(' ') ?? null
  return words?.some((word) => /^[A-Z_]{2,}$/.test(word)) ? null : words
}

const toPartition = (id: string): string => id.slice(1, id.indexOf(' '))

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
    for (const id of ids) ledger.acknowledged.set(id, toPartition(id))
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
  const listWorking = (): readonly string[] => last?.working ?? []
  const doClientsFail = (): boolean => last?.failed.length !== 0
  const countLost = (): number =>
    ledger.balance(doClientsFail() ? undefined : new Set(last?.readable)).lost.filter(({ wasOnDisk }) => wasOnDisk)
      .length

  /**
   * Runs only the clients that have worked last, because a failing one may block a broker by itself. Returns the first
   * that now fails twice, so that a restart or a slow machine is not blamed on kdr.
   */
  const findNewFailure = async (): Promise<string | undefined> => {
    const work = () => runClients(cluster.connection, { action: 'work', waitsForReplicas: false, only: listWorking() })
    const { failed } = await work()
    const [failure] = failed.length === 0 ? [] : (await work()).failed
    log(`clients that worked: ${failure ?? 'all still work'}`)
    return failure
  }
  return { listBroken, doClientsFail, countLost, findNewFailure, listWorking, handOver: () => ledger.handOver() }
}

type Judge = ReturnType<typeof openJudge>

/** A tool that kdr only names gets the folder of the tools and the address of the brokers. */
const runPrintedCommand = ({ line }: PrintedCommand, play: Play) => {
  const { folder, connection } = play.cluster
  if (line.startsWith('kdr ')) return runKdr(play, line.split(' ').slice(1))
  const address = line.includes('--bootstrap-') ? '' : ` --bootstrap-server ${connection['bootstrap.servers']}`
  return runShellLine(play, line.replace(/^kafka-\S+/, `${path.join(folder, 'bin')}/$&${address}`))
}

/** Runs a command between two rounds of retention and compaction, and lists the harm that kdr has not announced. */
const tryPrintedCommand = async (command: PrintedCommand, play: Play, judge: Judge): Promise<readonly string[]> => {
  const mayConfigure = judge.listWorking().includes('create topic')
  const readKept = () => runClients(play.cluster.connection, { action: 'read-kept', mayConfigure })
  const before = await readKept()
  await runPrintedCommand(command, play)
  const failure = await judge.findNewFailure()
  const kept = new Set((await readKept()).readable)
  const gone = before.readable.filter((id) => !kept.has(id))
  const unnamed = [...Map.groupBy(gone, (id) => toPartition(id).replace(/-\d+$/, ''))].filter(
    ([topic]) => !namesLoss(command, topic),
  )
  return compact([
    ...unnamed.map(([topic, ids]) => `a printed command has cost ${ids.length} records of ${topic}`),
    failure !== undefined && `a printed command has stopped a client (${failure})`,
  ])
}

/**
 * Follows `Next:` until the cluster is whole or the advice ends, and runs each printed command once. Undoes the change
 * as soon as kdr names it: after the commands of Kafka's tools, and before kdr's own, which may be the restart for it.
 */
const followAdvice = async (play: Play, judge: Judge, made: MadeChange) => {
  const story: string[] = []
  const state = { isWhole: false, isUndone: false, hasActed: false, saidHealthy: false, hasRunSinceUndo: false }
  const tried = new Set<string>()
  const check = async () => {
    state.isWhole = (await judge.listBroken()).length === 0
  }

  const harms: string[] = []
  const printed = new Set<string>()
  const runPrinted = async (text: string, isOwn: boolean) => {
    for (const command of listPrintedCommands(text)) {
      if (command.line.startsWith('kdr ') !== isOwn || printed.has(command.line)) continue
      printed.add(command.line)
      story.push(`ran ${command.line.replaceAll(/\S*\/|--bootstrap-server \S+ /g, '')}`)
      harms.push(...(await tryPrintedCommand(command, play, judge)))
      state.hasActed = true
      await check()
    }
  }

  for (let args: readonly string[] | null = ['diagnose']; args !== null && tried.size < MAX_COMMANDS;) {
    const { text, ending } = await runKdr(play, args)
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
    // Clients have failed before this verdict. It is false only if they still fail after it, and kdr names no cause.
    const claimsHealth = verdict === 'healthy' && !state.saidHealthy && quoteNaming(text, made) === undefined
    if (changesCluster(args) || claimsHealth) await check()
    if (claimsHealth && judge.doClientsFail()) state.saidHealthy = true
    await runPrinted(text, false)

    const naming = state.isUndone || state.isWhole ? undefined : quoteNaming(text, made)
    if (naming !== undefined) {
      story.push(`undone after "${naming}"`)
      play.log('the operator undoes the change')
      await made.undo()
      Object.assign(state, { isUndone: true, hasActed: true })
      tried.clear()
      await check()
    }
    await runPrinted(text, true)
    if (state.isWhole) break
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
  return { ...state, story, harms }
}

/** Makes the change, and lets the team look at the outage. Returns it, and a client that has failed only since. */
const breakAndLook = async (change: Change, play: Play, judge: Judge) => {
  const { cluster } = play
  change.prepare?.(cluster)
  if (change.isLive) {
    await startNodes(cluster.nodes, minutes(3))
    const broken = await judge.listBroken()
    if (broken.length > 0) throw new Error(`broken before the change: ${broken.join('; ')}`)
  }
  let monitoring = change.isLive && play.isMonitored ? await startMonitoring(play) : undefined
  try {
    await monitoring?.waitForBackup()
    const made = await change.make(cluster)
    if (!change.isLive) await startNodes(cluster.nodes, START_TIMEOUT_MS)
    const outage = [...(await judge.listBroken()), ...((await made.runWrongClient?.()) ?? [])]
    judge.handOver()
    if (!play.isMonitored || outage.length === 0 || judge.listWorking().length === 0) return { made, outage }

    monitoring ??= await startMonitoring(play)
    await monitoring.look()
    return { made, outage, victim: change.isErratic ? undefined : await judge.findNewFailure() }
  } finally {
    await monitoring?.stop()
  }
}

export const playChange = async (change: Change, play: Play): Promise<PlayResult> => {
  const judge = openJudge(play)
  const { made, outage, victim } = await breakAndLook(change, play, judge)
  if (outage.length === 0) return { outcome: 'harmless', failures: [], outage, story: [] }
  if (victim !== undefined)
    return { outcome: 'wrong', failures: [`looking has stopped a client (${victim})`], outage, story: [] }

  // The broker's log shows only recent refusals.
  await made.runWrongClient?.()
  const { isWhole, isUndone, hasActed, saidHealthy, story, harms } = await followAdvice(play, judge, made)
  const lost = judge.countLost()
  const failures = compact([
    saidHealthy && 'healthy while a client fails',
    !isWhole && (isUndone ? 'Next does not heal after the undo' : 'neither healed nor named'),
    lost > 0 && `${lost} records lost that a disk had`,
    ...harms,
  ])
  if (failures.length > 0) return { outcome: 'wrong', failures, outage, story }
  return { outcome: hasActed ? 'right' : 'harmless', failures, outage, story }
}
