// The files that `kdr config init` writes: an example with every key and its meaning, or a configuration for the
// clusters that kdr found, with the keys that most clusters need next as comments.
import { stringify } from 'yaml'
import { compact } from '../collections.ts'

export const EXAMPLE_CONFIG = `# Your clusters, and how kdr reaches them. After every change: kdr config check
# kdr reads the first file that exists: --config, $KDR_CONFIG, ./kdr.yaml, $XDG_CONFIG_HOME/kdr/config.yaml (or .yml).
# Flags override the environment (KDR_CLUSTER, KDR_OUTPUT), and the environment overrides this file.

# Paths are relative to this file; ~ is your home folder. YAML merge keys (<<) and x-… templates work as in compose files.

# The cluster that kdr uses without --cluster. Not needed while there is only one. A lab (kdr lab up) needs no entry here.
# default: prod

# Where kdr keeps backups. A cluster can override each of these keys.
# backup:
#   # A folder, relative to this file, or s3://bucket/prefix, gs://bucket/prefix, az://container/prefix. Flag: --store.
#   store: /var/kafka-backups
#   # Credentials come from the environment, a profile or a role, never from this file.
#   s3:
#     endpoint: https://minio.example:9000   # for servers other than Amazon S3
#     region: eu-central-1
#     pathStyle: true                        # most servers other than Amazon S3 need it
#     storageClass: STANDARD                 # colder classes bill the short-lived archives of kdr protect for 30 days
#     sse: { kind: aws:kms, keyId: alias/backups }    # or { kind: AES256 }
#     objectLock: { mode: GOVERNANCE, days: 30 }
#   gcs: { endpoint: https://storage.europe-west3.rep.googleapis.com, storageClass: STANDARD }
#   azure: { account: kafkabackups, endpoint: https://kafkabackups.blob.core.windows.net, accessTier: Hot }
#   # Encryption with age. Recipients are public keys; identity is the private key that reads the backups. Or use a passphrase.
#   encryption:
#     recipients: [age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p]
#     identity: { file: kdr.age-identity }
#     # passphrase: { env: KDR_BACKUP_PASSPHRASE }
#   # What kdr backup prune keeps. It may delete even the last copy of forgetTopics. Its flags override this.
#   keep: { days: 30, full: 4, forgetTopics: [ci-*] }
#   # How often kdr protect backs up, saves a survey and reads each archive again, and where it serves its metrics.
#   protect: { every: 10s, survey: 1m, verify: 7d, maxAge: 30s, listen: 9465 }

# Whom to call during an incident: kdr contacts shows them, kdr escalate --test tries them. A cluster can have its own.
# escalation:
#   # A question that waits this long also calls people.
#   patience: 2m
#   levels:
#     - role: DevOps engineer
#       contacts: [devops-primary@example.com, devops-secondary@example.com]
#       # kdr calls when a recovery has used this much of its time target. Default: 50%, 80%, then 100%.
#       at: 50%
#       # One of slack, teams, pagerduty, opsgenie, jira, webhook, email and command each.
#       notify:
#         - slack: { env: SLACK_URL }
#         - { pagerduty: { env: PAGERDUTY_KEY }, url: https://events.eu.pagerduty.com }
#         - email: [devops@example.com]
#         - command: [./call.sh, --loud]
#     - role: VP Engineering
#       contacts: [vp-eng@example.com]

# Steps of your own, for every cluster; a cluster or a pair can add more. kdr config steps lists the places for them.
# steps:
#   - title: Silence the alerts
#     before: run                            # before or after: run, or the id of a phase or a step
#     effect: notify                         # read, notify, restart, change, stop or delete: it decides the question
#     command: [./silence.sh, --for, 2h]     # no shell; the facts of the run are in KDR_… variables
#     env: { ALERTS_TOKEN: { env: ALERTS_TOKEN } }
#     timeout: 30s
#     optional: true                         # the run continues if the step fails
#     labs: false                            # true: it also runs on labs
#   - title: Tell the incident channel
#     id: tell-channel                       # for --step; default: made of the title
#     after: run
#     when: always                           # success (the default), failure or always
#     effect: notify
#     http:
#       url: { env: CHANNEL_URL }
#       method: POST
#       headers: { x-team: streaming }       # a login: token, or auth; a private authority: ca
#       body: { text: 'kdr on {{cluster}}: {{outcome}}' }
#   - title: Switch DNS
#     why: Clients still know the old addresses.
#     after: verify
#     scenarios: [complete-loss]
#     effect: change
#     manual: Point kafka.example.com to the new load balancer.

clusters:
  # prod:
  #   # What runs the nodes: kubernetes, docker, hosts or process. Without it kdr can diagnose and back up a cluster that has
  #   # kafka.bootstrap, but not recover it.
  #   platform:
  #     kubernetes:
  #       namespace: kafka
  #       # Default: KUBECONFIG, then ~/.kube/config, then the service account of the pod that kdr runs in.
  #       kubeconfig: /home/me/.kube/config
  #       # Always set it. Without it, kdr follows the current context, which may be another cluster.
  #       context: production
  #       # Needed only for pods with labels of your own. kdr knows those of Strimzi, Bitnami and Confluent, and app=kafka,
  #       # app=zookeeper, app=controller, app=schema-registry and app=kafka-connect.
  #       selectors:
  #         broker: app=kafka
  #         zookeeper: app=zookeeper
  #         # Only if the namespace has several clusters.
  #         release: orders
  #       # For admission policies: metadata of the pod through which kdr reads the disk of a stopped node.
  #       diskPod:
  #         labels: { app: kdr-disk }
  #         annotations: { example.com/owner: platform }
  #     # docker:
  #     #   # The compose project: docker compose ls prints its name.
  #     #   project: kafka
  #     #   # Default: DOCKER_HOST, then the current Docker context, then the local socket.
  #     #   host: ssh://ops@kafka-host
  #     #   context: production
  #     #   # With these, kdr creates a removed container again. Default: the files that the labels of the containers name.
  #     #   files: [docker-compose.yml]
  #     #   # Only if kdr doctor asks for it: services by role (also zookeeper, schema-registry, connect, service).
  #     #   roles: { broker: [kafka], controller: [kafka] }
  #     # hosts:
  #     #   # Hosts with systemd, as your ssh command takes them. It must log in without a password.
  #     #   ssh: [kafka-1, kafka-2, kafka-3]
  #     #   # Default: the services with the usual names.
  #     #   unit: [kafka, zookeeper]
  #     #   # Only where kdr doctor asks for it: the file that a service starts with.
  #     #   settings: { kafka: /etc/kafka/server.properties }
  #     # process:
  #     #   # A state file with "schema": "kdr/process/1", such as the lab.json of a lab.
  #     #   state: /srv/kafka/cluster.json
  #   kafka:
  #     # The addresses that the brokers advertise. Default: kdr asks the platform.
  #     bootstrap: [broker-1:9092, broker-2:9092, broker-3:9092]
  #     # Under Strimzi or Bitnami's chart: the user whose Secret has the login, instead of tls and sasl.
  #     # user: kdr
  #     # The file of Kafka's own tools, instead of tls and sasl. movedFiles: where its files are on this machine.
  #     # commandConfig: client.properties
  #     # movedFiles: [{ from: /etc/kafka/truststore.jks, to: truststore.jks }]
  #     # PEM files. An empty one, tls: {}, means TLS with the certificate authorities of the system.
  #     tls:
  #       ca: ca.pem
  #       cert: kdr.pem
  #       key: kdr.key
  #       # keyPassword: { env: KDR_KEY_PASSWORD }
  #       # JKS or PKCS12, instead of ca, and instead of cert and key:
  #       # truststore: truststore.jks
  #       # truststorePassword: { env: KDR_TRUSTSTORE_PASSWORD }
  #       # keystore: kdr.p12
  #       # keystorePassword: { env: KDR_KEYSTORE_PASSWORD }
  #     sasl:
  #       mechanism: scram-sha-512        # plain, scram-sha-256, scram-sha-512, gssapi, oauthbearer or aws-msk-iam
  #       username: kdr
  #       # Never the secret itself: { env: NAME } or { file: PATH }.
  #       password: { env: KDR_KAFKA_PASSWORD }
  #     # With OAuth: a server that gives tokens, or a token of your own (token: { file: PATH }).
  #     # sasl:
  #     #   mechanism: oauthbearer
  #     #   tokenUrl: https://login.example/token
  #     #   clientId: kdr
  #     #   clientSecret: { env: KDR_CLIENT_SECRET }
  #     #   scope: kafka
  #     #   audience: kafka
  #     #   urlencode: false                              # for a server that takes id and secret as they are
  #     #   ca: login-ca.pem
  #     #   extensions: { logicalCluster: lkc-ab12 }      # for Confluent Cloud
  #     # Kerberos. Without keytab, kdr uses the ticket of kinit:
  #     # sasl: { mechanism: gssapi, keytab: kdr.keytab, principal: kdr, serviceName: kafka, krb5Config: krb5.conf }
  #     # Amazon MSK with IAM, by the usual AWS credentials. Region and profile are optional:
  #     # sasl: { mechanism: aws-msk-iam, region: eu-central-1, profile: prod }
  #     # The same with a role. Only roleArn is needed:
  #     # sasl: { mechanism: aws-msk-iam, roleArn: ARN, roleSessionName: kdr, externalId: ID, stsRegion: eu-central-1 }
  #   # Only for a cluster with ZooKeeper.
  #   zookeeper:
  #     # The same as zookeeper.connect of the brokers, chroot included. Default: the servers that the platform runs or the
  #     # brokers use. Without a chroot here, kdr finds it by the cluster id.
  #     servers: [zookeeper-1:2181, zookeeper-2:2181, zookeeper-3:2181/kafka]
  #     # For an ensemble with a secureClientPort. Name that port in servers.
  #     tls:
  #       ca: ca.pem
  #       cert: kdr.pem
  #       key: kdr.key
  #     # Needed if ZooKeeper requires a login, or if zookeeper.set.acl hides settings of the brokers. Kerberos is not supported.
  #     sasl:
  #       mechanism: digest-md5
  #       username: kdr
  #       password: { env: KDR_ZOOKEEPER_PASSWORD }
  #     # Or a user of the digest scheme, as for addauth:
  #     # digest: { username: kdr, password: { env: KDR_ZOOKEEPER_PASSWORD } }
  #   # The REST API of Kafka Connect. Default: kdr asks the platform. With urls: [] kdr ignores Connect.
  #   connect:
  #     urls: [http://connect-1:8083, http://connect-2:8083]
  #     # For https://. Default: the certificate authorities of the system.
  #     ca: ca.pem
  #     auth:
  #       username: kdr
  #       password: { env: KDR_CONNECT_PASSWORD }
  #   # Default: the registries that the platform runs, over plain HTTP.
  #   schemaRegistry:
  #     # Name every instance, not a load balancer. A path is allowed: https://gateway/registry.
  #     urls: [http://registry-1:8081, http://registry-2:8081]
  #     ca: ca.pem
  #     auth:
  #       username: kdr
  #       password: { env: KDR_REGISTRY_PASSWORD }
  #     # Needed only if they differ from Confluent's defaults.
  #     topic: _schemas
  #     group: schema-registry
  #   # When a cluster counts as healthy. These are the defaults.
  #   thresholds:
  #     diskUsed: 0.8                     # used share of any log directory, 0 to 1
  #     leaderImbalance: 0.1              # share of partitions without their preferred leader, 0 to 1
  #     roundTripP99: 2s                  # round trip of a record through a topic of kdr, 99th percentile
  #     # Only for kdr verify:
  #     uptime: 10m                       # it reports nodes that started later
  #     lagInterval: 10s                  # between two of its samples of consumer lag
  #     throughput: 0.8                   # share of the baseline that its load test must reach
  #     slowdown: 1.5                     # how many times as long as in the baseline a request may take
  #     ignoreGroups: [console-consumer-*]    # groups whose lag does not matter
  #     memberlessGroups: [flink-*]           # groups that never have members
  #   # When kdr readiness reports something. These are the defaults; accept has ids of findings that you can live with.
  #   readiness:
  #     backup: 1h                        # age of the last backup
  #     verified: 8d                      # age of the last verification
  #     drill: 32d                        # age of the last drill of each scenario
  #     certificate: 30d                  # left of a TLS certificate
  #     replicas: 3
  #     accept: [racks]
  #   # kdr verify compares the current metrics with those of last week. labels choose this cluster if the server has several.
  #   prometheus:
  #     url: http://prometheus:9090
  #     labels: { namespace: kafka }
  #     # ca and auth as for connect.
  #   # Your targets for each scenario, in place of the defaults that kdr objectives lists.
  #   objectives:
  #     single-broker: { rto: 10m, rpo: 0 }   # rpo: a number of records
  #     multi-broker: { rto: 1h, rpo: 5m }    # or a period, which any lost record misses
  #     complete-loss: { rto: 4h, rpo: 1h }   # rpo: a period
  #     # Like single-broker: quorum (or zookeeper, controllers), schema-registry, disk-full, partitions, topic, offsets,
  #     # missing-objects.
  #   # A run asks again for this long when it gets no answer. Flag: --stall-timeout.
  #   stallTimeout: 5m
  #   # kdr checks the cluster again this long after a verified recovery.
  #   stability:
  #     interval: 60s
  #   # For kdr recover complete-loss: the files or folders from which you deploy the cluster (manifests, a compose file or a
  #   # state file). Default: kdr asks the platform. Flag: --deployment.
  #   deployment: [kafka.yaml, connect.yaml]
  #   # Applications that use Kafka, in the order in which kdr starts them again: producers last. Default: kdr finds them by
  #   # their settings.
  #   applications:
  #     - deployment/billing
  #     # On Kubernetes: the Deployments of namespace payments, apart from operators and kdr.
  #     - payments/*
  #     # health must answer with 2xx before kdr starts the next application.
  #     - { name: deployment/shop, health: http://shop:8080/health }
  #   # At the end kdr posts one event to this URL (JSON with an id) and waits until it is in the topic.
  #   event: { url: http://shop:8080/events, topic: orders }
  #   # The login for complete-loss, if the one above needs ACLs or a SCRAM password: an empty cluster has neither.
  #   # It has the keys of kafka. No other command needs its secrets.
  #   rebuildLogin:
  #     sasl: { mechanism: plain, username: admin, password: { env: ADMIN_PASSWORD } }
  #   # SCRAM users that complete-loss creates again. Kafka gives no passwords out, so no backup has them.
  #   scramUsers:
  #     - { username: billing, password: { env: BILLING_PASSWORD } }
  #   # Topics that a restore loads and opens before the others. Flag: --first.
  #   restore:
  #     first: [payments*]
  #     # false: complete-loss keeps no client out with DENY ACLs. Flag: --no-fence.
  #     fence: true
  #   # Overrides backup: above, key by key.
  #   backup:
  #     store: s3://kafka-backups/prod
  #   notes: who to call, what is special
`

export interface DiscoveredPlatform {
  /** A description for the comment above the cluster, such as `Kubernetes, 3 Kafka pods`. */
  readonly what: string
  readonly platform:
    | { readonly kind: 'kubernetes'; readonly context: string | null; readonly namespace: string }
    | {
        readonly kind: 'docker'
        readonly project: string
        readonly context?: string | null
        readonly host?: string | null
      }
}

const toYamlScalar = (text: string): string => stringify(text, { lineWidth: 0 }).trim()

const sanitizeName = (text: string): string => text.replaceAll(/[^\w.-]+/g, '-').replace(/^[^A-Za-z0-9]+/, '')

/** Names each cluster after its project or namespace, and adds a suffix where two would have the same name. */
const chooseClusterNames = (discovered: readonly DiscoveredPlatform[]): readonly string[] => {
  const short = discovered.map(
    ({ platform }) => sanitizeName(platform.kind === 'docker' ? platform.project : platform.namespace) || 'kafka',
  )
  return discovered.map(({ platform }, at) => {
    const name = short[at] ?? ''
    if (short.filter((other) => other === name).length === 1) return name
    return `${name}-${platform.kind === 'docker' ? 'docker' : sanitizeName(platform.context ?? 'kubernetes')}`
  })
}

const renderPlatformLines = ({ platform }: DiscoveredPlatform): readonly string[] =>
  platform.kind === 'docker'
    ? [
        'docker:',
        `  project: ${toYamlScalar(platform.project)}`,
        ...(platform.context ? [`  context: ${toYamlScalar(platform.context)}`] : []),
        ...(platform.host ? [`  host: ${toYamlScalar(platform.host)}`] : []),
        '  # Without context or host, kdr follows DOCKER_HOST, then the current Docker context.',
      ]
    : compact([
        'kubernetes:',
        `  namespace: ${toYamlScalar(platform.namespace)}`,
        platform.context !== null && `  context: ${toYamlScalar(platform.context)}`,
        '  # Default: KUBECONFIG, then ~/.kube/config.',
        '  # kubeconfig: /home/me/.kube/config',
      ])

const KAFKA_SECTION_COMMENT = `\
    # Needed if the brokers want TLS or a login. Without bootstrap, kdr asks the platform for the addresses.
    # kafka:
    #   bootstrap: [kafka-1:9093, kafka-2:9093]
    #   tls: { ca: ca.pem }
    #   sasl: { mechanism: scram-sha-512, username: kdr, password: { env: KDR_KAFKA_PASSWORD } }`

/** Renders the section `kafka`, or a commented example if it has no keys. */
const renderKafkaSection = (kafka: object): string =>
  Object.keys(kafka).length === 0
    ? KAFKA_SECTION_COMMENT
    : stringify({ kafka }, { lineWidth: 0 }).trimEnd().replaceAll(/^/gm, '    ')

/** Renders a valid file with all discovered clusters. The argument `kafka` becomes the section `kafka` of each. */
export const renderDiscoveredConfig = (discovered: readonly DiscoveredPlatform[], kafka: object = {}): string => {
  const names = chooseClusterNames(discovered)
  const clusters = discovered.map((each, at) =>
    [
      `  # ${each.what}`,
      `  ${names[at]}:`,
      '    platform:',
      ...renderPlatformLines(each).map((line) => `      ${line}`),
      renderKafkaSection(kafka),
    ].join('\n'),
  )
  return renderConfigFile(names, clusters)
}

/** Renders a valid file with one cluster, of which kdr knows only the brokers. */
export const renderBootstrapConfig = (cluster: string, kafka: object): string => {
  const name = toYamlScalar(sanitizeName(cluster) || 'kafka')
  const comment = '  # kdr can diagnose and back up this cluster. To recover it, add platform.'
  return renderConfigFile([name], [[comment, `  ${name}:`, renderKafkaSection(kafka)].join('\n')])
}

const renderConfigFile = (names: readonly string[], clusters: readonly string[]): string =>
  `# Clusters that kdr found on this machine. After every change: kdr config check
# For every key with its meaning: kdr config init --example FILE

# The cluster that kdr uses without --cluster.${names.length > 1 ? '' : ' Not needed while there is only one.'}
# default: ${names[0]}

# Where kdr keeps backups: a folder, or s3://bucket/prefix.
# backup:
#   store: /var/kafka-backups

clusters:
${clusters.join('\n\n')}
`
