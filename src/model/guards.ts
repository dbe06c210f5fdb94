// Lists the guards, which are the checks that refuse a dangerous step. Each has a name that people read and type, and
// an id for journals and JSON that never changes. The checks themselves are in src/judgement/guards.
//
// The guards from `right-pair` on belong to a move. ARCHITECTURE.md explains their words.

interface GuardDescription {
  /** The name that people read and type. */
  readonly name: string
  /** What it refuses, as the end of a sentence after "refuses". */
  readonly refuses: string
  /** When `--force` overrides it; null: never. */
  readonly force: string | null
}

/** Readable names for the three guards whose stored ids do not say what they are. */
export const MIN_ISR_GUARD = 'G1'
export const BLANK_DISK_GUARD = 'G2'
export const MAJORITY_GUARD = 'G5'

export const GUARDS = {
  G1: {
    name: 'min-isr',
    refuses:
      'a stop or a move of replicas that leaves a partition below min.insync.replicas; ' +
      'a stop while another broker is down or replicas are moving',
    force: 'brokers that accept no connection; partitions with one replica, for which you type the loss',
  },
  G2: {
    name: 'blank-disk',
    refuses: 'a start on an empty disk, or of an outdated replica, that could become leader',
    force: 'partitions with one replica whose disk is proven lost; you type the loss',
  },
  G5: {
    name: 'quorum-majority',
    refuses:
      'a stop that leaves no majority of the quorum, unless a lone node has a new certificate; a start that must fail without a quorum',
    force: null,
  },
  UNCLEAN: {
    name: 'unclean-election',
    refuses: 'a start that could make Kafka delete acknowledged records, because the leader lacks them on its disk',
    force: 'only while unclean election is off; you type the loss',
  },
  MOVING: { name: 'moving-replicas', refuses: 'moving replicas while another reassignment moves them', force: null },
  'still-gone': {
    name: 'still-gone',
    refuses: 'a move or an election that relies on --gone, if that broker is back or is starting',
    force: null,
  },
  CLUSTER: {
    name: 'other-cluster',
    refuses:
      'joining nodes to a quorum of another cluster; a KRaft controller on the disk of a ZooKeeper broker; a second, standalone ZooKeeper',
    force: null,
  },
  CLAIMS: { name: 'volume-claims', refuses: 'changing a StatefulSet that would delete its volume claims', force: null },
  RUNNING: { name: 'running-broker', refuses: 'deleting or moving files that a running broker uses', force: null },
  'LAST-COPY': {
    name: 'last-copy',
    refuses: 'moving damaged files aside that may be the last copy of records or metadata',
    force: null,
  },
  'OLD-DATA': { name: 'old-data', refuses: 'rebuilding a cluster while a volume may still have its data', force: null },
  OWNER: { name: 'operator', refuses: 'changes to nodes that an operator manages', force: 'yes' },
  PDB: { name: 'disruption-budget', refuses: 'what a PodDisruptionBudget forbids', force: 'yes' },
  RETURN: { name: 'pod-return', refuses: 'stopping a pod that could not start again', force: 'yes' },
  KAFKA: { name: 'registry-topic', refuses: 'restarting a Schema Registry while its topic is unhealthy', force: null },
  URLS: { name: 'registry-urls', refuses: 'restarting registries that advertise the same URL', force: null },
  READS: { name: 'last-registry', refuses: 'restarting the last registry that answers', force: null },
  MEMORY: {
    name: 'schemas-in-memory',
    refuses: 'restarting the only registry that still has some schemas',
    force: null,
  },
  EMPTY: { name: 'registry-empty', refuses: 'importing schemas into a registry that has others', force: null },
  CLIENTS: {
    name: 'running-clients',
    refuses: 'deleting or loading a topic that a running consumer or producer uses',
    force: 'yes',
  },
  'wider-copy': {
    name: 'wider-copy',
    refuses: 'restoring records for a client that may not read the original',
    force: 'yes',
  },
  PRODUCERS: {
    name: 'running-producers',
    refuses: 'deleting a topic of an abandoned restore while it gets records, or after its DENY ACLs were removed',
    force: null,
  },
  'still-stopped': {
    name: 'still-stopped',
    refuses: 'a load or a switch while an application runs that kdr has stopped',
    force: 'yes',
  },
  SAVED: {
    name: 'unsaved-records',
    refuses: 'deleting a topic with records or offsets that its saved copy lacks',
    force: null,
  },
  'only-ours': { name: 'only-ours', refuses: 'deleting records that kdr did not write itself', force: null },
  'right-pair': {
    name: 'right-pair',
    refuses: 'a move between other clusters than recorded, or to one whose partitions lack a leader',
    force: 'an idle side that was rebuilt with another id',
  },
  'one-writer': {
    name: 'one-writer',
    refuses: 'opening one side of a pair while the other may take writes; failing over from a primary that serves',
    force: 'the failover, in which kdr then fences or stops the primary; taking an unfinished move back',
  },
  'mirror-stopped': {
    name: 'mirror-stopped',
    refuses: 'setting groups, seeding a mirror or opening a side while the mirror may write',
    force: 'a mirror that kdr cannot see; clients that have moved already',
  },
  drained: {
    name: 'drained',
    refuses: 'a planned move that the mirror cannot complete, or has not completed',
    force: 'topics or records that the mirror leaves out; you type the loss',
  },
  'idle-group': {
    name: 'idle-group',
    refuses: 'setting the offsets of a group that has members',
    force: 'yes; that group keeps its offsets',
  },
  'no-loop': {
    name: 'no-loop',
    refuses: 'starting a mirror that could copy records back, twice, or under other names',
    force: 'settings that kdr cannot read',
  },
  'stranded-saved': {
    name: 'stranded-saved',
    refuses: 'continuing a failback before the archive of the stranded records is verified',
    force: null,
  },
  'replay-read': {
    name: 'replay-read',
    refuses: 'failing back while a group has passed the cut, but not the replayed records',
    force: 'yes; that group reads everything since the cut again',
  },
} as const satisfies Record<string, GuardDescription>

export type GuardId = keyof typeof GUARDS

/** Returns the name of a guard. An id that only an older or newer kdr knows is returned as it is. */
export const getGuardName = (id: string): string => (Object.hasOwn(GUARDS, id) ? GUARDS[id as GuardId].name : id)

/** Finds a guard by name or id, in upper or lower case; undefined: there is none. */
export const findGuardId = (word: string): GuardId | undefined => {
  const lower = word.toLowerCase()
  return (Object.keys(GUARDS) as GuardId[]).find((id) => id.toLowerCase() === lower || GUARDS[id].name === lower)
}
