// A stand-in for Strimzi's operators, which no package registry has: `main.ts cluster`, `topic KAFKA` or `user KAFKA`.
// It runs in pods; `lab.mjs` puts it there. P1 to T5 in its comments are the facts that
// `test/kubernetes/strimzi-facts.test.ts` lists: each was seen with Strimzi 0.49.1, or read in the source of 1.4.0.
import { mkdirSync, writeFileSync } from 'node:fs'
import { log, readSecretData } from './api.ts'
import { runTopicOperator, runUserOperator } from './entity-operators.ts'
import { runKafkaLoop } from './kafka-loop.ts'
import { runPodLoop } from './pod-loop.ts'
import { SECRETS_FOLDER } from './shapes.ts'

/** `main.ts secrets FOLDER=SECRET...`, in the init container of a node. */
const copySecrets = async (pairs: readonly string[]): Promise<void> => {
  for (const [folder, name = ''] of pairs.map((pair) => pair.split('='))) {
    const files = Object.entries(await readSecretData(name))
    if (files.length === 0) throw new Error(`Secret ${name} does not exist`)
    mkdirSync(`${SECRETS_FOLDER}/${folder}`, { recursive: true })
    for (const [key, value] of files) writeFileSync(`${SECRETS_FOLDER}/${folder}/${key}`, value)
  }
  process.exit(0)
}

const runOperator = async ([operator, cluster = '', ...more]: readonly string[]): Promise<void> => {
  if (operator === 'secrets') return copySecrets([cluster, ...more])
  if (operator === 'topic') return runTopicOperator(cluster)
  if (operator === 'user') return runUserOperator(cluster)
  await runPodLoop()
  await runKafkaLoop()
}

// The first process of a container ignores a signal for which it has no handler.
process.on('SIGTERM', () => process.exit(0))
void runOperator(process.argv.slice(2)).then(() => log('watching'))
