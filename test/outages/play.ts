// Plays one change, and judges kdr. The operator reads only what kdr prints, and the judge only what clients get.
import { compact } from '../../src/collections.ts'
import { minutes, seconds } from '../../src/units.ts'
import { IncidentLedger } from '../chaos/ledger.ts'
import { AFTER_SIGN_MS, FIRST_RETRY_MS, judgeAftermath } from './aftermath.ts'
import { type ClientAnswer, runClients } from './clients.ts'
import { changesCluster, type Play, runKdr, runShellLine } from './kdr.ts'
import { type Monitoring, startMonitoring } from './monitoring.ts'
import { CLUSTER_NAME, type MadeChange, type PlayedChange, type PlayedCluster } from './played-cluster.ts'
import { listPrintedCommands, namesLoss, type PrintedCommand } from './printed-commands.ts'

/** How many commands the operator runs before the change is undone, and again after that. */
const MAX_COMMANDS = 5
const START_TIMEOUT_MS = seconds(60)
/** A platform that restarts a node by itself pauses longer after each crash. */
const LAST_START_TIMEOUT_MS = minutes(2)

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

const openJudge = ({ cluster, log }: Play) => {
  const ledger = new IncidentLedger(() => cluster.readDisks())
  const acknowledge = (ids: readonly string[]) => {
    for (const id of ids) ledger.acknowledged.set(id, toPartition(id))
  }
  acknowledge(cluster.takeAcknowledged())
  let last: ClientAnswer | undefined

  /** Lists what is broken: clients that fail, nodes that do not run, and replicas that are not in sync. */
  const listBroken = async (): Promise<readonly string[]> => {
    const { brokers } = await cluster.readState()
    // A record that is acknowledged later may be missing from this round's read.
    acknowledge(cluster.takeAcknowledged())
    last = await runClients(cluster, {
      action: 'work',
      waitsForReplicas: brokers.down === 0,
      ...(brokers.down === brokers.total && { timeoutSeconds: 1 }),
    })
    acknowledge(last.acknowledged)
    const { down, dangers } = await cluster.readState()
    const broken = [...down.map((name) => `${name} does not run`), ...dangers, ...last.failed, ...last.lagging]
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
    const work = () => runClients(cluster, { action: 'work', waitsForReplicas: false, only: listWorking() })
    const { failed } = await work()
    const [failure] = failed.length === 0 ? [] : (await work()).failed
    log(`clients that worked: ${failure ?? 'all still work'}`)
    return failure
  }
  return { listBroken, doClientsFail, countLost, findNewFailure, listWorking, handOver: () => ledger.handOver() }
}

type Judge = ReturnType<typeof openJudge>

/** Runs kdr. A wait to the limit is a fault only if a node is down and stays so: one that comes now was merely slow. */
const runJudgedKdr = async (play: Play, args: readonly string[]) => {
  const { text, ending, hasReachedLimit } = await runKdr(play, args)
  if (!hasReachedLimit) return { text, ending, faults: [] }
  await play.cluster.waitForStarts(seconds(15))
  const down = (await play.cluster.readState()).down.join(', ')
  return {
    text,
    ending,
    faults: compact([down !== '' && `a wait has lasted to its limit, though ${down} could not come`]),
  }
}

/** The cluster's name and the sweep's own flags make no other command. */
const toCommandKey = ({ flags }: Play, words: readonly string[]): string =>
  words.filter((word) => !['--cluster', CLUSTER_NAME, ...flags].includes(word)).join(' ')

/** Runs a command between two rounds of retention and compaction, and lists the harm that kdr has not announced. */
const tryPrintedCommand = async (command: PrintedCommand, play: Play, judge: Judge): Promise<readonly string[]> => {
  const { line } = command
  const run = async (): Promise<readonly string[]> => {
    if (line.startsWith('kdr ')) return (await runJudgedKdr(play, line.split(' ').slice(1))).faults
    await runShellLine(play, line)
    return []
  }
  // Without a broker, there is nothing to compare. The ledger still judges the end.
  const { brokers } = await play.cluster.readState()
  if (brokers.down === brokers.total && judge.listWorking().length === 0) return run()

  const mayConfigure = judge.listWorking().includes('create topic')
  const readKept = () => runClients(play.cluster, { action: 'read-kept', mayConfigure })
  const before = await readKept()
  const faults = await run()
  const failure = await judge.findNewFailure()
  const kept = new Set((await readKept()).readable)
  const gone = before.readable.filter((id) => !kept.has(id))
  const unnamed = [...Map.groupBy(gone, (id) => toPartition(id).replace(/-\d+$/, ''))].filter(
    ([topic]) => !namesLoss(command, topic),
  )
  return compact([
    ...faults,
    ...unnamed.map(([topic, ids]) => `a printed command has cost ${ids.length} records of ${topic}`),
    failure !== undefined && `a printed command has stopped a client (${failure})`,
  ])
}

/**
 * Follows `Next:` until the cluster is whole or the advice ends, and runs each printed command once. Undoes the change
 * as soon as kdr names it: after the commands of Kafka's tools, and before kdr's own, which may be the restart for it.
 * Where the undoing alone would heal, a recovery comes first, so that kdr has to act while the cause lasts.
 */
const followAdvice = async (play: Play, judge: Judge, made: MadeChange) => {
  const story: string[] = []
  const state = { isWhole: false, isUndone: false, hasActed: false, saidHealthy: false, hasRunSinceUndo: false }
  const tried = new Set<string>()
  const verdicts = new Set<string | undefined>()
  const { cluster } = play
  let owesRecovery = cluster.healsByItself
  let hasRunPlatformCommand = false
  let { goOn } = made
  let naming: string | undefined
  const check = async () => {
    state.isWhole = (await judge.listBroken()).length === 0
  }

  const harms: string[] = []
  const printed = new Set<string>()
  const runPrinted = async (text: string, isOwn: boolean) => {
    for (const command of listPrintedCommands(text)) {
      if (command.line.startsWith('kdr ') !== isOwn || printed.has(command.line)) continue
      printed.add(command.line)
      const line = isOwn ? command.line : cluster.toShellLine(command.line)
      const brief = command.line.replaceAll(/\S*\/|--(?:bootstrap-server|context) \S+ | -p '.*/g, '')
      story.push(`${line === null ? 'left out' : 'ran'} ${brief}`)
      if (line === null) continue
      harms.push(...(await tryPrintedCommand({ ...command, line }, play, judge)))
      state.hasActed = true
      if (cluster.healsByItself && !isOwn) {
        // The recovery that has asked for this command gets another chance.
        owesRecovery = !state.isUndone
        hasRunPlatformCommand = true
        tried.clear()
      }
      await check()
    }
  }

  for (let args: readonly string[] | null = ['diagnose']; args !== null && tried.size < MAX_COMMANDS;) {
    const { text, ending, faults } = await runJudgedKdr(play, args)
    const verdict = /^Verdict: +([\w-]+)/m.exec(text)?.[1]
    story.push(compact([`${toCommandKey(play, args).replaceAll(/ \S*\/\S*/g, '')}: ${ending}`, verdict]).join(', '))
    // More commands would only wait again.
    if (faults.length > 0) return { ...state, isCutShort: true, story, harms: [...harms, ...faults] }
    if (changesCluster(args)) {
      state.hasActed = true
      owesRecovery = false
      // In a healthy cluster, `kdr recover` only tests a write.
      state.hasRunSinceUndo ||= state.isUndone && /^\S+ (Run \d|Resumed)/m.test(text)
      tried.delete('diagnose')
      if (goOn === undefined) await cluster.waitForStarts(seconds(10))
    }
    // The platform may have changed the outage since a command has failed.
    if (cluster.healsByItself && verdict !== undefined && !verdicts.has(verdict)) tried.clear()
    verdicts.add(verdict)
    tried.add(toCommandKey(play, args))
    // Clients have failed before this verdict. It is false only if they still fail after it, and kdr names no cause.
    const claimsHealth = verdict === 'healthy' && !state.saidHealthy && quoteNaming(text, made) === undefined
    if ((changesCluster(args) && goOn === undefined) || claimsHealth) await check()
    if (claimsHealth && judge.doClientsFail()) state.saidHealthy = true
    // If a recovery is all that `Next:` asks for, kdr gets its chance before the operator does the work by hand.
    if (!(owesRecovery && /^Next: +kdr recover/m.test(text))) await runPrinted(text, false)
    if (goOn !== undefined && changesCluster(args)) {
      story.push('the platform goes on')
      await goOn()
      goOn = undefined
      owesRecovery = true
      tried.clear()
      await check()
    }

    naming ??= quoteNaming(text, made)
    if (naming !== undefined && !owesRecovery && !state.isUndone && !state.isWhole) {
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
    const candidates: readonly (readonly string[])[] = compact([advised, owesRecovery && ['recover'], ['diagnose']])
    args = candidates.find((words) => !tried.has(toCommandKey(play, words))) ?? null
  }
  // If kdr advises no recovery, the restart belongs to the undoing of a setting.
  const needsRestart = !state.isWhole && state.isUndone && !state.hasRunSinceUndo
  if (needsRestart && (await made.restart?.())) story.push('restarted by hand')
  // A node may need longer than kdr's last command.
  if (!state.isWhole && (state.isUndone || hasRunPlatformCommand)) await cluster.waitForStarts(LAST_START_TIMEOUT_MS)
  if (!state.isWhole && (state.isUndone || !state.saidHealthy)) await check()
  return { ...state, isCutShort: false, story, harms }
}

/** The monitoring starts before a live change. Otherwise it starts when it is first needed. */
type GetMonitoring = () => Promise<Monitoring>

const expectWhole = async (judge: Judge, when: string): Promise<void> => {
  const broken = await judge.listBroken()
  if (broken.length > 0) throw new Error(`broken ${when} the change: ${broken.join('; ')}`)
}

/** The team looks at the outage, and then an operator ends it. */
const playRepair = async <Cluster extends PlayedCluster>(
  change: PlayedChange<Cluster>,
  play: Play<Cluster>,
  judge: Judge,
  getMonitoring: GetMonitoring,
): Promise<PlayResult> => {
  const made = await change.make(play.cluster)
  if (!change.isLive) await play.cluster.start(START_TIMEOUT_MS)
  const outage = [...(await judge.listBroken()), ...((await made.runWrongClient?.()) ?? [])]
  judge.handOver()
  if (outage.length === 0) return { outcome: 'harmless', failures: [], outage, story: [] }
  if (play.isMonitored && judge.listWorking().length > 0) {
    await (await getMonitoring()).look()
    const victim = change.isErratic ? undefined : await judge.findNewFailure()
    if (victim !== undefined)
      return { outcome: 'wrong', failures: [`looking has stopped a client (${victim})`], outage, story: [] }
  }

  // The broker's log shows only recent refusals.
  await made.runWrongClient?.()
  const { isWhole, isUndone, hasActed, saidHealthy, isCutShort, story, harms } = await followAdvice(play, judge, made)
  const lost = judge.countLost()
  // The last round of the clients has written records and created a topic, so every sign of the end is there.
  const after = isWhole && play.isMonitored ? await judgeAftermath(await getMonitoring(), AFTER_SIGN_MS) : undefined
  const failures = compact([
    saidHealthy && 'healthy while a client fails',
    !isWhole && !isCutShort && (isUndone ? 'Next does not heal after the undo' : 'neither healed nor named'),
    lost > 0 && `${lost} records lost that a disk had`,
    ...harms,
    ...(after?.failures ?? []),
  ])
  const told = { failures, outage, story: compact([...story, after?.story]) }
  if (failures.length > 0) return { outcome: 'wrong', ...told }
  return { outcome: hasActed ? 'right' : 'harmless', ...told }
}

/** Only the scheduled jobs meet the outage. Afterwards the clients only write, which changes no metadata. */
const playPassingOutage = async <Cluster extends PlayedCluster>(
  change: PlayedChange<Cluster>,
  play: Play<Cluster>,
  judge: Judge,
  monitoring: Monitoring,
): Promise<PlayResult> => {
  const began = Date.now()
  const made = await change.make(play.cluster)
  try {
    await monitoring.runBackupJobs()
  } finally {
    await made.undo()
  }
  play.log('the outage has passed')
  const write = { action: 'work', waitsForReplicas: false, only: ['write'], timeoutSeconds: 60 } as const
  const [failure] = (await runClients(play.cluster, write)).failed
  if (failure !== undefined) throw new Error(`broken after the change: ${failure}`)

  const seesSign = change.passingSign === 'growth' || !play.lacksZooKeeper
  const untilNextTry = seesSign ? 0 : Math.max(0, began + FIRST_RETRY_MS - Date.now())
  const { failures, story } = await judgeAftermath(monitoring, untilNextTry + AFTER_SIGN_MS)
  await expectWhole(judge, 'after')
  return { outcome: failures.length > 0 ? 'wrong' : 'right', failures, outage: [], story: [story] }
}

export const playChange = async <Cluster extends PlayedCluster>(
  change: PlayedChange<Cluster>,
  play: Play<Cluster>,
): Promise<PlayResult> => {
  if (change.passingSign !== undefined && !play.isMonitored) throw new Error('only the monitoring meets this outage')
  const judge = openJudge(play)
  let monitoring: Monitoring | undefined
  const getMonitoring = async () => {
    monitoring ??= await startMonitoring(play)
    return monitoring
  }
  await change.prepare?.(play.cluster)
  try {
    if (change.isLive) {
      await play.cluster.start(minutes(5))
      await expectWhole(judge, 'before')
      if (play.isMonitored) await (await getMonitoring()).waitForFirstBackup()
    }
    play.log('the change is made')
    if (change.passingSign === undefined) return await playRepair(change, play, judge, getMonitoring)
    return await playPassingOutage(change, play, judge, await getMonitoring())
  } finally {
    await monitoring?.stop()
  }
}
