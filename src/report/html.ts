// Renders the report of `kdr runs report`, a page of lessons learned, as one HTML file. The file loads nothing and runs
// nothing: its content security policy forbids both, whatever a journal says.

import { splitAtCommands } from '../model/command-layout.ts'
import { escapeHtml } from '../model/escaping.ts'
import { formatUtcTime } from '../units.ts'
import {
  capitalizeSentence,
  formatElapsed,
  formatIncidentTime,
  formatSeconds,
  hasObjectives,
  hasRunSucceeded,
} from './journal-summary.ts'
import { buildReportBlocks, formatReportTitle, type ReportBlock, type ReportTable } from './page.ts'
import { formatSpans, type IncidentReport, listTimedParts, type PhaseTime, type ReportSample } from './report-data.ts'
import {
  findPeakSample,
  isBlindSample,
  isOutageSample,
  isPartlyClosedSample,
  listSamplePeriods,
  type SampleMeasure,
} from './samples.ts'

/**
 * HTML as a type of its own. Everything that is put into a template is text and gets escaped, except other markup:
 * nothing from a journal can become an element by mistake.
 */
interface HtmlMarkup {
  readonly markup: string
}

type HtmlTemplateValue = HtmlMarkup | string | number | readonly HtmlMarkup[]

const isMarkup = (part: HtmlTemplateValue): part is HtmlMarkup => typeof part === 'object' && 'markup' in part

const renderValue = (part: HtmlTemplateValue): string => {
  if (typeof part === 'string' || typeof part === 'number') return escapeHtml(`${part}`)
  return isMarkup(part) ? part.markup : part.map(({ markup }) => markup).join('')
}

const html = (texts: TemplateStringsArray, ...parts: readonly HtmlTemplateValue[]): HtmlMarkup => ({
  markup: texts.reduce((all, text, at) => `${all}${renderValue(parts[at - 1] ?? '')}${text}`),
})

const EMPTY_MARKUP: HtmlMarkup = { markup: '' }

// The style of the page: one column, the reader's colour scheme, and black on white on paper.

const STYLESHEET = `
:root{color-scheme:light dark;--paper:#fff;--ink:#1c2024;--quiet:#5a6169;--line:#d5d9de;--soft:#f3f5f7;\
--data:#1f5fbf;--dataSoft:#8fb4e8;--bad:#b3261e;--good:#17703a;--warn:#8a5300}
@media (prefers-color-scheme:dark){:root{--paper:#14171a;--ink:#e7eaed;--quiet:#a3abb3;--line:#3a4047;--soft:#1e2226;\
--data:#7fb0ff;--dataSoft:#3f6cae;--bad:#ff8a80;--good:#6fd08c;--warn:#f0b45a}}
*{box-sizing:border-box}
html{-webkit-text-size-adjust:100%}
body{margin:0 auto;padding:2rem 1rem 4rem;max-width:54rem;background:var(--paper);color:var(--ink);\
font:1rem/1.5 system-ui,-apple-system,"Segoe UI",Roboto,"DejaVu Sans",sans-serif;overflow-wrap:break-word}
h1{margin:0 0 .25rem;font-size:1.7rem;line-height:1.2}
h2{margin:3rem 0 .75rem;padding-top:.75rem;border-top:2px solid var(--ink);font-size:1.3rem;line-height:1.25}
h3{margin:1.75rem 0 .5rem;font-size:1.05rem}
p,ul,figure,table{margin:0 0 1rem}
ul{padding-left:1.2rem}
li{margin:.25rem 0}
code{display:block;margin:.2rem 0;white-space:pre-wrap;overflow-wrap:anywhere;user-select:all}
.quiet,figcaption{color:var(--quiet);font-size:.9rem}
figcaption{margin-top:.3rem}
.outcome{margin:1rem 0;padding:.6rem .9rem;border-left:5px solid var(--quiet);background:var(--soft);\
font-size:1.15rem;font-weight:600}
.outcome.good{border-color:var(--good)}.outcome.bad{border-color:var(--bad)}.outcome.warn{border-color:var(--warn)}
.notice{padding:.5rem .9rem;border:1px solid var(--warn)}
table{width:100%;border-collapse:collapse;font-size:.95rem}
caption{position:absolute;width:1px;height:1px;overflow:hidden;clip-path:inset(50%)}
td:last-child,.decisions td,.actions td:first-child,.phases span,li{overflow-wrap:anywhere}
th,td{padding:.4rem .75rem .4rem 0;border-bottom:1px solid var(--line);text-align:left;vertical-align:top}
thead th{white-space:nowrap;color:var(--quiet);font-size:.85rem;font-weight:600}
tbody th{width:12rem;font-weight:600}
.moments td:nth-child(-n+2),.decisions td:first-child,.numbers td{white-space:nowrap;font-variant-numeric:tabular-nums}
.moments td:last-child{width:99%}
.decisions td:nth-child(2){width:60%}
.moments td:nth-child(2){color:var(--quiet)}
.actions td:nth-child(1){width:62%}
[contenteditable]{display:block;min-height:1.5em;outline-offset:2px}
.room{display:grid;grid-template-columns:auto 1fr;gap:.75rem}
.room [contenteditable],tbody th+td>[contenteditable]{border-bottom:1px dotted var(--quiet)}
svg{display:block;width:100%;overflow:visible;shape-rendering:crispEdges}
svg text{fill:var(--quiet);font:12px system-ui,"DejaVu Sans",sans-serif}
svg line{stroke:var(--line)}
.track{fill:var(--soft);stroke:var(--line)}.used,.phase rect{fill:var(--data)}.over{fill:var(--bad)}\
.mark{stroke:var(--quiet);stroke-dasharray:3 3}
.phase rect{stroke:var(--data);stroke-width:2}
.phases{margin:0;padding:0;list-style:none}
.phases li{display:grid;grid-template-columns:1fr auto;gap:.1rem 1rem;margin:0 0 .6rem}
.phases svg{grid-column:1/-1}
.phases b{font-weight:600;font-variant-numeric:tabular-nums}
.underReplicated,.consumerLag{fill:var(--dataSoft);background:var(--dataSoft)}\
.leaderless,.outage{fill:var(--bad);background:var(--bad)}
.closed{fill:var(--bad);background:var(--bad);opacity:.25}
.blind{fill:var(--warn);background:var(--warn);opacity:.45}
.key{display:inline-block;margin-right:1rem}\
.key i{display:inline-block;width:.8em;height:.8em;margin-right:.4em;border:1px solid var(--quiet)}
summary{cursor:pointer;color:var(--data)}
@media (max-width:38rem){
body{padding-top:1.25rem}
h1{font-size:1.4rem}
tbody th{width:8.5rem}
.room{display:block}
.moments td:nth-child(2),.moments th:nth-child(2){display:none}
.decisions thead{display:none}
.decisions tr{display:block;padding:.5rem 0;border-bottom:1px solid var(--line)}
.decisions td:nth-child(n){display:block;width:auto;padding:0;border:0}
.decisions td:nth-child(2){font-weight:600}
.decisions td:nth-child(1),.decisions td:nth-child(n+3){color:var(--quiet);font-size:.9rem}
}
@media print{
:root{color-scheme:light;--paper:#fff;--ink:#000;--quiet:#444;--line:#bbb;--soft:#f3f3f3;\
--data:#1f5fbf;--dataSoft:#8fb4e8;--bad:#b3261e;--good:#17703a;--warn:#8a5300}
*{print-color-adjust:exact;-webkit-print-color-adjust:exact}
@page{margin:16mm 14mm}
html{font-size:10pt}
body{max-width:none;padding:0}
h2,h3{break-after:avoid}tr,li,figure,.room,.actions{break-inside:avoid}
thead{display:table-header-group}
.screen{display:none}
details::details-content{content-visibility:visible;block-size:auto}
}`

// The pictures as inline SVG. Positions are in percent and text has its own size, so they are as easy to read on a
// phone as on paper. Every picture has its numbers as text beside it.

/** Lengths that people count in, in seconds. */
const TICK_STEPS_SECONDS = [
  1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10_800, 21_600, 43_200, 86_400,
]

interface ChartScale {
  /** The whole length in seconds. */
  readonly length: number
  /** Returns the position of a time in percent of the width, for SVG. */
  readonly at: (seconds: number) => string
  readonly ticks: readonly number[]
}

/** Builds the time axis of a chart. It has at most five labels, so that they fit on a phone. */
const createScale = (length: number): ChartScale => {
  const axisSeconds = Math.max(length, 1)
  const step =
    TICK_STEPS_SECONDS.find((each) => axisSeconds / each <= 4) ?? Math.ceil(axisSeconds / 4 / 86_400) * 86_400
  return {
    length: axisSeconds,
    at: (seconds) => `${((Math.min(Math.max(seconds, 0), axisSeconds) / axisSeconds) * 100).toFixed(3)}%`,
    ticks: Array.from({ length: Math.floor(axisSeconds / step) + 1 }, (_, at) => at * step),
  }
}

const computeRunSeconds = ({ timeline, phases, steps, samples }: IncidentReport): number =>
  Math.max(
    timeline.at(-1)?.seconds ?? 0,
    samples.at(-1)?.seconds ?? 0,
    ...[...phases, ...steps].flatMap(({ spans }) => spans.map(({ to }) => to)),
  )

/** Returns the position and the width of a period on the time axis, in percent. */
const computeSpan = (
  { at, length }: ChartScale,
  from: number,
  to: number,
): { readonly x: string; readonly width: string } => ({
  x: at(from),
  width: `${((Math.max(0, Math.min(to, length) - from) / length) * 100).toFixed(3)}%`,
})

/** Chooses how a label is aligned, so that the first and the last one stay inside the picture. */
const getLabelAnchor = (tick: number, length: number): string => {
  if (tick === 0) return 'start'
  return tick / length > 0.9 ? 'end' : 'middle'
}

/** Renders the labels of the time axis, which stand below a picture. */
const renderAxis = ({ ticks, at, length }: ChartScale): HtmlMarkup => {
  const renderTick = (tick: number): HtmlMarkup => {
    const x = at(tick)
    const anchor = getLabelAnchor(tick, length)
    const label = html`<text x="${x}" y="17" text-anchor="${anchor}">${formatElapsed(tick)}</text>`
    return html`<line x1="${x}" x2="${x}" y1="0" y2="4"/>${label}`
  }
  return html`<svg class="axis" height="20" aria-hidden="true">${ticks.map(renderTick)}</svg>`
}

/** Draws a bar that shows how much of the time target (`budget`) the incident has used. */
const renderRtoChart = ({ budget, kind, incidentTime }: IncidentReport): HtmlMarkup => {
  if (budget === null || !hasObjectives(kind)) return EMPTY_MARKUP
  const time = incidentTime ?? { seconds: budget.usedSeconds, isLowerBound: false }
  const [used, target] = [time.seconds, budget.targetSeconds]
  const scale = createScale(Math.max(used, target))
  const [inside, over] = [
    computeSpan(scale, 0, Math.min(used, target)),
    computeSpan(scale, target, Math.max(used, target)),
  ]
  const caption =
    `${capitalizeSentence(formatIncidentTime(time))} of the time target of ${formatSeconds(target)}: ` +
    `${time.isLowerBound ? 'at least ' : ''}${Math.round((used / target) * 100)} % used`
  const marks = [0.5, 0.8].map((share) => {
    const x = scale.at(target * share)
    return html`<line class="mark" x1="${x}" x2="${x}" y1="0" y2="26"/>`
  })
  return html`<figure><svg class="budget" height="26" role="img" aria-label="${caption}">
<rect class="track" x="0" width="${scale.at(target)}" height="26" rx="3"/>
<rect class="used" width="${inside.width}" height="26" rx="3"/>
${used > target ? html`<rect class="over" x="${over.x}" width="${over.width}" height="26"/>` : EMPTY_MARKUP}
${marks}
</svg>${renderAxis(scale)}<figcaption>${caption}. The lines mark 50 and 80 %.</figcaption></figure>`
}

/** Draws a bar for each step or phase on the same time line. It is a list, so that long titles wrap. */
const renderPhasesChart = (report: IncidentReport): HtmlMarkup => {
  const scale = createScale(computeRunSeconds(report))
  const row = ({ title, spans }: Omit<PhaseTime, 'phase'>): HtmlMarkup => {
    const bars = spans.map(({ from, to }) => {
      const { x, width } = computeSpan(scale, from, to)
      return html`<rect x="${x}" width="${width}" height="12"/>`
    })
    const took = formatSpans(spans)
    const baseline = html`<line x1="0" x2="100%" y1="6" y2="6"/>`
    const chart = html`<svg class="phase" height="12" aria-hidden="true">${baseline}${bars}</svg>`
    return html`<li><span>${title}</span> <b>${took}</b>${chart}</li>`
  }
  const caption = html`<figcaption>Time since the start of the run.</figcaption>`
  return html`<figure><ol class="phases">${listTimedParts(report).parts.map(row)}</ol>${renderAxis(scale)}${caption}</figure>`
}

const CHART_HEIGHT_PX = 120
/**
 * The lowest consumer lag that gets a chart. Healthy groups are a few records behind too, and a chart would make that
 * look like the incident.
 */
const MIN_CHARTED_LAG = 100

/** Draws one bar for each sample, which reaches to the next sample. */
const renderSampleBars = (
  samples: readonly ReportSample[],
  measure: SampleMeasure,
  scale: ChartScale,
  peak: number,
): readonly HtmlMarkup[] =>
  samples.map((sample, at) => {
    const { x, width } = computeSpan(scale, sample.seconds, samples[at + 1]?.seconds ?? scale.length)
    const value = sample[measure]
    if (value === null || sample.outage) return EMPTY_MARKUP
    // A value of 0 is drawn as a thin line at the bottom, which means that all is well. Leave that line out for
    // partitions without a leader, because their colour would suggest the opposite.
    if (value === 0 && measure === 'leaderless') return EMPTY_MARKUP
    // The highest bar leaves room for the label at the top, and every bar gets 2 px more, so that 0 stays visible.
    const height = peak === 0 ? 0 : (value / peak) * (CHART_HEIGHT_PX - 20)
    const y = (CHART_HEIGHT_PX - height - 2).toFixed(1)
    return html`<rect class="${measure}" x="${x}" width="${width}" y="${y}" height="${(height + 2).toFixed(1)}"/>`
  })

interface SampleChart {
  readonly title: string
  /** What is drawn, the largest first, with its name in the legend. */
  readonly measures: readonly (readonly [measure: SampleMeasure, name: string])[]
  /** Periods that fill the whole height, with their class and their name in the legend. */
  readonly bands: readonly (readonly [holds: (sample: ReportSample) => boolean, className: string, name: string])[]
}

const renderSampleChart = (
  samples: readonly ReportSample[],
  scale: ChartScale,
  { title, measures, bands }: SampleChart,
): HtmlMarkup => {
  const peak = Math.max(...measures.map(([measure]) => findPeakSample(samples, measure)?.[measure] ?? 0))
  const drawn = bands.filter(([holds]) => samples.some(holds))
  const rects = drawn.flatMap(([holds, className]) =>
    listSamplePeriods(samples, holds).map(({ from, to }) => {
      const { x, width } = computeSpan(scale, from, to ?? scale.length)
      return html`<rect class="${className}" x="${x}" width="${width}" y="18" height="${CHART_HEIGHT_PX - 18}"/>`
    }),
  )
  const keys = [...drawn.map(([, ...key]) => key), ...(peak === 0 ? [] : measures)]
  const label = [`${title}: at most ${peak}`, ...drawn.map(([, , name]) => name)].join('. ')
  // Without any bar, the chart shows only bands, whose full height stands for all partitions.
  const top = peak === 0 ? 'all partitions' : peak
  const legend = keys.map(([name, text]) => html`<span class="key"><i class="${name}"></i>${text}</span> `)
  return html`<figure><svg height="${CHART_HEIGHT_PX}" role="img" aria-label="${label}">
${rects}${measures.flatMap(([measure]) => renderSampleBars(samples, measure, scale, peak))}
<line x1="0" x2="100%" y1="18" y2="18"/><text x="2" y="13">${top}</text></svg>${renderAxis(scale)}
<figcaption>${legend}</figcaption></figure>`
}

/** Draws the charts of partitions and consumer lag. A chart is omitted if its numbers were always fine. */
const renderPartitionsChart = (report: IncidentReport): HtmlMarkup => {
  const { samples } = report
  const scale = createScale(computeRunSeconds(report))
  const peak = (measure: SampleMeasure): number => findPeakSample(samples, measure)?.[measure] ?? 0
  const leaderless = peak('leaderless') > 0 ? ([['leaderless', 'Partitions without a leader']] as const) : []
  const partitions: SampleChart = {
    title: 'Partitions that lack replicas',
    measures: [['underReplicated', 'Partitions that lack replicas'], ...leaderless],
    bands: [
      [isOutageSample, 'outage', 'Total outage'],
      [isPartlyClosedSample, 'closed', 'Some topics are closed to clients'],
      [isBlindSample, 'blind', 'No partition seen: perhaps a total outage'],
    ],
  }
  const lag: SampleChart = {
    title: 'Consumer lag in records',
    measures: [['consumerLag', 'Records that consumer groups have not read']],
    bands: [],
  }
  const hasOutage =
    peak('underReplicated') + peak('leaderless') > 0 ||
    samples.some((each) => isOutageSample(each) || isBlindSample(each))
  const partitionsChart = hasOutage ? renderSampleChart(samples, scale, partitions) : EMPTY_MARKUP
  const lagChart = peak('consumerLag') >= MIN_CHARTED_LAG ? renderSampleChart(samples, scale, lag) : EMPTY_MARKUP
  return html`${partitionsChart}${lagChart}`
}

const CONTENT_SECURITY_POLICY =
  "default-src 'none'; style-src 'unsafe-inline'; img-src data:; base-uri 'none'; form-action 'none'"

/** Renders an empty field into which people can write before they print or save the page. */
const renderEditableField = (label: string): HtmlMarkup =>
  html`<span contenteditable="plaintext-only" role="textbox" aria-label="${label}"></span>`

/** The CSS class of a table, by its title. */
const TABLE_CLASSES: Readonly<Record<string, string>> = {
  'What happened': 'moments',
  Decisions: 'decisions',
  'Partitions and consumers over the run': 'numbers',
}

const renderTableHead = (names: readonly string[]): HtmlMarkup =>
  html`<thead><tr>${names.map((name) => html`<th scope="col">${name}</th>`)}</tr></thead>`

/** Renders prose, with each command as a block of its own. */
const renderHtmlText = (text: string, commands: readonly string[]): readonly HtmlMarkup[] =>
  splitAtCommands(text, commands).map((part) =>
    typeof part === 'string' ? html`${part}` : html`<code>${part.line}</code>`,
  )

const renderHtmlTable = ({ title, head, rows }: ReportTable, commands: readonly string[]): HtmlMarkup => {
  const renderRow = (row: readonly string[]): HtmlMarkup =>
    head === null
      ? html`<tr><th scope="row">${row[0] ?? ''}</th><td>${row[1] ? renderHtmlText(row[1], commands) : renderEditableField(row[0] ?? '')}</td></tr>`
      : html`<tr>${row.map((cell) => html`<td>${renderHtmlText(cell, commands)}</td>`)}</tr>`
  const header = head === null ? EMPTY_MARKUP : renderTableHead(head)
  const body = html`<tbody>${rows.map(renderRow)}</tbody>`
  return html`<table class="${TABLE_CLASSES[title] ?? 'plain'}"><caption>${title}</caption>${header}${body}</table>`
}

const renderActionRow = (item: string, commands: readonly string[]): HtmlMarkup => {
  const action = item === '' ? renderEditableField('Action') : renderHtmlText(item, commands)
  const cells = [action, renderEditableField('Owner'), renderEditableField('Due')]
  return html`<tr>${cells.map((cell) => html`<td>${cell}</td>`)}</tr>`
}

const renderActions = (
  { title, items }: Extract<ReportBlock, { readonly kind: 'actions' }>,
  commands: readonly string[],
): HtmlMarkup =>
  html`<h3>${title}</h3>
<table class="actions"><caption>${title}</caption>${renderTableHead(['Action', 'Owner', 'Due'])}
<tbody>${[...items, ''].map((item) => renderActionRow(item, commands))}</tbody></table>`

const renderPicture = (
  { picture, table }: Extract<ReportBlock, { readonly kind: 'picture' }>,
  report: IncidentReport,
  commands: readonly string[],
): HtmlMarkup => {
  if (picture === 'phases') return renderPhasesChart(report)
  if (picture === 'budget') return html`${renderRtoChart(report)}${renderHtmlTable(table, commands)}`
  const numbers = html`<details><summary>The numbers as a table</summary>${renderHtmlTable(table, commands)}</details>`
  return html`${renderPartitionsChart(report)}${numbers}`
}

const renderHtmlBlock = (block: ReportBlock, report: IncidentReport, commands: readonly string[]): HtmlMarkup => {
  switch (block.kind) {
    case 'heading':
      return block.level === 2 ? html`<h2>${block.text}</h2>` : html`<h3>${block.text}</h3>`
    case 'text':
      return html`<p>${renderHtmlText(block.text, commands)}</p>`
    case 'notice':
      return html`<div class="notice" role="note">${block.items.map((item) => html`<p>${item}.</p>`)}</div>`
    case 'list':
      return html`<ul>${block.items.map((item) => html`<li>${renderHtmlText(item, commands)}</li>`)}</ul>`
    case 'table':
      return renderHtmlTable(block, commands)
    case 'actions':
      return renderActions(block, commands)
    case 'blank':
      return html`<p class="room"><b>${block.question}</b>${renderEditableField(block.question)}</p>`
    case 'picture':
      return renderPicture(block, report, commands)
  }
}

/** Chooses the colour of the outcome. It is green only for a success without any caveat. */
const getOutcomeClass = ({ outcome, caveats, kind, loss }: IncidentReport): string => {
  if (outcome === null || outcome === 'declined' || outcome === 'refused') return 'warn'
  if (!hasRunSucceeded({ outcome })) return 'bad'
  const isLossUnknown = kind === 'recovery' && loss?.records === null && loss.seconds === null
  return caveats.length > 0 || isLossUnknown || kind === 'job' ? 'warn' : 'good'
}

/** Renders the whole HTML document. `commands` are those that the texts of the report may have. */
export const renderHtmlReport = (report: IncidentReport, commands: readonly string[] = []): string => {
  // The first block is the summary, which gets a box in the colour of the outcome.
  const [summary, ...blocks] = buildReportBlocks(report)
  const title = formatReportTitle(report)
  const started = report.startedAt === null ? '' : `, ${formatUtcTime(report.startedAt)}`
  const subtitle = `${report.cluster ?? 'unknown cluster'}${started}`
  const policy = html`<meta http-equiv="Content-Security-Policy" content="${CONTENT_SECURITY_POLICY}">`
  const page = html`<html lang="en"><head><meta charset="utf-8">${policy}
<meta name="viewport" content="width=device-width,initial-scale=1"><link rel="icon" href="data:,">\
<title>${title}</title>
<style>${{ markup: STYLESHEET }}</style></head><body><main>
<h1>${title}</h1><p class="quiet">${subtitle}</p>
<p class="outcome ${getOutcomeClass(report)}">${summary?.kind === 'text' ? renderHtmlText(summary.text, commands) : ''}</p>
${blocks.map((block) => renderHtmlBlock(block, report, commands))}
<p class="quiet screen">You can write into the empty fields, then print the page.</p>
</main></body></html>`
  return `<!doctype html>\n${page.markup}\n`
}
