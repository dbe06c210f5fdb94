// The command of the outage sweep: see "The outage sweep" in test/README.md.
import { appendFileSync, cpSync, existsSync, mkdirSync, mkdtempSync, realpathSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { parseArgs } from 'node:util'
import { compact } from '../../src/collections.ts'
import { errorMessage } from '../../src/errors.ts'
import { seconds } from '../../src/units.ts'
import { CHANGES, CONTROLS, GROWTH, PASSING } from './catalogue.ts'
import type { Change } from './changes.ts'
import { claimSweepPorts, copyCluster } from './cluster.ts'
import type { Incident } from './kubernetes/changes.ts'
import { planPodCluster } from './kubernetes/cluster.ts'
import { INCIDENTS } from './kubernetes/incidents.ts'
import { UNTRIED } from './kubernetes/untried.ts'
import { type PlayResult, playChange } from './play.ts'
import { openClusters, type PlayedChange, type PlayedCluster } from './played-cluster.ts'

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    kdr: { type: 'string', default: path.join(import.meta.dirname, '../..') },
    out: { type: 'string', default: '.cache/outages' },
    unmonitored: { type: 'boolean' },
    'without-zookeeper': { type: 'boolean' },
    jobs: { type: 'string', default: '1' },
    patience: { type: 'string', default: '150' },
    timeout: { type: 'string' },
    list: { type: 'boolean' },
  },
})

const readCount = (name: 'jobs' | 'patience'): number => {
  if (!/^[1-9]\d*$/.test(options[name])) throw new Error(`--${name} takes a whole number above 0`)
  return Number(options[name])
}
const [jobs, patience] = [readCount('jobs'), seconds(readCount('patience'))]

interface Selected {
  /** A seed, or the name of an incident. */
  readonly name: string
  readonly title: string
  readonly platform: 'processes' | 'kubernetes'
  /** No other play may run beside it. */
  readonly isAlone: boolean
  play(): Promise<PlayResult>
}

/** Keeps the transcript, kdr's journals and the nodes' logs in a folder of this name. */
const playOn = async <Cluster extends PlayedCluster>(
  name: string,
  change: PlayedChange<Cluster>,
  createCluster: (folder: string) => Promise<Cluster>,
  isMonitored: boolean,
): Promise<PlayResult> => {
  const out = path.join(options.out, name)
  rmSync(out, { recursive: true, force: true })
  mkdirSync(out, { recursive: true })
  const began = Date.now()
  const log = (text: string) =>
    appendFileSync(path.join(out, 'transcript.txt'), `[${Math.round((Date.now() - began) / 1000)} s] ${text}\n\n`)
  log(change.title)

  const cluster = await createCluster(realpathSync(mkdtempSync(path.join(tmpdir(), 'kdr-outage-'))))
  try {
    const flags = options.timeout === undefined ? [] : ['--timeout', options.timeout]
    const monitoring = { isMonitored, lacksZooKeeper: options['without-zookeeper'] ?? false }
    const result = await playChange(change, { cluster, checkout: options.kdr, flags, patience, ...monitoring, log })
    log(formatResult(result))
    return result
  } finally {
    try {
      const state = path.join(cluster.folder, 'kdr')
      if (existsSync(state)) cpSync(state, path.join(out, 'kdr'), { recursive: true })
      await cluster.saveLogs(out)
    } finally {
      await cluster.remove()
    }
  }
}

/** The clusters of processes have fixed ports, so each plays alone. */
const selectChange = (name: string, change: Change): Selected => ({
  ...{ name, title: `${change.shape}: ${change.title}`, platform: 'processes', isAlone: true },
  play: () => playOn(name, change, (folder) => copyCluster(change.shape, folder, change.tls), !options.unmonitored),
})

const selectIncident = ([name, incident]: readonly [string, Incident]): Selected => ({
  ...{
    name,
    title: `${incident.shape}: ${incident.title}`,
    platform: 'kubernetes',
    isAlone: incident.isAlone ?? false,
  },
  play: () => playOn(name, { ...incident, isLive: true }, (folder) => planPodCluster(incident.shape, folder), false),
})

const GROUPS = new Map([
  ['growth', GROWTH],
  ['passing', PASSING],
])

/** `word` is a seed, a range such as 1-40, a group, an incident, or the name of a shape, which selects its control. */
const select = (word: string): readonly Selected[] => {
  if (word === 'kubernetes') return Object.entries(INCIDENTS).map(selectIncident)
  if (word === 'untried') return Object.entries(UNTRIED).map(selectIncident)
  const incident = INCIDENTS[word] ?? UNTRIED[word]
  if (incident !== undefined) return [selectIncident([word, incident])]
  const control = CONTROLS.find(({ shape }) => shape === word)
  if (control !== undefined) return [selectChange(word, control)]
  const group = GROUPS.get(word)
  if (group !== undefined) return group.map((change) => selectChange(String(CHANGES.indexOf(change) + 1), change))
  const [first = 0, last = first] = word.split('-').map(Number)
  if (!(first >= 1 && last >= first && last <= CHANGES.length))
    throw new Error(`"${word}" is no seed or range from 1 to ${CHANGES.length}, and none of --list kubernetes`)
  return CHANGES.slice(first - 1, last).map((change, at) => selectChange(String(first + at), change))
}

const formatResult = ({ outcome, failures, outage, story }: PlayResult): string =>
  compact([
    [outcome, ...failures].join(': '),
    outage.length > 0 && `${outage.length} broken, first ${outage[0]}`,
    story.join(' > '),
  ])
    .filter((part) => part !== '')
    .join(' | ')

const playAll = async (selected: readonly Selected[]): Promise<void> => {
  const claim = selected.some(({ platform }) => platform === 'processes') ? await claimSweepPorts() : undefined
  const counts = { right: 0, wrong: 0, harmless: 0, unplayed: 0 }
  const playQueue = async (queue: Selected[]) => {
    for (let next = queue.shift(); next !== undefined && !isInterrupted; next = queue.shift()) {
      const began = Date.now()
      const result = await next.play().catch(errorMessage)
      counts[typeof result === 'string' ? 'unplayed' : result.outcome] += 1
      const text = typeof result === 'string' ? `not played: ${result}` : formatResult(result)
      console.log(`${next.name} | ${next.title} | ${Math.round((Date.now() - began) / 1000)} s | ${text}`)
    }
  }
  const { alone = [], together = [] } = Object.groupBy(selected, ({ isAlone }) => (isAlone ? 'alone' : 'together'))
  await Promise.all(Array.from({ length: jobs }, () => playQueue(together)))
  await playQueue(alone)
  claim?.close()
  const { right, wrong, harmless, unplayed } = counts
  console.log(`kdr was right in ${right} of ${right + wrong} outages; ${harmless} harmless, ${unplayed} not played`)
  process.exitCode = wrong + unplayed > 0 ? 1 : 0
}

let isInterrupted = false
for (const signal of ['SIGINT', 'SIGTERM'])
  process.once(signal, () => {
    isInterrupted = true
    void Promise.allSettled([...openClusters].map((cluster) => cluster.remove())).then(() => process.exit(130))
  })

const selection = (positionals.length > 0 ? positionals : [`1-${CHANGES.length}`]).flatMap(select)
if (options.list) for (const { name, title } of selection) console.log(`${name} | ${title}`)
else await playAll(selection)
