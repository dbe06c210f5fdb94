// Defines, reads and writes the state file of a cluster of local processes. This JSON file says which nodes there are
// and how each is started. kdr writes one for each lab that it runs as processes.
//
// The file has no process ids. kdr finds a process by the properties file on its command line, so it loses track of no
// process if it dies between starting one and writing the file.
import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import * as v from 'valibot'
import { errorMessage, KdrError } from '../../errors.ts'
import { keepsClusterData } from '../system/platforms.ts'
import { replaceFileAtomically } from '../system/state-folder.ts'

/**
 * Says which data directories kdr treats as disks of their own: all (true), none (false), or those listed. If such a
 * directory is empty or missing, its data is lost. Any other directory may only be unmounted.
 */
export type DiskFolders = boolean | readonly string[]

const TextSchema = v.pipe(v.string(), v.minLength(1))
const AbsolutePathSchema = v.pipe(TextSchema, v.startsWith('/', 'must be an absolute path'))

const ProcessNodeSchema = v.pipe(
  v.object({
    /** The node's name: `kafka1`, `zk1`, `ctl1`, `app1`. */
    name: v.pipe(TextSchema, v.regex(/^[A-Za-z0-9._-]+$/)),
    /** The node's roles. A `service` is a program that uses this cluster and is not part of it. */
    roles: v.pipe(
      v.array(v.picklist(['broker', 'controller', 'zookeeper', 'schema-registry', 'connect', 'service'])),
      v.minLength(1),
    ),
    /** The node's own properties file: an argument of its process, and of no other node's. */
    file: AbsolutePathSchema,
    /** The folder with the node's logs (`out.log`, `out.1.log` …), its `exit` file and its `start.sh`. */
    home: AbsolutePathSchema,
    /**
     * `log.dirs` of a broker or controller, `dataDir` of a ZooKeeper server; empty for a Schema
     * Registry, which keeps its data in Kafka, and for a service.
     */
    dataDirs: v.array(AbsolutePathSchema),
    /**
     * The addresses that the node serves, as `host:port`: a broker's client listeners, a controller's listener, a
     * ZooKeeper server's client port, or a Schema Registry's HTTP port.
     */
    listeners: v.array(v.pipe(TextSchema, v.regex(/^[^:]+:\d+$/, 'must be host:port'))),
    /**
     * The command that runs the node: `java … <main class> <file>`. kdr recognises the process by `file` and the word
     * right before it, which is normally the main class.
     */
    argv: v.pipe(v.array(TextSchema), v.minLength(3)),
    /**
     * The command that formats blank data directories before a start, as the entry scripts of containers do. KRaft
     * brokers have one, and dedicated controllers never do.
     */
    format: v.nullable(v.pipe(v.array(TextSchema), v.minLength(1))),
  }),
  v.check((node) => node.dataDirs.length > 0 || !keepsClusterData(node), 'dataDirs must not be empty'),
  v.check(({ roles }) => roles.length === 1 || !roles.includes('service'), 'a service has no other role'),
  v.check((node) => node.argv.indexOf(node.file) > 1, 'argv must hold the properties file, right after the main class'),
)

const ProcessStateSchema = v.pipe(
  v.object({
    schema: v.literal('kdr/process/1'),
    /** The cluster's name in the configuration. */
    cluster: TextSchema,
    /** A random id of this cluster. kdr ties each recovery to it, and every process has it as `-Dkdr.lab=<id>`. */
    id: v.pipe(TextSchema, v.regex(/^[A-Za-z0-9-]+$/)),
    /** Kafka's version, `3.5.2`. */
    kafka: TextSchema,
    mode: v.picklist(['zookeeper', 'kraft']),
    /** Every port of the cluster, ports between nodes included. */
    ports: v.array(v.pipe(v.number(), v.integer(), v.minValue(1), v.maxValue(65535))),
    /** Folder with Kafka's tools as scripts, `<tools>/kafka-topics`. */
    tools: AbsolutePathSchema,
    /** The id and start time of the kdr process that is setting the cluster up. Null once the setup is complete. */
    settingUp: v.nullable(v.object({ pid: v.number(), start: v.string() })),
    /**
     * The new cluster id, while kdr rebuilds the cluster after a complete loss. Data that was written since the rebuild
     * began belongs to the new cluster.
     */
    rebuilding: v.optional(TextSchema),
    /**
     * During a rebuild, the data directories that the operator has declared lost, although they might only be
     * unmounted.
     */
    lost: v.optional(v.array(AbsolutePathSchema)),
    /**
     * `folders`: the data directories are the disks, as in labs. Then an empty or missing one is lost, not unmounted.
     */
    disks: v.optional(v.literal('folders')),
    nodes: v.pipe(v.array(ProcessNodeSchema), v.minLength(1)),
  }),
  v.check(
    (state) => new Set(state.nodes.map((node) => node.name)).size === state.nodes.length,
    'two nodes have the same name',
  ),
  v.check(
    (state) => new Set(state.nodes.map((node) => node.file)).size === state.nodes.length,
    'two nodes have the same properties file',
  ),
)

export type ProcessNode = v.InferOutput<typeof ProcessNodeSchema>
export type ProcessState = v.InferOutput<typeof ProcessStateSchema>

export const getMainClass = ({ argv, file }: ProcessNode): string => argv[argv.indexOf(file) - 1] ?? ''

/** Returns the first listener of every node with this role. */
export const listRoleAddresses = ({ nodes }: ProcessState, role: ProcessNode['roles'][number]): readonly string[] =>
  nodes.flatMap(({ roles, listeners }) => (roles.includes(role) ? listeners.slice(0, 1) : []))

/** Reads and validates a state file. Throws the usage error `state-file-unreadable` or `state-file-invalid`. */
export const readProcessState = (file: string): ProcessState => {
  const invalid = (why: string, cause?: unknown) =>
    new KdrError(`${file} does not describe a cluster of processes: ${why}`, {
      code: 'state-file-invalid',
      exit: 'usage',
      cause,
    })

  let json: unknown
  try {
    json = JSON.parse(readFileSync(file, 'utf8'))
  } catch (cause) {
    if (cause instanceof SyntaxError) throw invalid(errorMessage(cause), cause)
    throw new KdrError(`cannot read the cluster's state file ${file}: ${errorMessage(cause)}`, {
      code: 'state-file-unreadable',
      exit: 'usage',
      cause,
    })
  }

  const parsed = v.safeParse(ProcessStateSchema, json)
  if (parsed.success) return parsed.output
  const [issue] = parsed.issues
  throw invalid(`${v.getDotPath(issue) ?? 'the file'}: ${issue.message}`)
}

/**
 * Returns whether all data directories are disks of their own, as in a lab. Labs of older releases lack the field
 * `disks`, so kdr also recognises a lab by data directories that lie inside the lab's folder.
 */
export const hasFolderDisks = ({ disks, tools, nodes }: ProcessState): boolean =>
  disks === 'folders' ||
  nodes.every(({ name, dataDirs }) => dataDirs.every((path) => path.startsWith(`${join(dirname(tools), name)}/`)))

/**
 * Returns which data directories count as disks: all in a lab, and otherwise those that the operator has declared lost.
 */
export const getDiskFolders = (state: ProcessState): DiskFolders => hasFolderDisks(state) || (state.lost ?? [])

export const writeProcessState = (file: string, state: ProcessState): void =>
  replaceFileAtomically(file, `${JSON.stringify(state, null, 2)}\n`)
