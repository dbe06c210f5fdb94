// The one table that says when each test file runs. A file belongs to the first row that matches it, and a new file
// gets the last row of its folder. test/plan.mjs fails on a file without a row, and on a pattern without a file.
//
// `when` is one of these:
//
// - `test`: in `npm test`, and so in CI.
// - `ci`: in `.ci/run`.
// - `release`: before a release. `npm run test:exhaustive` runs the tier `sweeps`, and `npm run test:release` the rest.
// - `request`: only in `npm run test:long`, which also runs everything that a release takes in turns.
//
// `files` are patterns below test/, without `.test.ts`. A row without `tier` has long tests, whose names say which lab
// they need.
//
// Releases take turns by their minor version, in two ways:
//
// - `fileTurns` has the files of each turn, in place of `files`.
// - `titleTurns` has a pattern of test titles for each turn. A test that matches none of them runs in every release.
//
// `share` is the part of a file's time that a release is expected to take, until one has measured it. It defaults to
// an equal part for each turn. A row with `share` and no turns has simulations that a release samples.

const ZOOKEEPER_FIRST = ['Kafka 3\\.5', 'Kafka 4']
const KRAFT_FIRST = ZOOKEEPER_FIRST.toReversed()

export const SCHEDULE = [
  // Sweeps repeat, over many cases, what tests in CI show for some.
  {
    when: 'release',
    tier: 'sweeps',
    files: [
      // CI kills kdr in the recoveries of one broker, a full disk, the registry and a complete loss.
      'simulated/*/(multi-broker|ordinals|operator|zookeeper|zookeeper-sets|failover|live-clients|changed-steps)-kill',
      'simulated/*/(home|all-nodes|failover-seeds|reset-ways-out|endings)',
      // In CI, restore-sabotage plants the same kinds of mistakes in the plan of a restore.
      'simulated/restore/planted-mistakes',
      'unit/backup/(protect/year|any-size|shards/plan-shards-racks)',
      'unit/model/(memory-heap-growth|batches/repack-random)',
      'unit/cli/commands/(same-numbers|readiness/install/environment)',
    ],
  },

  // They test the built kdr, and its threads.
  {
    when: 'ci',
    tier: 'bundle',
    files: ['bundle/*', 'unit/cli/replaced', 'unit/backup/(write/write-archive|verify/worker-results|shards/worker)'],
  },

  // Without real servers, but too slow for `npm test`.
  {
    when: 'ci',
    tier: 'slow',
    files: [
      // It plays outages of 8 h, minute by minute.
      'unit/adapters/kafka/blocking/long-outages',
      // They start kdr or other programs many times.
      'unit/cli/(edge|foreign-text|silent|odd-past|help|run/team-runs|wiring/select-cluster|*/policies)',
      'unit/cli/commands/(backup/backup|backup/verify/in-cluster|backup-drill|unreachable|escalate|show|clusters)',
      'unit/cli/commands/(recover/(assume-failure|choose-backup)|config/(command-config|own-steps))',
      'unit/cli/commands/(completion|runs/(simulated|store-advice))',
      'unit/adapters/(process/(rebuild|control)|s3/aws-settings|hosts/nodes|system/file-reader-copies)',
      'unit/adapters/log-dir/(copy-replicas|replicas-by-shell|minimal-images|data-files)',
      'released/(commands|opens-*)',
      // They write or damage many archives.
      'unit/backup/(protect/chains|read/(unlisted-archives|busy-store)|shards/seal|prune/lost-records|choose/candidates)',
      'unit/operations/resets/truncations',
      'unit/backup/(create/create-backup|stored-files|damage|prune/remove|format/encryption)',
      // They search through random histories or damaged input.
      'unit/backup/(merge/(merge-archives|random-histories)|create/cut|damaged-parsers)',
      'unit/(adapters/damaged-answers|config/parse-damaged|model/batches/(batch-damaged|repack)|survey/mirror/positions)',
      // They wait for real timeouts.
      'unit/adapters/(kafka/connection/(link-sessions|tokens)|http/client|kubernetes/(disks/claims|strimzi/rebuild))',
      // Only a new Node has the fault that it looks for.
      'unit/adapters/http/proxy',
      // They play hundreds of runs.
      'unit/(scenarios/diagnose|report/report|report/report-result)',
      // Their backups use real threads or folders.
      'simulated/*/(quorum-rebuild|missing-data|advice|protect|schema-ids|running-registry|recover-topic|complete-loss*)',
      'simulated/*/(shrunken-logs|write-test|quiet-cluster|incident-report|objectives|*screens)',
      'simulated/*/(abandon*|protect-after-restore|left-changes|assumed-grants|expired-lock|failover-uncopied)',
      'simulated/*/restore-(shards|operators|backup|other-choice|quotas|broker-failure|client-state)',
      'simulated/*/restore-(gaps|sabotage|releases|unseen|moment|rights|access|omitted-resources)',
      'simulated/*/(recover-purged|rolled-back-logs|deleted-schema|recover-data-history|getting-started|prune-trial-topics)',
      'simulated/*/diagnose-(clients|unfinished-restore)',
      'simulated/diagnosis/deleted-topics',
      'simulated/*/(skipped-ids|restore-writing-client|kraft-names)',
      'simulated/*/(recover-again|recover-groups|wide-topics|repeated-jumps|restore-disk-space)',
    ],
  },

  // Hundreds of runs in virtual time, so a busy machine does not change their results.
  {
    when: 'ci',
    tier: 'simulations',
    files: [
      'simulated/*/(failover|failover-(setups|guards|edges)|multi-broker|folders|ordinals|dead-ends|local-volumes)',
      'simulated/*/(diagnose-screen|running-brokers|impolite-majorities|hidden-facts|power-cut|start-groups|ordered-pods)',
      'simulated/*/(full-disks|old-disks|healed-nodes|blackout|missed-answers|vanished-causes|quorum-scaled-down)',
      'simulated/*/(incident-loss|affected-groups|group-repairs|disk-retries|damaged-files|stalled-links|blind-looks|slow-copies)',
      'simulated/*/(operator|stall-evidence|zookeeper-sets|removed-segments|one-diagnosis|elections|expired-certificates)',
      'simulated/*/(*kill|plan|disk-full|stuck-partitions|coordinators|stalled-disk|unreached-broker|unclean-elections)',
      'simulated/searches/(disturbed-calls|seeds|life|losses*|random-faults|follow-next|every-scenario|unreachable-broker)',
      'simulated/*/(schema-registry|named-recovery|lost-partitions|election-endings|brokers-follow)',
    ],
  },

  { when: 'test', tier: 'unit', files: ['unit/*', 'manual/*', 'released/*'] },
  { when: 'test', tier: 'simulated', files: ['simulated/*', 'contract/simulated'] },
  { when: 'test', tier: 'drill', files: ['real/drill'] },

  {
    when: 'ci',
    tier: 'real',
    files: [
      'real/(released-4|backup-round-trip|backup-stores)',
      'real/(installed|alerts|terminal|closed-terminal|screen|secrets|client-properties)',
    ],
  },
  { when: 'ci', tier: 'contract', files: ['contract/real-(directory|kafka-requests|released-leases|s3|system)'] },
  { when: 'ci', tier: 'hosts', files: ['hosts/*'] },
  { when: 'ci', tier: 'docker', files: ['docker/recovery'] },
  // CI starts everything that kdr ships: here the image, and the jobs that `kdr readiness` prints.
  {
    when: 'ci',
    tier: 'kubernetes',
    files: ['kubernetes/(recovery|keep-volumes|permissions|routes|kubeconfig|manifests|image|readiness)'],
  },
  { when: 'ci', tier: 'pages', files: ['pages/*'] },

  // Simulations that a release samples by their rare calls, stops and kills.
  { when: 'release', files: ['long/(disturbed-calls|abandon-simulated)'], share: 0.2 },
  { when: 'release', files: ['long/complete-loss-change-of-mind-simulated'], share: 0.4 },

  // The same tests with ZooKeeper and with KRaft. Each release has half of these files in each mode.
  {
    when: 'release',
    files: ['long/(single-broker-running|stuck-partitions-versions|copied-replica-versions|complete-loss-old-disks)'],
    titleTurns: ZOOKEEPER_FIRST,
  },
  {
    when: 'release',
    files: ['long/(removed-segments|damaged-files-versions|single-broker-healed|multi-broker-versions)'],
    titleTurns: KRAFT_FIRST,
  },
  { when: 'release', files: ['long/lost-partitions-versions'], titleTurns: ['with KRaft', 'with ZooKeeper'] },
  { when: 'release', files: ['long/expired-certificates'], titleTurns: ['with ZooKeeper', 'three combined nodes'] },
  {
    when: 'release',
    fileTurns: [
      ['real/(backup-4|backup-restore-acls-4)'],
      ['long/backup-restore-(versions|acls-versions)', 'real/multi-broker-emptied-replica'],
    ],
  },

  // Each turn has both modes.
  {
    when: 'release',
    files: ['long/quorum-power-cut'],
    titleTurns: ['with ZooKeeper|six brokers and KRaft', 'with KRaft controllers|six brokers and ZooKeeper'],
    share: 0.6,
  },
  {
    when: 'release',
    files: ['long/random-faults'],
    titleTurns: ['654123|892796', '407183|297144', '717669|193566', '770011|770008', '50303|881202'],
    share: 0.22,
  },

  // Further versions of Kafka.
  { when: 'release', files: ['real/printed-commands'], titleTurns: ZOOKEEPER_FIRST },
  { when: 'release', files: ['long/quorum-rebuild'], titleTurns: ['static KRaft', 'dynamic KRaft'], share: 0.7 },
  { when: 'release', files: ['long/contract-versions'], titleTurns: ['Kafka 3\\.5', 'Kafka 3\\.9'] },
  { when: 'release', files: ['long/backup-transactions-versions'], titleTurns: ['Kafka 3\\.9', 'Kafka 4'] },
  { when: 'release', files: ['long/promised-versions'], titleTurns: ['version 4\\.', 'version 2\\.', 'version 3\\.'] },

  // Variants of one feature. Every release also fails over in Docker and on Kubernetes.
  {
    when: 'release',
    files: ['long/failover-drills'],
    titleTurns: ['kill-mirror|default replication policy', '--kafka 3\\.9|planned failover', '--mirror connect'],
  },
  {
    when: 'release',
    files: ['long/failover-setups'],
    titleTurns: [
      'documented MirrorMaker|empty cluster alias',
      'MirrorMaker 3\\.9|interrupted failover',
      'Kafka Streams',
    ],
  },
  {
    when: 'release',
    files: ['long/complete-loss-clients'],
    titleTurns: ['creation: true|no automatic topic creation', 'creation: false|create its topics'],
  },
  { when: 'release', files: ['long/complete-loss-first'], titleTurns: ['five kills', 'a fifth'] },
  { when: 'release', files: ['long/complete-loss-abandon'], titleTurns: ['DENY ACLs', 'without an authorizer'] },
  {
    when: 'release',
    files: ['long/install-and-drill'],
    titleTurns: ['tarball, globally', 'git, globally', 'tarball, in a project', 'git, in a project'],
    share: 0.3,
  },
  {
    when: 'release',
    files: ['long/backup-restore-memory'],
    titleTurns: ['compression lz4', 'compression none'],
    share: 0.6,
  },
  { when: 'release', files: ['long/protect'], titleTurns: ['kind folder', 'kind s3'], share: 0.7 },
  { when: 'release', files: ['long/life'], share: 0.45 },
  { when: 'release', fileTurns: [['real/complete-loss-clients', 'deployments/runbook'], ['real/failover-drill']] },
  // Each of the two clouds gets either its contract or a backup.
  { when: 'release', files: ['long/backup-buckets'], titleTurns: ['to Azure', 'to Google'], share: 0.75 },
  { when: 'release', fileTurns: [['contract/real-gcs'], ['contract/real-(azure|minio)']] },

  // Long loops of real kills and failovers. The simulations kill kdr around every change of these runs.
  {
    when: 'release',
    files: ['long/backup-restore-kill'],
    titleTurns: [0, 1, 2, 3, 4].map((round) => `\\(round ${round}\\)`),
    share: 0.45,
  },
  { when: 'release', files: ['long/complete-loss-kill'], titleTurns: KRAFT_FIRST },
  {
    when: 'release',
    fileTurns: [['long/failover-kill'], ['long/failover-ledger'], ['long/single-broker-kill', 'real/random-faults']],
  },

  // Only real brokers show whether writes are fast again beside a slow one. It is skipped without root.
  { when: 'release', files: ['long/starved-broker'] },

  // Labs and recipes, which other tests use all the time.
  {
    when: 'release',
    fileTurns: [
      ['long/(store-copy|lab-registry|lab-class-archive)', 'real/alert-fires'],
      ['long/(drills-reused-lab|manual-ci-job)', 'real/lab'],
    ],
  },

  // In Docker and on Kubernetes, a release drills every scenario in one mode, and runs the tests of the adapters and
  // one file for each feature that no drill reaches. The other suites there also run on processes.
  {
    when: 'release',
    files: [
      'long/(every-scenario|failover|complete-loss-from-nothing)-(docker|kubernetes)',
      'long/(manual-getting-started|kept-volumes|strimzi-combined|lock-lease|complete-loss-workers)-*',
    ],
  },
  { when: 'request', files: ['kubernetes/drills', 'deployments/*', 'long/*(docker|kubernetes)*'] },
  { when: 'release', files: ['(docker|kubernetes|long|real|contract)/*'] },
]

/**
 * What `npm run test:search` plays with fresh seeds: `seeds` of them in each round, in the tests that match `title`.
 * The files get them as KDR_SEED=7,12.
 */
export const SEARCHES = [
  { files: ['simulated/searches/random-faults'], seeds: 20, title: 'random seed' },
  { files: ['simulated/searches/seeds'], seeds: 15, title: 'break no safety invariant' },
  { files: ['simulated/searches/(life|losses*)'], seeds: 15, title: '(life|story) [0-9]' },
  { files: ['simulated/searches/home'], seeds: 25 },
  { files: ['simulated/failover/failover-seeds'], seeds: 5 },
  { files: ['simulated/searches/(hidden-facts|disturbed-calls)'], seeds: 1 },
  { files: ['unit/*damaged*', 'unit/backup/stored-files'], seeds: 1 },
  { files: ['unit/(judgement|model|engine)/*'], seeds: 1 },
]
