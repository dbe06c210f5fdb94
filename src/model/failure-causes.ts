// The causes of a failure that kdr recognises in a node's log. Each row has all there is to know about one cause.

/** What kdr can measure to show that a cause is gone. */
export type RepairCheck = 'free-space' | 'cluster-id' | 'broker-id' | 'formatted'

interface CauseRow<Signal extends string> {
  readonly signal: Signal
  readonly pattern: RegExp
  /** The kind of failure on the screen and in JSON. */
  readonly kind: 'disk-full' | 'fatal-start-up' | 'volume' | 'blank-disk' | 'memory-maps' | 'open-files' | 'oom'
  /** The repair. If the line fits two mistakes, it names the repair of each. */
  readonly advice: string
  /** The line counts only if the node also died, because clients can provoke it, or the node can get over it. */
  readonly onlyIfFatal?: true
  /** A new process works for a while without the repair, so kdr does not ask for the repair before a start. */
  readonly endsWithProcess?: true
  /** A new version or new settings can cause it, so kdr first advises undoing the last change. */
  readonly mayComeFromChange?: true
  /** Name a check only if it measures the very thing that failed. Without one, kdr asks whether it was repaired. */
  readonly check?: RepairCheck
}

export const EXPIRED_CERTIFICATE_PATTERN = /CertificateExpired|certificate_expired|validity check failed/
export const OPEN_FILES_PATTERN = /Too many open files/
export const OPEN_FILES_ADVICE = 'raise the limit of open files (ulimit -n, LimitNOFILE), otherwise it happens again'
export const DISK_ADVICE = 'check the disk, its mount and its permissions'
export const MEMORY_ADVICE = 'raise the memory (heap or limit), otherwise it happens again'
/** For a process that hangs or keeps being killed, and has logged no cause. */
export const SUSPECT_MEMORY_ADVICE =
  "check its memory: the heap, long garbage collections, its limit, and the kernel's log (dmesg)"

const anyOf = (...patterns: readonly RegExp[]): RegExp => new RegExp(patterns.map(({ source }) => source).join('|'))

const defineCauses = <Signal extends string>(rows: readonly CauseRow<Signal>[]) => rows

/**
 * The first row that fits wins, both for one line and for a log with several causes. So a root cause stands before its
 * consequences, such as a failed log directory.
 */
export const FAILURE_CAUSES = defineCauses([
  {
    signal: 'disk-full',
    pattern: anyOf(
      /No space left on device|Disk quota exceeded/,
      // This is how the JVM reports SIGBUS: the broker wrote to a memory-mapped index on a full disk.
      /InternalError: a fault occurred in an? (?:recent )?unsafe memory access operation/,
    ),
    kind: 'disk-full',
    advice: 'free or add disk space first (never delete segments by hand)',
    check: 'free-space',
  },
  {
    signal: 'inconsistent-cluster-id',
    // With KRaft, the broker does not exit at once: it logs the error of every fetch response.
    pattern: /InconsistentClusterIdException|Invalid cluster\.id in: |INCONSISTENT_CLUSTER_ID/,
    kind: 'fatal-start-up',
    advice: 'do not edit meta.properties: find out whether the disk or the quorum belongs to another cluster',
    check: 'cluster-id',
  },
  {
    signal: 'memory-maps',
    pattern: /(?:IOException|OutOfMemoryError): Map failed/,
    kind: 'memory-maps',
    advice:
      'raise the limit of memory maps on its machine (sysctl vm.max_map_count), ' +
      'or the limit of its address space (ulimit -v)',
  },
  {
    signal: 'open-files',
    pattern: OPEN_FILES_PATTERN,
    kind: 'open-files',
    advice: OPEN_FILES_ADVICE,
    endsWithProcess: true,
  },
  {
    signal: 'access-denied',
    // Log4j reports "Permission denied" for its own files and carries on, so only the files of segments count.
    // The SDK of AWS has an exception of the same name, whose message is no path.
    pattern:
      /nio\.file\.AccessDeniedException|AccessDeniedException: \.{0,2}\/|\d{20}\.[\w.]{1,30} \(Permission denied\)/,
    kind: 'volume',
    advice: 'give the user that runs Kafka access to that file and those beside it, or run Kafka as their owner',
  },
  {
    signal: 'directory-locked',
    pattern: /Failed to acquire lock on file \.lock/,
    kind: 'volume',
    advice: 'end the other process that uses the directory, or correct log.dirs if it belongs to another node',
  },
  {
    signal: 'log-dir-failure',
    pattern: /all log dirs in .{0,400} have failed|LogDirFailureChannel(?:\)|(?::\d+)? +- )/,
    kind: 'volume',
    advice: DISK_ADVICE,
  },
  {
    signal: 'inconsistent-broker-id',
    pattern: anyOf(
      /InconsistentBrokerIdException|Stored node id -?\d+ doesn't match previous node id/,
      /Configured (?:node|broker)\.id .{0,40}doesn't match stored/,
    ),
    kind: 'fatal-start-up',
    advice:
      'set node.id or broker.id back to the id on the disk, or attach the disk that belongs to the configured id; ' +
      'do not edit meta.properties or delete data',
    onlyIfFatal: true,
    check: 'broker-id',
  },
  {
    signal: 'not-formatted',
    pattern: /No readable meta\.properties files found|No `?meta\.properties`? found in /,
    kind: 'blank-disk',
    advice:
      'if its data is elsewhere, mount that disk or correct log.dirs; ' +
      'otherwise format the disk with the cluster id (kafka-storage format)',
    onlyIfFatal: true,
    check: 'formatted',
  },
  {
    signal: 'no-myid',
    pattern: /myid file is missing/,
    kind: 'fatal-start-up',
    advice: 'write the N of its line server.N to the file myid in its dataDir',
    onlyIfFatal: true,
  },
  {
    signal: 'downgrade',
    pattern: anyOf(
      // Kafka 4 refuses the levels below 7 with the same words, because they are too old.
      /No MetadataVersion with (?:feature level|metadata version) (?:[7-9]|\d\d)/,
      /featureLevel=(?:[7-9]|\d\d+)\), but this controller only supports versions/,
    ),
    kind: 'fatal-start-up',
    advice: "undo the downgrade, and delete no data: this Kafka is older than the cluster's metadata",
    onlyIfFatal: true,
    mayComeFromChange: true,
  },
  {
    signal: 'unsupported-version',
    pattern: /Unable to register broker \d+ because the controller returned error UNSUPPORTED_VERSION/,
    kind: 'fatal-start-up',
    advice: "run a Kafka that supports the cluster's metadata.version, or raise that version first (kafka-features)",
    onlyIfFatal: true,
    mayComeFromChange: true,
  },
  {
    signal: 'bad-configuration',
    pattern: anyOf(
      /config\.ConfigException|in advertised listeners are already registered by broker/,
      /InconsistentBrokerMetadataException/,
      /requirement failed: .{0,200}(?:[Ll]istener|process\.roles|controller\.quorum\.)/,
      /^Unrecognized (?:VM )?option|^Invalid (?:initial|maximum) heap size|^Initial heap size set to a larger value/,
    ),
    kind: 'fatal-start-up',
    advice: 'correct the configuration that the log line names',
    onlyIfFatal: true,
    mayComeFromChange: true,
  },
  {
    signal: 'port-in-use',
    pattern: /Address (?:already )?in use/,
    kind: 'fatal-start-up',
    advice: 'end the process that uses the port (an earlier process of this node may still run), or correct the port',
    onlyIfFatal: true,
  },
  {
    signal: 'foreign-address',
    pattern:
      /failed to bind to .{0,300}: (?:Can(?:not|'t) assign requested address|Address not available|Unresolved address)/,
    kind: 'fatal-start-up',
    advice: 'correct the address in the setting listeners, or give the machine that address or name again',
    onlyIfFatal: true,
    mayComeFromChange: true,
  },
  {
    signal: 'out-of-threads',
    pattern: /OutOfMemoryError: unable to create (?:new )?native thread/,
    kind: 'oom',
    advice: 'raise the limit of threads (ulimit -u, TasksMax, pids.max), or the memory outside the heap',
    endsWithProcess: true,
  },
  {
    signal: 'out-of-memory',
    pattern: /java\.lang\.OutOfMemoryError|insufficient memory for the Java Runtime Environment/,
    kind: 'oom',
    advice: MEMORY_ADVICE,
    endsWithProcess: true,
  },
])

export type FailureCause = (typeof FAILURE_CAUSES)[number]

export const findFailureCause = (signal: string): FailureCause | undefined =>
  FAILURE_CAUSES.find((cause) => cause.signal === signal)
