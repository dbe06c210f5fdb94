// The codes of errors. Scripts and journals depend on them: add new ones, and never rename one.

// biome-ignore format: a list of words
type OwnErrorCode =
  | 'abandoned' | 'account-missing' | 'acl-not-readable' | 'answer-incomplete' | 'answer-too-long' | 'api-not-offered'
  | 'application-changed' | 'application-settings' | 'approval-missing' | 'archive-changed' | 'archive-corrupt'
  | 'archive-unreadable' | 'authentication-failed' | 'backup-held-back' | 'backup-incomplete' | 'backup-not-usable'
  | 'bad-address' | 'bad-baseline' | 'bad-client-config' | 'bad-config' | 'bad-deployment' | 'bad-evidence-name'
  | 'bad-key' | 'bad-lab-name' | 'bad-manifest' | 'bad-object-name' | 'bad-parallel' | 'bad-reference' | 'bad-run-name'
  | 'bad-selector' | 'bad-snapshot' | 'bad-store' | 'bad-survey' | 'beyond-end' | 'bookmarks-refused'
  | 'broker-not-ready' | 'broker-not-registered' | 'broker-refused' | 'broker-silent' | 'broker-unreachable'
  | 'chain-broken' | 'claim-changed' | 'claim-unreadable' | 'closed' | 'cluster-ambiguous' | 'cluster-not-found'
  | 'cluster-not-seen' | 'codec-unknown' | 'compose-failed' | 'compose-missing'
  | 'config-ambiguous' | 'config-exists' | 'config-not-found' | 'config-unreadable' | 'config-untrusted'
  | 'config-unwritable' | 'conflict'
  | 'connect-failed' | 'connect-forbidden' | 'connect-odd-answer' | 'connect-refused' | 'connect-silent'
  | 'connect-unreachable' | 'copy-too-large' | 'corrupt-batch' | 'data-unreachable' | 'declined' | 'deletes-claims'
  | 'deployment-changed' | 'no-disk-space'
  | 'disk-unreachable' | 'docker-endpoint-invalid' | 'docker-missing' | 'docker-refused' | 'docker-unreachable'
  | 'download-failed' | 'duplicate-urls' | 'exec-failed' | 'failed' | 'fault-not-found' | 'file-exists'
  | 'file-unreadable' | 'file-unwritable' | 'forbidden' | 'foreign-write' | 'format-unknown' | 'gone'
  | 'groups-incomplete' | 'host-unreachable' | 'image-missing' | 'image-not-built' | 'interrupted' | 'invalid'
  | 'java-missing' | 'job-gone' | 'journal-closed' | 'journal-corrupt' | 'journal-failed' | 'junit-unwritable'
  | 'kraft-preview' | 'kubeconfig-unreadable' | 'kubernetes-error' | 'kubernetes-unreachable' | 'lab-busy'
  | 'lab-exists' | 'lab-incomplete' | 'lab-not-filled' | 'lab-not-found' | 'lab-not-removed' | 'leader-silent'
  | 'load-over' | 'load-stopped' | 'load-stuck' | 'lock-lost' | 'lock-unreadable' | 'lock-unwritable' | 'locked'
  | 'library-missing' | 'lock-renewed-late' | 'locked-out' | 'partly-done' | 'quota-waited'
  | 'log-unreadable' | 'login-failed' | 'malformed-answer' | 'maven-missing' | 'member-changed' | 'member-not-running'
  | 'member-unknown' | 'metadata-record-unknown' | 'needs-tls' | 'no-bookmarks' | 'no-bootstrap' | 'no-broker-answered'
  | 'namespace-deleted'
  | 'no-cluster' | 'no-contacts' | 'no-controller' | 'no-coordinator' | 'no-deployment' | 'no-free-ports'
  | 'no-kafka-login' | 'no-kafka-user' | 'no-kerberos' | 'no-key' | 'no-kubeconfig' | 'no-leader' | 'no-pair'
  | 'no-plan' | 'no-platform' | 'no-quorum-leader' | 'no-registry' | 'no-result' | 'no-room' | 'no-start-ordinals'
  | 'no-store' | 'no-such-application' | 'no-such-backup' | 'no-such-broker' | 'no-such-context' | 'no-such-group'
  | 'no-such-member' | 'no-such-name' | 'no-such-object' | 'no-such-port' | 'no-such-project' | 'no-such-role'
  | 'no-such-store' | 'no-such-survey' | 'no-such-topic' | 'no-ticket' | 'no-token' | 'no-unfinished-run'
  | 'nobody-ready' | 'not-a-canary' | 'not-broken' | 'not-comparable' | 'not-compared' | 'not-copied' | 'not-disposable'
  | 'not-elected' | 'not-exported' | 'not-for-loading' | 'not-found' | 'not-grown' | 'not-healthy' | 'not-killed'
  | 'not-on-this-platform' | 'not-reassigned' | 'not-removed' | 'not-reordered' | 'not-resumable' | 'not-scanned'
  | 'not-seen' | 'not-stopped' | 'not-verified' | 'not-wiped' | 'nothing-seen' | 'nothing-to-break'
  | 'nothing-to-compare' | 'object-archived' | 'object-exists' | 'object-locked' | 'offset-unreadable' | 'old-data'
  | 'old-message-format' | 'operator-unsupported' | 'other-cluster' | 'outcome-unknown' | 'page-failed'
  | 'parent-unknown' | 'partition-unreadable' | 'permission-missing' | 'permission-unknown' | 'plan-outdated'
  | 'pods-refused' | 'port-taken' | 'process-table-unreadable' | 'prometheus-failed' | 'prometheus-forbidden'
  | 'prometheus-odd-answer' | 'prometheus-refused' | 'prometheus-silent' | 'prometheus-unreachable' | 'quota-exceeded'
  | 'reassignment-refused' | 'record-not-read' | 'records-not-deleted' | 'records-unsaved' | 'registry-failed'
  | 'registry-other-id' | 'registry-settings' | 'registry-silent' | 'registry-unauthorized' | 'registry-unreachable'
  | 'rejoining' | 'replica-not-removed' | 'replica-set' | 'restore-differs' | 'restored-deleted' | 'run-abandoned'
  | 'run-ambiguous' | 'run-superseded'
  | 'run-crashed' | 'run-exists' | 'run-finished' | 'run-not-found' | 'run-store-unwritable' | 'run-taken' | 'run-unled'
  | 'scenario-not-found' | 'schemas-topic-unfit' | 'scram-mechanism-unknown' | 'secret-missing' | 'service-failed'
  | 'service-silent' | 'service-unreachable' | 'settings-refused' | 'settings-unknown' | 'settings-unread'
  | 'several-clusters' | 'several-kafkas' | 'shard-damaged' | 'shard-done' | 'shard-taken' | 'shard-unreadable'
  | 'shards-missing' | 'signal-refused' | 'simulated-socket' | 'start-failed' | 'state-file-invalid'
  | 'state-file-unreadable' | 'step-failed' | 'still-running' | 'store-denied' | 'store-failed' | 'store-full'
  | 'store-locked' | 'store-timeout' | 'store-unfit' | 'store-unreachable' | 'target-changed' | 'timeout'
  | 'too-few-brokers' | 'too-many-requests' | 'topic-not-created' | 'topic-not-settled' | 'transactions-incomplete'
  | 'unit-masked' | 'units-bound' | 'unknown-cipher' | 'unknown-kind' | 'url-lacking' | 'usage' | 'worker-ended'
  | 'workload-changed' | 'workload-lost' | 'write-denied' | 'write-failed' | 'wrong-key' | 'zookeeper-error'
  | 'zookeeper-login' | 'zookeeper-no-auth' | 'zookeeper-unreachable'

/**
 * Every code of a `KdrError`. Kafka's errors have their names, such as `kafka-not-controller`, and those of the Schema
 * Registry have their numbers.
 */
export type ErrorCode = OwnErrorCode | `kafka-${string}` | `registry-${number}`

/** The error codes of Node, such as ENOENT, and those of the package commander. */
export type ForeignErrorCode = Uppercase<string> | `commander.${string}`
