// The rows of a run: what kdr needs, what the other tool needs, and whether that meets the target. A row without a
// figure is no pass. A target that kdr has never met has a wider `limit` beside it, and only that fails the run.
const short = (value) => String(Number(value.toPrecision(3)))
const seconds = (value) => (value < 1 ? `${short(value * 1000)} ms` : `${short(value)} s`)
const WORDS = {
  s: seconds,
  min: (value) => `${short(value)} min`,
  objects: String,
  requests: String,
  times: (value) => `${short(value)} times`,
  rows: (value) => `${value} rows`,
  '%': (value) => `${short(value)} %`,
  MiB: (value) => `${Math.round(value)} MiB`,
}

/** A row with a unit has a target for the figure itself, one without has it for the ratio. */
const figureOf = ({ ours, theirs, unit }) => (unit === undefined ? ours / theirs : ours)

const isWithin = (figure, { least, most }) => !(figure < least) && figure <= most

const resultOf = (row) => {
  if (row.why !== undefined) return 'not measured'
  if (row.target === undefined) return ''
  const goal = { least: row.least, most: row.target }
  if (isWithin(figureOf(row), goal)) return 'pass'
  return isWithin(figureOf(row), { ...goal, ...row.limit }) ? 'within limit' : 'missed'
}

const describeResult = (row) => {
  const [result, figure] = [resultOf(row), figureOf(row)]
  if (result !== 'within limit' && result !== 'missed') return result
  const [side, goal] = figure < row.least ? ['below', row.least] : ['above', row.target]
  return `${result}: ${short(100 * Math.abs(figure / goal - 1))} % ${side} the target`
}

const figures = ({ ours, theirs, unit, why }) => {
  if (why !== undefined) return ['', '', '']
  return unit === undefined ? [seconds(ours), seconds(theirs), short(ours / theirs)] : [WORDS[unit](ours), '', '']
}

const formatRange = ({ least, most }, unit) =>
  `${least === undefined ? '≤' : `${least} to`} ${unit === undefined ? most : WORDS[unit](most)}`

const cellsOf = (row) => {
  const { what, partitions, unit, target, least, limit } = row
  const goal = target === undefined ? undefined : { least, most: target }
  const ranges = [goal, goal && limit && { ...goal, ...limit }].map((range) => (range ? formatRange(range, unit) : ''))
  return [what, partitions?.toLocaleString('en') ?? '', ...figures(row), ...ranges, describeResult(row)]
}

const HEAD = ['What', 'Partitions', 'kdr', 'Other', 'Ratio', 'Target', 'Limit', 'Result']

/** Prints Markdown, for the pages that quote it, and the reason for each row without a figure. */
export const print = (rows) => {
  const cells = [HEAD, ...rows.map(cellsOf)]
  const widths = HEAD.map((_, column) => Math.max(...cells.map((line) => line[column].length)))
  const lines = [cells[0], widths.map((width) => '-'.repeat(width)), ...cells.slice(1)]
  for (const line of lines) console.log(`| ${line.map((cell, column) => cell.padEnd(widths[column])).join(' | ')} |`)
  for (const { what, partitions, why } of rows)
    if (why !== undefined)
      console.log(`\nnot measured: ${what}${partitions === undefined ? '' : `, ${partitions} partitions`}: ${why}`)
}

/** 0 only if every row has a figure and none misses both its target and its limit. */
export const exitOf = (rows) => (rows.every((row) => ['pass', 'within limit', ''].includes(resultOf(row))) ? 0 : 1)
