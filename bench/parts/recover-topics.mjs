// Bringing back many small deleted topics in one run, beside bringing back one.
import path from 'node:path'
import { NAME } from '../lab.mjs'
import { median } from '../measure.mjs'

const MANY_TOPICS = 100
const RECORDS = 5
const ROUNDS = 3

const measureRecoveries = async ({ home, kdr }, lab) => {
  const cluster = ['--cluster', NAME, '--store', path.join(home, 'deleted-topics')]
  const recoverDeleted = async (prefix, count) => {
    const names = Array.from({ length: count }, (_, at) => `${prefix}${at}`)
    await lab.create(
      names.map((name) => `${name}:1:3`),
      RECORDS,
    )
    await kdr(['backup', 'create', '--topic', `${prefix}*`, ...cluster])
    await lab.remove(prefix)
    const grants = ['--non-interactive', '--allow', 'change', '--output', 'json']
    const { wall, out } = await kdr(['recover', 'topic', ...names, ...cluster, ...grants])
    const whole = JSON.parse(out).recovery.topics.filter(({ restored }) => restored === RECORDS)
    if (whole.length !== count) throw new Error(`only ${whole.length} of ${count} topics have come back`)
    await lab.remove(prefix)
    return wall
  }

  const [ours, theirs] = [[], []]
  for (let round = 0; round < ROUNDS; round += 1) {
    theirs.push(await recoverDeleted(`one-${round}-`, 1))
    ours.push(await recoverDeleted(`many-${round}-`, MANY_TOPICS))
  }
  return { ours: median(ours), theirs: median(theirs) }
}

const [PLANNED_TOPICS, FEW_TOPICS, ARCHIVES] = [100, 10, 100]

/** Compares the CPU time of two dry runs on one chain. */
const measurePlans = async ({ home, kdr }, lab) => {
  const cluster = ['--cluster', NAME, '--store', path.join(home, 'planned-topics')]
  const names = Array.from({ length: PLANNED_TOPICS }, (_, at) => `planned-${at}`)
  await lab.create(
    names.map((name) => `${name}:10:3`),
    1,
  )
  for (let made = 0; made < ARCHIVES; made += 1)
    await kdr(['backup', 'create', '--topic', 'planned-*', ...(made > 0 ? ['--incremental'] : []), ...cluster])
  await lab.remove('planned-')
  const plan = async (topics) => (await kdr(['recover', 'topic', ...topics, ...cluster, '--dry-run'])).cpu
  return { theirs: await plan(names.slice(0, FEW_TOPICS)), ours: await plan(names) }
}

export const recoverTopics = [
  {
    what: `\`kdr recover topic\`: ${MANY_TOPICS} small deleted topics ÷ one`,
    lab: 'once',
    target: () => 3,
    run: measureRecoveries,
  },
  {
    what: `CPU time of its dry run with ${ARCHIVES} archives: ${PLANNED_TOPICS} topics ÷ ${FEW_TOPICS}`,
    lab: 'once',
    target: () => 1.5,
    run: measurePlans,
  },
]
