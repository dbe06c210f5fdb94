// What a user does with a compose project without kdr: the compose command, kcat and docker kill.
import { findComposeCommand } from '../../../src/adapters/docker/compose.ts'
import { runProgramOrThrow } from '../../../src/adapters/system/programs.ts'
import { minutes } from '../../../src/units.ts'
import { waitForValue } from '../../real/waiting.ts'
import { TOPIC } from '../deployment.ts'
import { docker, KCAT } from './images.ts'

/** The clients run in the container of `service`. */
export const openComposeProject = async (
  project: string,
  file: string,
  { service, bootstrap }: Readonly<Record<'service' | 'bootstrap', string>>,
  env: Readonly<Record<string, string>> = {},
) => {
  const [program = '', ...words] = (await findComposeCommand(process.env)) ?? []
  const compose = (args: readonly string[], input = '') =>
    runProgramOrThrow(program, [...words, '-p', project, '-f', file, ...args], {
      env: { ...process.env, ...env },
      input,
      timeout: minutes(8),
    })
  const kcat = (args: string, input?: string) =>
    compose(['exec', '-T', service, ...KCAT, '-b', bootstrap, '-m', '30', ...args.split(' ')], input)
  const runTopicTool = async (args: string) => {
    const tool = ['env', '-u', 'JMX_PORT', 'kafka-topics', '--bootstrap-server', bootstrap]
    await compose(['exec', '-T', service, ...tool, ...args.split(' ')])
  }
  const findContainers = async (services: readonly string[]) =>
    (await compose(['ps', '--quiet', ...services])).trim().split('\n')
  return {
    compose,
    kcat,
    waitForBrokers: async (count: number) => {
      const allServe = async () => (await kcat('-L').catch(() => '')).includes(` ${count} brokers:`)
      await waitForValue(`the brokers of ${project} serve`, allServe, { timeout: minutes(8), every: 3000 })
    },
    createTopic: (replicas: number) =>
      runTopicTool(`--create --topic ${TOPIC} --partitions 3 --replication-factor ${replicas}`),
    deleteTopic: (topic: string) => runTopicTool(`--delete --topic ${topic}`),
    produce: async (values: readonly string[]) =>
      void (await kcat(
        `-P -t ${TOPIC} -X enable.idempotence=true -X sticky.partitioning.linger.ms=0`,
        values.join('\n'),
      )),
    consume: async () => (await kcat(`-C -t ${TOPIC} -e -q`)).trim().split('\n'),
    // No restart policy undoes docker kill.
    kill: async (services: readonly string[]) => void (await docker('kill', ...(await findContainers(services)))),
  }
}
