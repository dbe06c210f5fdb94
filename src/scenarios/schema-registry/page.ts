// Holds the instructions that `kdr show schema-registry` prints for doing each step of steps.ts by hand.
import { shellQuote } from '../../model/escaping.ts'
import { formatListPartitionsCommand, readLogs, verifyCluster } from '../shared/by-hand/shared.ts'
import type { PageSite } from '../shared/by-hand/site.ts'
import { kdrLine, type PageTexts } from '../shared/by-hand/text.ts'
import type { SCHEMA_REGISTRY_STEPS } from './steps.ts'

const TEST_SUBJECT_CONFIG = '/config/kdr-test-by-hand'
const SET_COMPATIBILITY = ['-X', 'PUT', '-H', 'Content-Type: application/json', '-d', '{"compatibility":"NONE"}']
const LOOPBACK_URL_PATTERN = /\/\/(?:localhost|127\.)/

/**
 * Returns a curl command for one registry instance. The command runs inside the pod or container if the URL's host name
 * resolves only there.
 */
const request = (
  site: PageSite,
  { url, node }: PageSite['registries'][number],
  path: string,
  options: readonly string[] = [],
): readonly string[] => {
  const argv = ['curl', '-sS', '-i', '--max-time', '20', ...options, `${url}${path}`]
  const isInside = (site.platform === 'kubernetes' || site.platform === 'docker') && !LOOPBACK_URL_PATTERN.test(url)
  return isInside && node !== null ? site.exec(node, ...argv) : [argv.map(shellQuote).join(' ')]
}

export const writeSchemaRegistryPage = (site: PageSite): PageTexts<typeof SCHEMA_REGISTRY_STEPS> => {
  const [firstInstance] = site.registries
  const nodes = site.registries.map(({ node }) => node ?? 'NODE')
  const askEach = (path: string) => site.registries.flatMap((instance) => request(site, instance, path))
  const topicArgs = ['--topic', site.schemasTopic]

  return {
    'check-registry': {
      why: 'An instance that runs may have the last copy of the schemas in its memory. Restart none before you know.',
      actions: [
        {
          text: 'Ask each instance for its subjects. Add your login to curl if the registry needs one:',
          commands: askEach('/subjects'),
        },
        { text: 'Read the log of each instance that fails:', commands: nodes.flatMap((node) => readLogs(site, node)) },
        { text: 'Save the schemas while you can:', commands: [kdrLine('schemas', 'export', 'schemas.json')] },
      ],
      workedIf: 'you know which instances answer with their subjects.',
    },
    'check-schemas': {
      why: 'A registry reads all schemas from its topic when it starts. Without that topic, it starts empty and reuses ids.',
      actions: [
        {
          text: 'Check the topic of the schemas, and list the partitions without a leader:',
          commands: [
            site.kafka('kafka-topics', ['--describe', ...topicArgs]),
            site.kafka('kafka-get-offsets', topicArgs),
            formatListPartitionsCommand(site, 'unavailable'),
          ],
        },
      ],
      workedIf:
        'the topic has one partition, a leader, `cleanup.policy=compact` and an offset above 0, and no partition of ' +
        '`__consumer_offsets` is listed. If a leader is missing, repair Kafka first, and leave the registry running.',
    },
    'restart-registry': {
      why: 'Old records name their schema by its id, so every schema must come back with the id that it had.',
      actions: [
        {
          text: 'If the topic is intact, restart the instances that fail, one at a time.',
          warning: 'Restart no instance if the topic is missing, is empty or has no leader.',
          commands: [],
        },
        ...nodes.map((node) => ({ text: `Instance ${node}:`, commands: site.restart(node) })),
        {
          text: 'If schemas are lost, only kdr restores them with their ids. Use the export, or else a backup:',
          warning: 'Do not register them again. They would get new ids, and old records would decode wrongly.',
          commands: [
            kdrLine('recover', 'schema-registry', '--schemas', 'schemas.json'),
            kdrLine('recover', 'schema-registry', '--backup', 'latest'),
          ],
        },
      ],
      workedIf: 'every instance runs.',
      check: site.listNodes(),
    },
    'wait-for-registry': {
      why: 'An instance answers only after it has read the whole topic.',
      actions: [
        {
          text: 'Repeat these until each answers:',
          commands: [...askEach('/subjects'), ...request(site, firstInstance, '/mode')],
        },
      ],
      workedIf: 'all instances list the same subjects, and the mode is not IMPORT.',
    },
    'test-schemas': {
      why: 'Reads come from memory. Only a write shows that the registry has a leader and reaches Kafka.',
      actions: [
        {
          text: 'Write a setting of a test subject, and delete it again:',
          commands: [
            ...request(site, firstInstance, TEST_SUBJECT_CONFIG, SET_COMPATIBILITY),
            ...request(site, firstInstance, TEST_SUBJECT_CONFIG, ['-X', 'DELETE']),
          ],
        },
        {
          text: 'Look up a schema id that your records use:',
          commands: request(site, firstInstance, '/schemas/ids/SCHEMA_ID'),
        },
      ],
      workedIf: 'each request is answered with 200, and the id has the schema that it had before.',
    },
    verify: verifyCluster(site),
  }
}
