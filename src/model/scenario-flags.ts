// The table of the flags of `kdr recover` that only some scenarios have, such as those of `recover topic`. The command
// line, the types of the options, and the lists of flags that advice repeats are derived from it. Each scenario gives
// the help for the flags that it takes.
interface ScenarioFlagRow {
  /** The flag, as the command declares it. */
  readonly flag: string
  /** Set for the flags that together choose what comes back. Advice that names one of them replaces them all. */
  readonly choosesSource?: true
  /** The flags that a recovery of topics or offsets refuses beside this one, each with the difference between the two. */
  readonly contradicts?: Readonly<Record<string, string | null>>
}

export const SCENARIO_FLAGS = {
  broker: { flag: '--broker <id>' },
  ifNeeded: { flag: '--if-needed' },
  ifStalled: { flag: '--if-stalled' },
  gone: { flag: '--gone <ids>' },
  clusterId: { flag: '--cluster-id <id>' },
  maxStarts: { flag: '--max-starts <n>' },
  parallelPods: { flag: '--parallel-pods' },
  schemas: { flag: '--schemas <file>', choosesSource: true },
  snapshot: { flag: '--snapshot <paths>' },
  group: { flag: '--group <name>' },
  afterLoss: {
    flag: '--after-loss',
    contradicts: {
      toTime: '--after-loss sets groups back to where a log was cut, and --to-time to their earlier offsets',
      fromRun: null,
    },
  },
  backup: { flag: '--backup <name>', choosesSource: true, contradicts: { toTime: null } },
  toTime: { flag: '--to-time <time>', choosesSource: true },
  deletedSince: { flag: '--deleted-since <time>' },
  fromRun: { flag: '--from-run <run>', choosesSource: true, contradicts: { toTime: null, backup: null } },
  retainedOnly: { flag: '--retained-only' },
  restorePurged: {
    flag: '--restore-purged',
    choosesSource: true,
    contradicts: {
      toTime: '--restore-purged keeps the newer records, and --to-time removes them',
      retainedOnly: '--restore-purged brings back the records that --retained-only leaves out',
    },
  },
  restoreRetention: { flag: '--restore-retention' },
  noFence: { flag: '--no-fence' },
  connectStopped: { flag: '--connect-stopped' },
  streamsStateEmpty: { flag: '--streams-state-empty' },
} as const satisfies Record<string, ScenarioFlagRow>

export type ScenarioFlag = keyof typeof SCENARIO_FLAGS

/** The rows in the order of the help. `word` is the flag without its value. */
export const SCENARIO_FLAG_ROWS = Object.entries<ScenarioFlagRow>(SCENARIO_FLAGS).map(([name, row]) => ({
  ...row,
  name: name as ScenarioFlag,
  word: row.flag.replace(/ .*/, ''),
}))

/** Lists the rows of the flags without a value that are switched on in these options. */
export const listSetSwitches = (options: { readonly [Name in ScenarioFlag]?: unknown }) =>
  SCENARIO_FLAG_ROWS.filter(({ name }) => options[name] === true)
