// The command of the outage sweep: see "The outage sweep" in test/README.md.
import { appendFileSync, cpSync, mkdirSync, mkdtempSync, realpathSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { parseArgs } from 'node:util'
import { compact } from '../../src/collections.ts'
import { errorMessage } from '../../src/errors.ts'
import { CHANGES, CONTROLS, GROWTH } from './catalogue.ts'
import type { Change } from './changes.ts'
import { claimSweepPorts, copyCluster, removeCluster, removeOpenClusters } from './cluster.ts'
import { type PlayResult, playChange } from './play.ts'

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    kdr: { type: 'string', default: path.join(import.meta.dirname, '../..') },
    out: { type: 'string', default: '.cache/outages' },
    unmonitored: { type: 'boolean' },
    list: { type: 'boolean' },
  },
})

/** `word` is a seed, a range such as 1-40, `growth`, or the name of a shape, which selects its control. */
const selectChanges = (word: string): readonly (readonly [seed: string, Change])[] => {
  const control = CONTROLS.find(({ shape }) => shape === word)
  if (control !== undefined) return [[word, control]]
  if (word === 'growth') return GROWTH.map((change) => [String(CHANGES.indexOf(change) + 1), change])
  const [first = 0, last = first] = word.split('-').map(Number)
  if (!(first >= 1 && last >= first && last <= CHANGES.length))
    throw new Error(`"${word}" is no seed or range of seeds from 1 to ${CHANGES.length}`)
  return CHANGES.slice(first - 1, last).map((change, at) => [String(first + at), change])
}

/** Keeps the transcript and the nodes' logs in the folder `out`. */
const playSeed = async (change: Change, out: string): Promise<PlayResult> => {
  rmSync(out, { recursive: true, force: true })
  mkdirSync(out, { recursive: true })
  const began = Date.now()
  const log = (text: string) =>
    appendFileSync(path.join(out, 'transcript.txt'), `[${Math.round((Date.now() - began) / 1000)} s] ${text}\n\n`)
  log(`${change.shape}: ${change.title}`)

  const folder = realpathSync(mkdtempSync(path.join(tmpdir(), 'kdr-outage-')))
  const { cluster, written } = await copyCluster(change.shape, folder, change.tls)
  try {
    return await playChange(change, { cluster, written, checkout: options.kdr, isMonitored: !options.unmonitored, log })
  } finally {
    for (const { name, home } of cluster.nodes)
      cpSync(home, path.join(out, name), { recursive: true, filter: (file) => file === home || file.endsWith('.log') })
    await removeCluster(cluster)
  }
}

const formatResult = ({ outcome, failures, outage, story }: PlayResult): string =>
  compact([
    [outcome, ...failures].join(': '),
    outage.length > 0 && `${outage.length} broken, first ${outage[0]}`,
    story.join(' > '),
  ])
    .filter((part) => part !== '')
    .join(' | ')

const playAll = async (selected: ReturnType<typeof selectChanges>): Promise<void> => {
  const claim = await claimSweepPorts()
  const counts = { right: 0, wrong: 0, harmless: 0, unplayed: 0 }
  for (const [seed, change] of selected) {
    const result = await playSeed(change, path.join(options.out, seed)).catch(errorMessage)
    counts[typeof result === 'string' ? 'unplayed' : result.outcome] += 1
    const text = typeof result === 'string' ? `not played: ${result}` : formatResult(result)
    console.log(`${seed} | ${change.shape}: ${change.title} | ${text}`)
  }
  claim.close()
  const { right, wrong, harmless, unplayed } = counts
  console.log(`kdr was right in ${right} of ${right + wrong} outages; ${harmless} harmless, ${unplayed} not played`)
  process.exitCode = wrong + unplayed > 0 ? 1 : 0
}

// The nodes would outlive this process.
for (const signal of ['SIGINT', 'SIGTERM'])
  process.once(signal, () => void removeOpenClusters().finally(() => process.exit(130)))

const selection = (positionals.length > 0 ? positionals : [`1-${CHANGES.length}`]).flatMap(selectChanges)
if (options.list) for (const [seed, { shape, title }] of selection) console.log(`${seed} | ${shape}: ${title}`)
else await playAll(selection)
