// The pictures as inline SVG. Positions are in percent and text has its own size, so they are as easy to read on a phone as on paper.
// Every picture has its numbers as text beside it.
import { duration, offset } from '../lines.ts'
import { hasObjectives } from '../result.ts'
import { highest, isBlind } from '../samples.ts'
import type { Report, Sample } from '../types.ts'
import { html, type Markup, NOTHING } from './markup.ts'

/** Lengths that people count in, in seconds. */
const STEPS = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10_800, 21_600, 43_200, 86_400]

interface Scale {
  /** The whole length in seconds. */
  readonly length: number
  /** In percent of the width, for SVG. */
  readonly at: (seconds: number) => string
  readonly ticks: readonly number[]
}

/** At most five labels fit on a phone. */
const scaleOf = (length: number): Scale => {
  const whole = Math.max(length, 1)
  const step = STEPS.find((each) => whole / each <= 4) ?? Math.ceil(whole / 4 / 86_400) * 86_400
  return {
    length: whole,
    at: (seconds) => `${((Math.min(Math.max(seconds, 0), whole) / whole) * 100).toFixed(3)}%`,
    ticks: Array.from({ length: Math.floor(whole / step) + 1 }, (_, at) => at * step),
  }
}

const lengthOf = ({ timeline, phases, samples }: Report): number =>
  Math.max(timeline.at(-1)?.seconds ?? 0, samples.at(-1)?.seconds ?? 0, ...phases.flatMap(({ spans }) => spans.map(({ to }) => to)))

const spanOf = ({ at, length }: Scale, from: number, to: number): { readonly x: string; readonly width: string } => ({
  x: at(from),
  width: `${((Math.max(0, Math.min(to, length) - from) / length) * 100).toFixed(3)}%`,
})

/** Labels below a picture: the first and the last stay inside it. */
const axis = ({ ticks, at, length }: Scale): Markup =>
  html`<svg class="axis" height="20" aria-hidden="true">${ticks.map((tick) => {
    const anchor = tick === 0 ? 'start' : tick / length > 0.9 ? 'end' : 'middle'
    return html`<line x1="${at(tick)}" x2="${at(tick)}" y1="0" y2="4"/><text x="${at(tick)}" y="17" text-anchor="${anchor}">${offset(tick)}</text>`
  })}</svg>`

export const budgetChart = ({ budget, kind }: Report): Markup => {
  if (budget === null || !hasObjectives(kind)) return NOTHING
  const { usedSeconds: used, targetSeconds: target } = budget
  const scale = scaleOf(Math.max(used, target))
  const [inside, over] = [spanOf(scale, 0, Math.min(used, target)), spanOf(scale, target, Math.max(used, target))]
  const says = `${duration(used)} of the time target of ${duration(target)}: ${Math.round((used / target) * 100)} % used`
  return html`<figure><svg class="budget" height="26" role="img" aria-label="${says}">
<rect class="track" x="0" width="${scale.at(target)}" height="26" rx="3"/>
<rect class="used" width="${inside.width}" height="26" rx="3"/>
${used > target ? html`<rect class="over" x="${over.x}" width="${over.width}" height="26"/>` : NOTHING}
${[0.5, 0.8].map((share) => html`<line class="mark" x1="${scale.at(target * share)}" x2="${scale.at(target * share)}" y1="0" y2="26"/>`)}
</svg>${axis(scale)}<figcaption>${says}. The lines mark 50 and 80 %.</figcaption></figure>`
}

/** A list, so that long titles wrap, with a bar for each phase on the same time line. */
export const phasesChart = (report: Report): Markup => {
  const scale = scaleOf(lengthOf(report))
  const row = ({ title, spans }: Report['phases'][number]): Markup => {
    const bars = spans.map(({ from, to }) => {
      const { x, width } = spanOf(scale, from, to)
      return html`<rect x="${x}" width="${width}" height="12"/>`
    })
    const took = duration(spans.reduce((sum, { from, to }) => sum + to - from, 0))
    return html`<li><span>${title}</span> <b>${took}</b><svg class="phase" height="12" aria-hidden="true"><line x1="0" x2="100%" y1="6" y2="6"/>${bars}</svg></li>`
  }
  return html`<figure><ol class="phases">${report.phases.map(row)}</ol>${axis(scale)}<figcaption>Time since the start of the run.</figcaption></figure>`
}

const HEIGHT = 120

type Measure = 'underReplicated' | 'leaderless' | 'consumerLag'

/** Each number holds until the next one. Where nothing was seen, the picture says so with a pattern of its own. */
const steps = (samples: readonly Sample[], measure: Measure, scale: Scale, most: number): readonly Markup[] =>
  samples.map((sample, at) => {
    const { x, width } = spanOf(scale, sample.seconds, samples[at + 1]?.seconds ?? scale.length)
    const value = sample[measure]
    if (value === null) return html`<rect class="unseen" x="${x}" width="${width}" height="${HEIGHT}"/>`
    // The line at the bottom says that everything had its replicas. It would say the opposite in the colour of partitions without a leader.
    if (value === 0 && measure === 'leaderless') return NOTHING
    const height = most === 0 ? 0 : (value / most) * (HEIGHT - 20)
    return html`<rect class="${measure}" x="${x}" width="${width}" y="${(HEIGHT - height - 2).toFixed(1)}" height="${(height + 2).toFixed(1)}"/>`
  })

interface Chart {
  readonly title: string
  /** What is drawn, the largest first, with its name in the legend. */
  readonly measures: readonly (readonly [measure: Measure, name: string])[]
}

const chartOf = (samples: readonly Sample[], scale: Scale, { title, measures }: Chart): Markup => {
  const most = Math.max(...measures.map(([measure]) => highest(samples, measure)?.[measure] ?? 0))
  const main = measures[0]?.[0] ?? 'underReplicated'
  const keys = [...measures, ...(samples.some((sample) => sample[main] === null) ? ([['unseen', 'not seen']] as const) : [])]
  return html`<figure><svg height="${HEIGHT}" role="img" aria-label="${title}: at most ${most}">
${measures.flatMap(([measure]) => steps(samples, measure, scale, most))}
<line x1="0" x2="100%" y1="18" y2="18"/><text x="2" y="13">${most}</text></svg>${axis(scale)}
<figcaption>${keys.map(([name, text]) => html`<span class="key"><i class="${name}"></i>${text}</span> `)}</figcaption></figure>`
}

/** Without a picture of what was always fine: the text above says that. A time in which no partition was seen is part of the outage. */
export const partitionsChart = (report: Report): Markup => {
  const { samples } = report
  const scale = scaleOf(lengthOf(report))
  const most = (measure: Measure): number => highest(samples, measure)?.[measure] ?? 0
  const leaderless = most('leaderless') > 0 ? ([['leaderless', 'Partitions without a leader']] as const) : []
  const partitions: Chart = { title: 'Partitions that lack replicas', measures: [['underReplicated', 'Partitions that lack replicas'], ...leaderless] }
  const lag: Chart = { title: 'Consumer lag in records', measures: [['consumerLag', 'Records that consumer groups have not read']] }
  const hasOutage = most('underReplicated') + most('leaderless') > 0 || samples.some(isBlind)
  return html`${hasOutage ? chartOf(samples, scale, partitions) : NOTHING}${most('consumerLag') > 0 ? chartOf(samples, scale, lag) : NOTHING}`
}
