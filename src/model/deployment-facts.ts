// The facts by which kdr compares the deployment files with the cluster that runs: nodes, images, settings, mounts and
// the sizes of volumes. A platform reads them in the same form from the files and from the cluster, and backups keep
// those of the cluster.

export interface DeploymentFact {
  /** For example `image`, `KAFKA_NUM_IO_THREADS` or `mount /data`. Together with `source`, it is unique in its node. */
  readonly name: string
  /** The file or object that has this setting. Omitted if the node's own definition has it. */
  readonly source?: string
  /** null: the value is not known, or was left out as a possible secret. */
  readonly value: string | null
  /** Other spellings of the value, such as a relative path. Two facts that share a spelling are equal. */
  readonly aliases?: readonly string[]
  /** The value may be a secret. It is compared in memory, and never shown, stored or hashed. */
  readonly isSecret?: true
  /** It is no difference if the other side lacks this fact, for example because the image has filled it in. */
  readonly isOptional?: true
}

/** A service of Compose or a workload of Kubernetes that runs brokers, controllers or ZooKeeper servers. */
export interface DeployedNode {
  readonly name: string
  readonly facts: readonly DeploymentFact[]
  /** It is stopped or scaled to 0, so it may be a leftover that the files rightly lack. */
  readonly isIdle?: true
  /** The sources of settings that kdr could not read, each with the reason. */
  readonly unread?: readonly string[]
}

/** The first words of the settings of Kafka and ZooKeeper. */
const SERVER_SETTING_PATTERN = new RegExp(
  `^(?:${[
    'advertised|allow|auto|background|broker|cluster|compression|connections|controlled|controller|default|delete|fetch',
    'group|initial|inter|leader|listeners|log|max|message|metadata|min|node|num|offsets?|process|producer|queued|quota',
    'replica|replication|request|share|socket|transaction|transactional|unclean|zookeeper',
    'autopurge|clientport|datadir|datalogdir|initlimit|maxclientcnxns|my\\.id|server\\.(?:id|\\d+)|servers|synclimit|ticktime',
  ].join('|')})(?:\\.|$)`,
)
const SECRET_NAME_PATTERN =
  /pass|pw|pin\b|secret|key|token|cred|jaas|auth|digest|hash|salt|cert|licen[sc]e|user|login|ur[il]|header|opts|config/
/** Settings with these endings are no secret, whatever other words their names have. */
const PLAIN_NAME_PATTERN = new RegExp(
  `(?:^|\\.)(?:${[
    'ms|seconds|minutes|hours|bytes|enabled?|threads|class|class.name|mechanisms?|protocols?|protocol.map',
    'keystore.type|truststore.type|keystore.location|truststore.location|heap.opts|super.users|ssl.client.auth',
  ]
    .join('|')
    .replaceAll('.', '\\.')})$`,
)
/** An assignment or a web address in a value may carry a secret, whatever the setting is called. */
const SECRET_VALUE_PATTERN = /(?:pass|pw|secret|key|token|cred)\w*\s*[=:]|https?:|:\/\/[^\s,]*@|["'\n]|(?:^|\s)-D/i

/**
 * Builds the fact of a property or an environment variable. Its value counts as a secret unless the name is of a kind
 * that kdr knows to have none, because a variable such as `ADMIN` may well be a password.
 */
export const toSettingFact = (name: string, value: string, source?: string): DeploymentFact => {
  const isVariable = name === name.toUpperCase() || name.includes('_')
  const key = name
    .replace(/^(?:KAFKA_CFG|KAFKA|ZOO)_/, '')
    .toLowerCase()
    .replaceAll('_', '.')
  const isOfServer = !isVariable || /^(?:KAFKA_|ZOO_|ZOOKEEPER_|CLUSTER_ID$)/.test(name)
  const isPlain =
    isOfServer &&
    !SECRET_VALUE_PATTERN.test(value) &&
    (PLAIN_NAME_PATTERN.test(key) || (SERVER_SETTING_PATTERN.test(key) && !SECRET_NAME_PATTERN.test(key)))
  return { name, value, ...(source !== undefined && { source }), ...(!isPlain && { isSecret: true }) }
}

/** Returns the nodes as a backup may keep them: a setting that may be a secret keeps only its name. */
export const omitSecretValues = (nodes: readonly DeployedNode[]): readonly DeployedNode[] =>
  nodes.map((node) => ({
    ...node,
    facts: node.facts.map(({ isSecret, ...fact }) => (isSecret ? { ...fact, value: null } : fact)),
  }))
