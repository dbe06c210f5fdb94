// Which tiers there are, what each needs, and which of them a command runs.
import { readdirSync } from 'node:fs'
import path from 'node:path'
import { chromiumReason, dockerLab, dockerReason, hostsLab, hostsReason, kafkaReason, kubernetesLab, kubernetesLabReason, kubernetesReason } from './tiers.mjs'

/** Real brokers in the quick run: a drill as a new user starts it, and every command that the manual shows. */
const CORE = ['test/real/drill.test.ts', 'test/real/manual.test.ts']
/** Each kills the recovery of one scenario around all its effects. The quick run kills that of a single broker: kill.test.ts. */
const KILLS = readdirSync(path.join(import.meta.dirname, 'simulated'))
  .filter((name) => name.endsWith('-kill.test.ts'))
  .map((name) => `test/simulated/${name}`)

const filesOf = (folder, names) => names.map((name) => `test/${folder}/${name}.test.ts`)
/** What an adapter does beyond whole recoveries, images and the shipped manifests. CI leaves these to `npm run test:long`. */
const DOCKER_ADAPTER = filesOf('docker', ['adapter', 'engine', 'lab', 'rebuild'])
const KUBERNETES_ADAPTER = filesOf('kubernetes', ['given-up', 'in-cluster', 'looks', 'obstacles', 'owner', 'reach', 'rebuild', 'tls', 'writes'])

// Tests of real clusters mostly wait for sessions to expire, so two labs run side by side; more of them would starve each
// other, and what was not seen in time is unknown.
const SIDE_BY_SIDE = ['--maxWorkers=2']
const ALONE = ['--maxWorkers=1', '--no-file-parallelism']
const without = (files) => files.flatMap((file) => ['--exclude', file])

const QUICK = [
  { name: 'unit', minutes: 4, reason: () => null, args: SIDE_BY_SIDE },
  { name: 'simulated', minutes: 3, reason: () => null, args: [...SIDE_BY_SIDE, ...without(KILLS)] },
  { name: 'core', minutes: 1, reason: kafkaReason, args: ['--project', 'real', ...SIDE_BY_SIDE, ...CORE] },
]
const REST = [
  { name: 'kills', minutes: 2, reason: () => null, args: ['--project', 'simulated', ...SIDE_BY_SIDE, ...KILLS] },
  { name: 'real', minutes: 16, reason: kafkaReason, args: [...SIDE_BY_SIDE, ...without(CORE)] },
]
/** Lanes that run beside each other, one tier after another in each: these tests mostly wait, and Kubernetes takes the longest. */
const BESIDE = [
  [
    { name: 'pages', minutes: 1, reason: chromiumReason, args: ALONE },
    { name: 'docker', minutes: 13, reason: dockerReason, lab: dockerLab, args: [...ALONE, ...without(DOCKER_ADAPTER)] },
    { name: 'contract', minutes: 7, reason: kafkaReason, args: ALONE },
    { name: 'hosts', minutes: 4, reason: hostsReason, lab: hostsLab, args: ALONE },
  ],
  [{ name: 'kubernetes', minutes: 18, reason: kubernetesReason, lab: kubernetesLab, args: [...ALONE, ...without(KUBERNETES_ADAPTER)] }],
]
const ADAPTERS = [
  { name: 'docker-adapter', minutes: 3, reason: dockerReason, lab: dockerLab, args: ['--project', 'docker', ...ALONE, ...DOCKER_ADAPTER] },
  { name: 'kubernetes-adapter', minutes: 10, reason: kubernetesReason, lab: kubernetesLab, args: ['--project', 'kubernetes', ...ALONE, ...KUBERNETES_ADAPTER] },
]

/** What has no lab here is left out. */
const longReason = async () => {
  const whys = { docker: dockerReason({}), kubernetes: await kubernetesLabReason({}) }
  const out = Object.entries(whys).filter(([, why]) => why !== null)
  const note = out.map(([lab, why]) => `those on ${lab} are left out: ${why}`).join('; ')
  return kafkaReason() ?? (out.length === 0 ? null : { exclude: out.map(([lab]) => `**/*${lab}*`), note })
}
const LONG = [{ name: 'long', minutes: 150, reason: longReason, args: SIDE_BY_SIDE }]

const RUNS = {
  quick: { tiers: QUICK, beside: [] },
  rest: { tiers: REST, beside: BESIDE },
  all: { tiers: [...QUICK, ...REST], beside: BESIDE.map((lane, at) => [...lane, ADAPTERS[at]]) },
}
const EVERY = [...QUICK, ...REST, ...BESIDE.flat(), ...ADAPTERS, ...LONG]

/** `asked`: nothing (the quick run), `all`, `rest` (what CI adds to the quick run), or names of tiers. */
export const planOf = (asked) => {
  const [first = 'quick', ...more] = asked
  if (more.length === 0 && first in RUNS) return RUNS[first]
  const unknown = asked.filter((name) => !EVERY.some((tier) => tier.name === name))
  if (unknown.length > 0) throw new Error(`there is no tier ${unknown.join(', ')}: ${[...Object.keys(RUNS), ...EVERY.map(({ name }) => name)].join(', ')}`)
  return { tiers: EVERY.filter(({ name }) => asked.includes(name)), beside: [] }
}

/** Says before anything runs what will, what will not and why, and about how long it takes. */
export const announce = async ({ tiers, beside }, { required }) => {
  const chosen = [...tiers, ...beside.flat()]
  const whys = await Promise.all(chosen.map(async ({ reason, lab }) => (required && lab !== undefined ? null : await reason({}))))
  const runs = chosen.filter((_, at) => whys[at] === null || whys[at].exclude !== undefined)
  const minutes = (of) => of.filter((tier) => runs.includes(tier)).reduce((sum, tier) => sum + tier.minutes, 0)
  const longest = Math.max(0, ...beside.map(minutes))
  console.log(`runs: ${runs.map(({ name }) => name).join(', ')}; about ${minutes(tiers) + longest} min on two cores`)
  for (const [at, { name }] of chosen.entries()) if (!runs.includes(chosen[at])) console.log(`cannot run: ${name}: ${whys[at]}`)
  const left = [...REST, ...BESIDE.flat(), ...ADAPTERS].filter((tier) => !chosen.includes(tier)).map(({ name }) => name)
  if (left.length > 0 && chosen.includes(QUICK[0])) console.log(`left out: ${left.join(', ')} (npm run test:all), and what takes hours (npm run test:long)`)
}
