// Recovering a killed broker. How long the broker itself takes to start is Kafka's, so the time counts from when it is
// in sync.
import { NAME } from '../lab.mjs'
import { median } from '../measure.mjs'

const secondsBetween = (lines, from, to) => {
  const [start, end] = [from, to].map((step) =>
    Date.parse(lines.find((line) => line.type === 'step.settled' && line.step === step)?.at),
  )
  if (Number.isNaN(end - start)) throw new Error(`the journal of the recovery does not have both ${from} and ${to}`)
  return (end - start) / 1000
}

export const killAndRecover = async ({ kdr }) => {
  await kdr(['lab', 'break', 'kill-broker', '--name', NAME])
  await kdr([
    'recover',
    'single-broker',
    '--cluster',
    NAME,
    '--non-interactive',
    '--allow',
    'restart,change,stop',
    '--confirm',
    NAME,
    '--output',
    'json',
  ])
  const { out } = await kdr(['runs', 'show', '--output', 'ndjson'])
  const lines = out.trim().split('\n').map(JSON.parse)
  return {
    verified: secondsBetween(lines, 'await-isr', 'verify-recovery'),
    elected: secondsBetween(lines, 'verify-recovery', 'elect-preferred'),
  }
}

/** By number of partitions, because both rows share the recoveries of each size. */
const series = new Map()

const recoveries = async (machine, { partitions }) => {
  if (!series.has(partitions))
    series.set(partitions, [
      await killAndRecover(machine),
      await killAndRecover(machine),
      await killAndRecover(machine),
    ])
  return series.get(partitions)
}

const row = (what, key, target) => ({
  what: `\`kdr recover single-broker\`, ${what}`,
  lab: 'each size',
  unit: 's',
  target: (partitions) => (partitions === 20_000 ? target : undefined),
  run: async (machine, lab) => ({ ours: median((await recoveries(machine, lab)).map((times) => times[key])) }),
})

export const recover = [
  row('from in sync to verified', 'verified', 20),
  row('from verified until the preferred leaders answer', 'elected'),
]
