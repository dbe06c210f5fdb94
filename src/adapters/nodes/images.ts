// The table of the known images of Kafka and ZooKeeper: how kdr recognises each one, and where it has its tools and its
// data. Docker and Kubernetes both use it.
import { compact } from '../../collections.ts'

interface KnownImage {
  /** Any one of the next three marks is enough, because a company's registry may rename an image. */
  readonly name?: RegExp
  readonly variable?: string
  readonly startScript?: string
  /** The folder of Kafka's tools, whose names end in `.sh`. It is empty if they are on the PATH. */
  readonly toolFolder?: string
  readonly kafkaDirs?: readonly string[]
  /** The default folders for ZooKeeper's snapshots (`data`) and transaction logs (`log`). */
  readonly zookeeperDirs?: { readonly data: string; readonly log?: string }
}

/** If several default folders are mounted, the one of the earlier row counts. */
const IMAGES = {
  confluent: {
    kafkaDirs: ['/var/lib/kafka/data'],
    zookeeperDirs: { data: '/var/lib/zookeeper/data', log: '/var/lib/zookeeper/log' },
  },
  strimzi: { name: /strimzi/, startScript: '/opt/kafka/kafka_run.sh', toolFolder: '/opt/kafka/bin/' },
  bitnami: {
    name: /bitnami/,
    variable: 'BITNAMI_APP_NAME',
    toolFolder: '',
    kafkaDirs: ['/bitnami/kafka/data'],
    zookeeperDirs: { data: '/bitnami/zookeeper/data' },
  },
  apache: {
    name: /(?:^|\/)apache\/kafka(?:-native)?(?:[:@]|$)/,
    startScript: '/etc/kafka/docker/run',
    toolFolder: '/opt/kafka/bin/',
    kafkaDirs: ['/tmp/kraft-combined-logs', '/tmp/kafka-logs'],
  },
  zookeeper: { zookeeperDirs: { data: '/data', log: '/datalog' } },
}

const ALL_IMAGES: readonly KnownImage[] = Object.values(IMAGES)

export const DEFAULT_KAFKA_DIRS = ALL_IMAGES.flatMap(({ kafkaDirs = [] }) => kafkaDirs)

export const listDefaultZooKeeperDirs = (...kinds: readonly ('data' | 'log')[]): readonly string[] =>
  compact(ALL_IMAGES.flatMap(({ zookeeperDirs }) => kinds.map((kind) => zookeeperDirs?.[kind])))

/** What a platform knows of a container. */
interface ImageMarks {
  readonly image?: string | undefined
  readonly command?: readonly string[] | null | undefined
  readonly env?: ReadonlyMap<string, string> | undefined
}

/** Returns how to call a Kafka tool in a container. In any other image, as in Confluent's, its bare name does it. */
export const resolveToolPath = (tool: string, { image = '', command, env }: ImageMarks = {}): string => {
  const folder = ALL_IMAGES.find(
    ({ name, variable, startScript }) =>
      name?.test(image) || (variable && env?.has(variable)) || (startScript && command?.includes(startScript)),
  )?.toolFolder
  return folder === undefined ? tool : `${folder}${tool}.sh`
}
