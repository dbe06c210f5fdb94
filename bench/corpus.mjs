// Starts one deployment of the corpus, and times `kdr diagnose` of two builds on it in turn.
//   node bench/corpus.mjs NAME OUR-KDR THEIR-KDR
import { measure, measureInTurn } from './measure.mjs'

const ROUNDS = 7
const [name, ours, theirs] = process.argv.slice(2)

const loadDeployment = async () => {
  if (name !== 'chart')
    return Object.values(await import('../test/deployments/docker/rows.ts')).find((row) => row.name === name)
  return (await import('../test/deployments/kubernetes/rows.ts')).buildChartRow(name, { controllers: 3, brokers: 0 })
}

const deployment = await loadDeployment()
const running = await deployment.start()
const diagnose = (kdr) => () => measure([process.execPath, kdr, 'diagnose', ...running.flags, '--timeout', '1m'])
const compare = async () => {
  // Right after a start or a kill, the verdict may be `unknown`.
  for (let left = ROUNDS; left > 0; left -= 1) if (await diagnose(theirs)().catch(() => null)) break
  return measureInTurn(ROUNDS, { ours: diagnose(ours), theirs: diagnose(theirs) }, 1)
}
try {
  const healthy = await compare()
  await running.kill(deployment.brokers.slice(-1))
  console.log(JSON.stringify({ healthy, 'broker killed': await compare() }))
} finally {
  await running.remove()
}
