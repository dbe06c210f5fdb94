// Describes what kdr needs to know to rebuild a cluster after a complete loss: the applications that use Kafka, the
// deployment (the files from which the platform creates the cluster), and unused volumes that may still have data. An
// operator in this file is a Kubernetes operator, such as Strimzi.
import { unique } from '../collections.ts'
import type { Instant } from '../units.ts'
import type { Message } from './advice.ts'
import type { Known } from './known.ts'
import type { ManagingTool } from './node.ts'
import type { FollowUp } from './verdict.ts'

/** In start order: applications read their schemas from the registry. */
const APPLICATION_ROLES = ['schema-registry', 'connect', 'application'] as const
export type ApplicationRole = (typeof APPLICATION_ROLES)[number]

/** A program that uses Kafka: Schema Registry, Connect, or an application. */
export interface KafkaApplication {
  /**
   * The name on the platform: `deployment/billing`, or `shop/deployment/billing` in another namespace than the cluster;
   * the name of a compose service or a process.
   */
  readonly name: string
  readonly role: ApplicationRole
  /** The version that kdr has seen. A write for another version is refused. */
  readonly version: string
  /** The number of instances that should run. One that died still counts. */
  readonly replicas: number
  readonly ready: Known<number>
  /**
   * The number of instances that the application had before kdr scaled it to 0, or null if kdr has not scaled it. kdr
   * stores this number on the platform's object.
   */
  readonly savedReplicas: number | null
  /**
   * Set if the application runs although kdr has stopped it. This is for platforms on which `savedReplicas` becomes
   * null as soon as it runs.
   */
  readonly isHoldBroken?: true
  /** Set if the application has run to its end without an error, as one that only creates topics does. */
  readonly finished?: true
  /** Set if only the deployment files have the application: none of its instances exists, not even a stopped one. */
  readonly isAbsent?: true
  /** Why it counts as a user of Kafka, for the person who is asked. */
  readonly because: string
  /**
   * The pattern of the configuration that selects it, such as `shop/*`, and the Deployments that the pattern leaves
   * out, each with the reason. Omitted if no pattern selects it.
   */
  readonly selectedBy?: { readonly pattern: string; readonly leftOut: readonly string[] }
  /** The tool that would scale it up again. */
  readonly owner: Known<ManagingTool | null>
  /** Set if only that tool can scale the application. */
  readonly isUnscalable?: true
  /** Set if a scale-down deletes its volume claims: the command that keeps them. */
  readonly retainCommand?: string
  /**
   * What kdr would have to do before it starts the application, such as `start redis`. It is omitted if nothing is
   * needed.
   */
  readonly prerequisites?: readonly string[]
  /** The stopped Kafka clients that those prerequisites would start. It is omitted if there are none. */
  readonly startsClients?: readonly string[]
}

/** A workload that uses the cluster, but that a rebuild does not stop by itself. */
export interface OtherApplication {
  /** For example `shop/deployment/billing` or `shop/cronjob/report`. */
  readonly name: string
  /** The address of the cluster that its settings have. */
  readonly address: string
  /** Whether the configuration's `applications` can name it. */
  readonly isScalable: boolean
  /** The commands that stop it and start it again; null: there is none. */
  readonly stop: string | null
  readonly start: string | null
  /** What a person must know or do before stopping it. */
  readonly cautions: readonly string[]
}

export interface ApplicationSearch {
  readonly applications: readonly OtherApplication[]
  /** The names of further workloads that kdr has stopped for this cluster, and not started again. */
  readonly stopped: readonly string[]
  /** Where kdr could not look, each with the reason, as `namespace shop (not allowed)`. */
  readonly unsearched: readonly string[]
}

/** Whether this entry of the configuration's `applications` means the application, by name or as a pattern. */
export const isNamedBy = (
  entry: string,
  { name, selectedBy }: Pick<KafkaApplication, 'name' | 'selectedBy'>,
): boolean => entry === name || entry === selectedBy?.pattern

/** Whether the application has no instances, although kdr has not stopped it. */
export const isSwitchedOff = ({ replicas, savedReplicas }: KafkaApplication): boolean =>
  replicas === 0 && savedReplicas === null

/** Whether a pattern selects the application although a person has scaled it to 0. A recovery leaves it alone. */
export const isSwitchedOffInPattern = (application: KafkaApplication): boolean =>
  application.selectedBy !== undefined && isSwitchedOff(application)

/** What the patterns of these applications leave out, one line for each pattern. */
export const describeLeftOut = (applications: readonly KafkaApplication[]): readonly string[] =>
  unique(
    applications.flatMap(({ selectedBy }) =>
      selectedBy?.leftOut.length ? `${selectedBy.pattern} leaves out ${selectedBy.leftOut.join(', ')}` : [],
    ),
  )

/** A volume that no node uses and that may have data of this cluster. */
export interface UnusedVolume {
  readonly name: string
  /** A description, for example `Released, it belonged to the claim data-kafka-0`. */
  readonly what: string
  /** `blank` and `gone` prove that it has no data. */
  readonly state: Known<'intact' | 'blank' | 'gone'>
  /** On Kubernetes, the name of its former volume claim. */
  readonly claim?: string
  /** The command that gives the volume back to its node. */
  readonly giveBack: string
  /**
   * Set if the volume's cluster was run by an operator, and its resources or its node pool are gone. A rebuild from a
   * backup then binds the volume again.
   */
  readonly outlivedCluster?: true
}

/** The KafkaNodePools of a Kafka resource. */
export interface NodePools {
  /** For example `Kafka main`. */
  readonly resource: string
  /** The nodes of the pools that exist. */
  readonly nodeIds: readonly number[]
  /** Whether those pools have no brokers, or no controllers. */
  readonly lacksRole: boolean
  /** The pools of which only traces are left. They may have been retired long ago. */
  readonly deleted: readonly {
    readonly name: string
    readonly nodeIds: readonly number[]
    readonly volumes: readonly string[]
  }[]
}

/** The volumes that a rebuild would start the cluster on. */
export interface KeptVolumes {
  /** Each with its volume claim. */
  readonly names: readonly string[]
  /** Why the cluster must not start on them; null: it may. */
  readonly problem: { readonly why: string; readonly hint: Message } | null
}

/** An object in the cluster's own namespace, such as `{ kind: 'Service', name: 'kafka-headless' }`. */
export interface PlatformObject {
  readonly kind: string
  readonly name: string
}

export interface MissingSetsQuery {
  /** The StatefulSets that are missing, or whose volumes have outlived their claims. */
  readonly sets: readonly string[]
  /** The kept volumes that the operator has given up. */
  readonly gone: readonly string[]
}

/** What it takes to have those StatefulSets again, at 0 replicas and with their volumes. */
export interface MissingSetsPlan {
  /** The objects to create, such as `StatefulSet kafka`. */
  readonly creations: readonly string[]
  /** `createdAt` is when the volume was created. */
  readonly bindings: readonly { readonly volume: string; readonly claim: string; readonly createdAt: Instant | null }[]
  /** The kept volumes that `gone` names. They stay as they are. */
  readonly givenUp: readonly string[]
  /** The command that frees all those volumes for their claims; null: they are free. */
  readonly bindCommand: string | null
  /** Why kdr must not begin; null: it may. */
  readonly problem: KeptVolumes['problem']
  readonly followUps: readonly Pick<FollowUp, 'text' | 'command'>[]
  /** What a person has to do if kdr may not create one of these `objects`. */
  readonly ifRefused?: readonly (Pick<FollowUp, 'text' | 'command'> & { readonly objects: readonly string[] })[]
}

/** Takes back the binding of kept volumes, after kdr has found some to be of another cluster. */
export interface VolumeRelease {
  /** The claims that kdr has created, and now removes. */
  readonly bindings: readonly { readonly volume: string; readonly claim: string }[]
  /** The volumes of another cluster. From now on, `--gone` lets a rebuild go on beside them. */
  readonly foreign: readonly string[]
  /** The volumes that were given up in favour of those, and that a recovery may bind again. */
  readonly rivals: readonly string[]
}

/** The cluster id that the store has last seen for the configured cluster. */
export interface StoredClusterId {
  readonly id: string
  /** The name of the backup or saved state that has it, and when that was taken. */
  readonly source: string
  readonly at: Instant
  /** The backup to name for a rebuild of this cluster. `latest` if kdr chooses it by itself, and null if there is none. */
  readonly backup: string | null
}

export interface DeploymentChange {
  /** For example `StatefulSet kafka`, `service kafka-1`, `node kafka1`. */
  readonly what: string
  readonly change: 'create' | 'change'
  /** In the format of diff, without secrets; empty if everything is new. */
  readonly diff: readonly string[]
}

/** The folder in which a compose project is rebuilt. */
export interface DeploymentFolder {
  readonly path: string
  /** Set if the project may have run in another folder: what its operator must know from now on. */
  readonly moved?: string
  /** Why kdr does not use the usual folder, and the command that lets it. */
  readonly advice?: Pick<FollowUp, 'text' | 'command'>
}

export interface DeploymentPlan {
  /** Omitted on other platforms than Docker, and if the containers name the files. */
  readonly folder?: DeploymentFolder
  /** The source: names of files, or `the start scripts of lab`. */
  readonly source: string
  /** The digest of everything that would be applied. */
  readonly digest: string
  /** Empty: the cluster already matches the files. */
  readonly changes: readonly DeploymentChange[]
  /** Parts of the files that kdr does not apply, each with the reason. Omitted: there are none. */
  readonly skipped?: readonly string[]
  /** How a person applies the skipped parts that are still needed. Omitted: there are none. */
  readonly unapplied?: readonly FollowUp[]
  /**
   * Set if an earlier rebuild was interrupted. Any data on the disks then belongs to the new cluster, not the lost one.
   */
  readonly begun?: true
  /** The ids that the brokers will have; omitted: not known. */
  readonly brokerIds?: readonly number[]
  /** An operator creates declared topics, so a new cluster may have empty topics. */
  readonly createsTopics?: true
  /** The volumes that the cluster would start on. Omitted if every node starts on a new, empty disk. */
  readonly keptVolumes?: KeptVolumes
  /** Services of the files that do not run, apart from the cluster's nodes, and what to do. Omitted: there are none. */
  readonly stoppedServices?: { readonly names: readonly string[]; readonly advice: string }
  /** Services that ran at the backup and have no container now. Omitted: there are none. */
  readonly servicesToStart?: readonly string[]
  /** Services that did not run at the backup, each with its profile. A rebuild only names them. */
  readonly idleServices?: readonly string[]
  /** What a person has to do after the rebuild. Omitted: nothing. */
  readonly followUps?: readonly FollowUp[]
}

/** Something that would stop a rebuild if nothing were left of the cluster. */
export interface RebuildObstacle {
  readonly why: string
  readonly fix: Message
}

/** What a rebuild would start if nothing were left of the cluster and its applications. */
export interface ApplicationForecast {
  readonly names: readonly string[]
  /** One for each application that runs now and would not be started. */
  readonly obstacles: readonly RebuildObstacle[]
}

/** The options with which kdr asks the platform about applications and the deployment during a rebuild. */
export interface RebuildQuery {
  /** Applications by name; empty: kdr finds them by their settings. */
  readonly applications: readonly string[]
  /** Absolute paths of the deployment's files; empty: kdr uses what the platform knows. */
  readonly deployment: readonly string[]
}

/** An object of the platform as a backup holds it. Only the platform reads `manifest`, which may be a secret. */
interface SavedObject {
  readonly kind: string
  readonly name: string
  readonly manifest: unknown
}

/**
 * The Kubernetes objects from which an operator builds the cluster. They may contain secrets, so never put them into a
 * journal, a saved file or an error.
 */
export interface SavedDeployment {
  readonly objects: readonly SavedObject[]
  /** What a rebuild needs and the backup does not hold, each with its consequence. */
  readonly lacks: readonly string[]
}

/** A saved object that the cluster lacks, or a saved Secret whose key or password the cluster has replaced. */
export interface LackingObject extends Pick<SavedObject, 'kind' | 'name'> {
  /** The topic that the object declares. */
  readonly topic?: string
}

/** What may be shown of a saved deployment. */
export interface DeploymentSummary extends Pick<SavedDeployment, 'lacks'> {
  /** The number of objects of each kind. */
  readonly objects: Readonly<Record<string, number>>
}

/** Reduces a saved deployment to the number of its objects of each kind, which contains no secrets. */
export const summarizeDeployment = ({ objects, lacks }: SavedDeployment): DeploymentSummary => ({
  objects: Object.fromEntries(
    Array.from(
      Map.groupBy(objects, ({ kind }) => kind),
      ([kind, all]) => [kind, all.length],
    ),
  ),
  lacks,
})

/**
 * Something that kdr cannot do under this operator. The task `recover` means changing a node, and `rebuild` means
 * creating the cluster from its saved resources.
 */
export interface OperatorLimit {
  readonly task: 'recover' | 'rebuild'
  readonly why: string
  readonly instead: string
}

export interface OperatorSupport {
  /** The operator's name, such as Strimzi. */
  readonly name: string
  readonly version: Known<string>
  /** Whether the operator is newer than every version that kdr knows. */
  readonly isNewer: boolean
  readonly limits: readonly OperatorLimit[]
}

/** The tasks that build a cluster. Once one has passed, a resume of the rebuild starts no node. */
export const DEPLOYING_TASKS: readonly string[] = ['apply-deployment', 'start-on-kept-volumes']

export const LAST_APPLIED_ANNOTATION = 'kubectl.kubernetes.io/last-applied-configuration'
