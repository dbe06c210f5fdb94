// A stand-in for Strimzi's operators, which no package registry has: `main.ts cluster`, `topic KAFKA` or `user KAFKA`.
// It runs in pods; `lab.mjs` puts it there. P1 to T5 in its comments are the facts that
// `test/kubernetes/strimzi-facts.test.ts` lists: each was seen with Strimzi 0.49.1, or read in its source.
import { log } from './api.ts'
import { runTopicOperator, runUserOperator } from './entity-operators.ts'
import { runKafkaLoop } from './kafka-loop.ts'
import { runPodLoop } from './pod-loop.ts'

const runOperator = async ([operator, cluster = '']: readonly string[]): Promise<void> => {
  if (operator === 'topic') return runTopicOperator(cluster)
  if (operator === 'user') return runUserOperator(cluster)
  await runPodLoop()
  await runKafkaLoop()
}

// The first process of a container ignores a signal for which it has no handler.
process.on('SIGTERM', () => process.exit(0))
void runOperator(process.argv.slice(2)).then(() => log('watching'))
