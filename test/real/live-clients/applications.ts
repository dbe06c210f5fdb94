// Runs the Java and the librdkafka application, and keeps their ledger. An application takes the lines `produce TOPIC
// FIRST` and `consume TOPIC GROUP`, and ends with its input. It prints `acked TOPIC NUMBER` and `read GROUP NUMBER`.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { onTestFinished } from 'vitest'
import { pushToGroup } from '../../../src/collections.ts'
import { CONFLUENT_KAFKA, installFromPyPi } from '../../lab/install.ts'
import { LOGIN_PASSWORD, PLAIN_MODULE } from '../../lab/secured-node.ts'
import { waitForValue } from '../waiting.ts'
import { keepOutput, type LosableNode } from './losable-node.ts'

export const LIBRARIES = ['java', 'rdkafka'] as const
type Library = (typeof LIBRARIES)[number]

/** A consumer that was refused a topic asks for it again only after 5 min. */
const CLIENT_TIMEOUT_MS = 400_000

/** Where the applications connect. They log in, unless `isPlaintext` is set. */
type Listener = Pick<LosableNode, 'java' | 'jvmOptions' | 'appAddress'> & { readonly isPlaintext?: true }

const spawnApplication = ({ java, jvmOptions, appAddress, isPlaintext }: Listener, library: Library) => {
  const connect = (...login: readonly string[]) => [
    `bootstrap.servers=${appAddress}`,
    ...(isPlaintext ? [] : ['security.protocol=SASL_PLAINTEXT', 'sasl.mechanism=PLAIN', ...login]),
  ]
  if (library === 'java') {
    const login = `sasl.jaas.config=${PLAIN_MODULE} required username="java" password="${LOGIN_PASSWORD}";`
    return spawn(java, [...jvmOptions, join(import.meta.dirname, 'Application.java'), ...connect(login)])
  }
  const packages = installFromPyPi(CONFLUENT_KAFKA)
  const login = ['sasl.username=rdkafka', `sasl.password=${LOGIN_PASSWORD}`]
  const args = [join(import.meta.dirname, 'application.py'), ...connect(...login)]
  return spawn('python3', args, { env: { ...process.env, PYTHONPATH: packages } })
}

/** They end with the test. */
export const createApplications = (node: Listener) => {
  const numbers = new Map<string, number[]>()
  const lastErrors = new Map<string, string>()
  const running = new Map<Library, ReturnType<typeof spawnApplication>>()
  const start = (library: Library) => {
    const child = spawnApplication(node, library)
    onTestFinished(() => void child.kill('SIGKILL'))
    createInterface(child.stderr).on('line', (line) => lastErrors.set(library, line))
    createInterface(child.stdout).on('line', (line) => {
      keepOutput(`${library}: ${line}`)
      const [verb, name, number] = line.split(' ')
      if (verb === 'acked' || verb === 'read') pushToGroup(numbers, `${verb} ${name}`, Number(number))
      else if (verb === 'error') lastErrors.set(`${library} ${name}`, line)
    })
    running.set(library, child)
    return child
  }
  const send = (library: Library, line: string) =>
    void (running.get(library) ?? start(library)).stdin.write(`${line}\n`)
  const listAcked = (topic: string): readonly number[] => numbers.get(`acked ${topic}`) ?? []
  return {
    listAcked,
    listRead: (group: string): readonly number[] => numbers.get(`read ${group}`) ?? [],
    produce: (library: Library, topic: string) => send(library, `produce ${topic} ${listAcked(topic).length}`),
    consume: (library: Library, topic: string, group: string) => send(library, `consume ${topic} ${group}`),
    /** Waits until `isDone` holds for all names. A timeout shows the last errors of the clients. */
    waitFor: (what: string, names: readonly string[], isDone: (name: string) => boolean) =>
      waitForValue(what, () => names.every(isDone), { timeout: CLIENT_TIMEOUT_MS }).catch((error) => {
        const late = names.filter((name) => !isDone(name))
        throw new Error(`${error.message}: ${late.join(', ')}\n${[...lastErrors.values()].join('\n')}`)
      }),
    stop: async () => {
      await Promise.all([...running.values()].map((child) => child.stdin.end() && once(child, 'close')))
      running.clear()
    },
  }
}
