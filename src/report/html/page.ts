// The page as one HTML file that loads nothing and runs nothing: its policy forbids both, whatever a journal says.
import { type Block, blocksOf, stampOf, titleOf } from '../page.ts'
import { hasSucceeded } from '../result.ts'
import type { Report } from '../types.ts'
import { budgetChart, partitionsChart, phasesChart } from './charts.ts'
import { html, type Markup, NOTHING } from './markup.ts'
import { STYLE } from './style.ts'

type Table = Extract<Block, { readonly kind: 'picture' }>['table']

const POLICY = "default-src 'none'; style-src 'unsafe-inline'; img-src data:; base-uri 'none'; form-action 'none'"

/** Empty, and people can write into it before they print or save the page. */
const field = (label: string): Markup => html`<span contenteditable="plaintext-only" role="textbox" aria-label="${label}"></span>`

/** The style knows tables by their use. */
const CLASSES: Readonly<Record<string, string>> = { 'What happened': 'moments', Decisions: 'decisions', 'Partitions and consumers over the run': 'numbers' }

const tableOf = ({ title, head, rows }: Table): Markup => {
  const cells = (row: readonly string[]): Markup =>
    head === null
      ? html`<tr><th scope="row">${row[0] ?? ''}</th><td>${row[1] || field(row[0] ?? '')}</td></tr>`
      : html`<tr>${row.map((cell) => html`<td>${cell}</td>`)}</tr>`
  const top = head === null ? NOTHING : html`<thead><tr>${head.map((name) => html`<th scope="col">${name}</th>`)}</tr></thead>`
  return html`<table class="${CLASSES[title] ?? 'plain'}"><caption>${title}</caption>${top}<tbody>${rows.map(cells)}</tbody></table>`
}

const actionsOf = ({ title, items }: Extract<Block, { readonly kind: 'actions' }>): Markup => html`<h3>${title}</h3>
<table class="actions"><caption>${title}</caption><thead><tr><th scope="col">Action</th><th scope="col">Owner</th><th scope="col">Due</th></tr></thead>
<tbody>${[...items, ''].map((item) => html`<tr><td>${item || field('Action')}</td><td>${field('Owner')}</td><td>${field('Due')}</td></tr>`)}</tbody></table>`

const pictureOf = ({ picture, table }: Extract<Block, { readonly kind: 'picture' }>, report: Report): Markup => {
  if (picture === 'phases') return phasesChart(report)
  if (picture === 'budget') return html`${budgetChart(report)}${tableOf(table)}`
  return html`${partitionsChart(report)}<details><summary>The numbers as a table</summary>${tableOf(table)}</details>`
}

const blockOf = (block: Block, report: Report): Markup => {
  switch (block.kind) {
    case 'heading':
      return block.level === 2 ? html`<h2>${block.text}</h2>` : html`<h3>${block.text}</h3>`
    case 'text':
      return html`<p>${block.text}</p>`
    case 'notice':
      return html`<div class="notice" role="note">${block.items.map((item) => html`<p>${item}.</p>`)}</div>`
    case 'list':
      return html`<ul>${block.items.map((item) => html`<li>${item}</li>`)}</ul>`
    case 'table':
      return tableOf(block)
    case 'actions':
      return actionsOf(block)
    case 'room':
      return html`<p class="room"><b>${block.for}</b>${field(block.for)}</p>`
    case 'picture':
      return pictureOf(block, report)
  }
}

/** Green only without any caveat. */
const moodOf = ({ outcome, caveats, kind, loss }: Report): string => {
  if (outcome === null || outcome === 'declined' || outcome === 'refused') return 'warn'
  if (!hasSucceeded({ outcome })) return 'bad'
  const isLossUnknown = kind === 'recovery' && loss?.records === null && loss.seconds === null
  return caveats.length > 0 || isLossUnknown || kind === 'job' ? 'warn' : 'good'
}

/** The whole document. */
export const htmlOf = (report: Report): string => {
  const [summary, ...blocks] = blocksOf(report)
  const about = `${report.cluster ?? 'unknown cluster'}${report.startedAt === null ? '' : `, ${stampOf(report.startedAt)}`}`
  return `<!doctype html>\n${
    html`<html lang="en"><head><meta charset="utf-8"><meta http-equiv="Content-Security-Policy" content="${POLICY}">
<meta name="viewport" content="width=device-width,initial-scale=1"><link rel="icon" href="data:,"><title>${titleOf(report)}</title>
<style>${{ markup: STYLE }}</style></head><body><main>
<h1>${titleOf(report)}</h1><p class="quiet">${about}</p>
<p class="outcome ${moodOf(report)}">${summary?.kind === 'text' ? summary.text : ''}</p>
${blocks.map((block) => blockOf(block, report))}
<p class="quiet screen">You can write into the empty fields, then print the page.</p>
</main></body></html>`.markup
  }\n`
}
