// The one table that says when each test file runs. A file belongs to the first row that matches it, and a new file
// gets the last row of its folder. test/plan.mjs fails on a file without a row, and on a pattern without a file.
//
// `when` is one of these:
//
// - `test`: in `npm test`, and so in CI.
// - `ci`: in `.ci/run`.
// - `release`: in `npm run test:release`, the gate of every release.
// - `request`: between releases. `npm run test:exhaustive` runs the tier `sweeps`, and `npm run test:long` the rest.
//
// `files` are patterns below test/, without `.test.ts`. A row without `tier` has long tests, whose names say which lab
// they need.

export const SCHEDULE = [
  // Sweeps repeat, over many cases, what tests in CI show for some.
  {
    when: 'request',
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
      'simulated/*/(skipped-ids|restore-writing-client|kraft-names|restore-deleted-readers|last-acls|early-deletions)',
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
  { when: 'ci', tier: 'docker', files: ['docker/(project-folder|recovery)'] },
  // CI starts everything that kdr ships: here the image, and the jobs that `kdr readiness` prints.
  {
    when: 'ci',
    tier: 'kubernetes',
    files: ['kubernetes/(recovery|keep-volumes|permissions|routes|kubeconfig|manifests|image|readiness)'],
  },
  { when: 'ci', tier: 'pages', files: ['pages/*'] },

  // The gate must end within 75 min on two slow cores. It plays whole files, so split a file that is too long.
  {
    when: 'release',
    files: [
      // Every scenario: on processes in both modes, in Docker with KRaft, and on Kubernetes with ZooKeeper.
      'real/(every-scenario-4|complete-loss|failover-drill)',
      'long/(drills-messy-cluster|every-scenario-(docker|kubernetes))',
      // Outages that no drill has.
      'long/(quorum-power-cut|monitored-outages-remote|outages-kubernetes)',
      'real/random-faults',
      // Backups and restores.
      'long/(life|backup-restore-(kill-once|memory))',
      // What the manual promises to install and to support.
      'long/(install-and-drill|promised-versions)',
      // The adapters. Only one lane has Kubernetes, so it gets only the short files.
      'contract/real-(kafka-4|registry|minio)',
      'docker/(adapter|anonymous-volumes|engine|file-systems|identity|lab|profiles|read-logs|rebuild|relay|removed-containers)',
      'kubernetes/(backup-job-failures|disk-(pod|readers)|namespace-applications|port-forward|single-pod-claims)',
      'kubernetes/(rebuild|rebuild-(abandoned|namespace)|strimzi|tls|writes)',
    ],
  },
  { when: 'request', files: ['(docker|kubernetes|long|real|contract|deployments)/*'] },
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
