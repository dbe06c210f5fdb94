// Compares the deployment files with the cluster that runs, or that ran at a backup. `kdr readiness`, `kdr doctor` and
// a rebuild all use this comparison. Its result has no secret, and no hash of one.
import { createHash } from 'node:crypto'
import { joinTruncated, unique } from '../collections.ts'
import type { DeployedNode, DeploymentFact } from '../model/deployment-facts.ts'

export interface DeploymentDifference {
  /** The id for `readiness.accept`. It changes with the nodes, the subject and each value that is shown. */
  readonly id: string
  /** The nodes that differ in this way. */
  readonly nodes: readonly string[]
  /** What differs, such as `image`. null: the whole node exists on one side only. */
  readonly subject: string | null
  readonly inFiles: ComparedValue
  readonly inCluster: ComparedValue
}

/** `hidden`: there is a value, which kdr does not know or must not show. */
type ComparedValue = { readonly text: string } | 'hidden' | 'absent'
type NodeDifference = Omit<DeploymentDifference, 'id' | 'nodes'>

export interface DeploymentComparison {
  /** The number of nodes in the cluster. */
  readonly nodes: number
  readonly differences: readonly DeploymentDifference[]
  /** What kdr could not compare, each with the reason. */
  readonly unread: readonly string[]
}

export const DIFFERENCE_ID_PATTERN = /^deployment-[\da-f]{8}$/

const toComparedValue = (fact: DeploymentFact | undefined, isSecret: boolean): ComparedValue => {
  if (fact === undefined) return 'absent'
  return fact.value === null || isSecret ? 'hidden' : { text: fact.value }
}

const listSpellings = ({ value, aliases = [] }: DeploymentFact) => [value, ...aliases]

const isSameFact = (a: DeploymentFact | undefined, b: DeploymentFact | undefined): boolean => {
  if (a === undefined || b === undefined) return (a ?? b)?.isOptional === true
  return a.value === null || b.value === null || listSpellings(a).some((each) => listSpellings(b).includes(each))
}

const compareFacts = (
  inFiles: readonly DeploymentFact[],
  inCluster: readonly DeploymentFact[],
): readonly NodeDifference[] =>
  unique([...inCluster, ...inFiles].map(({ name }) => name)).flatMap((name) => {
    const [declared, running] = [inFiles, inCluster].map((facts) => facts.findLast((fact) => fact.name === name))
    if (isSameFact(declared, running)) return []
    const isSecret = declared?.isSecret === true || running?.isSecret === true
    return {
      subject: name,
      inFiles: toComparedValue(declared, isSecret),
      inCluster: toComparedValue(running, isSecret),
    }
  })

const toOneSided = (subject: string | null, isInFiles: boolean): NodeDifference => ({
  subject,
  inFiles: isInFiles ? 'hidden' : 'absent',
  inCluster: isInFiles ? 'absent' : 'hidden',
})

const compareNode = (declared?: DeployedNode, running?: DeployedNode): readonly NodeDifference[] => {
  if (declared === undefined || running === undefined)
    return (declared ?? running)?.isIdle ? [] : [toOneSided(null, running === undefined)]

  return unique([...running.facts, ...declared.facts].map(({ source }) => source)).flatMap((source) => {
    const listFacts = ({ facts }: DeployedNode) => facts.filter((fact) => fact.source === source)
    const [inFiles, inCluster] = [listFacts(declared), listFacts(running)]
    const differences = compareFacts(inFiles, inCluster)
    if (source === undefined || (inFiles.length > 0 && inCluster.length > 0)) return differences
    // A source that one side lacks is a single difference, unless kdr may only have failed to read it there.
    const lacking = inFiles.length === 0 ? declared : running
    return differences.length === 0 || lacking.unread?.length ? [] : toOneSided(source, lacking === running)
  })
}

/** Compares the nodes that the files would create with those of the cluster. Equal differences of nodes are joined. */
export const compareDeployment = (
  files: readonly DeployedNode[],
  cluster: readonly DeployedNode[],
): DeploymentComparison => {
  const names = unique([...cluster, ...files].map(({ name }) => name)).sort()
  const all = names.flatMap((node) => {
    const [declared, running] = [files, cluster].map((nodes) => nodes.find(({ name }) => name === node))
    return compareNode(declared, running).map((difference) => ({ node, difference }))
  })
  const groups = Map.groupBy(all, ({ difference }) => JSON.stringify(difference))
  const differences = [...groups].flatMap(([key, group]) => {
    const nodes = unique(group.map(({ node }) => node))
    const id = `deployment-${createHash('sha256').update(`${nodes.join()} ${key}`).digest('hex').slice(0, 8)}`
    return group.slice(0, 1).map(({ difference }) => ({ id, nodes, ...difference }))
  })
  const unread = unique([...cluster, ...files].flatMap((node) => node.unread ?? []))
  return { nodes: cluster.length, differences, unread }
}

/** `cluster` names the other side, as `in the cluster` or `at the backup`. */
export const describeDifference = (
  { nodes, subject, inFiles, inCluster }: DeploymentDifference,
  cluster = 'in the cluster',
): string => {
  const names = joinTruncated(nodes)
  if (subject === null) return `${names}: only ${inFiles === 'absent' ? cluster : 'in the files'}`
  if (inFiles === 'hidden' && inCluster === 'hidden') return `${names}: ${subject} differs (values not shown)`
  const format = (value: ComparedValue): string => {
    if (typeof value !== 'string') return value.text
    return value === 'hidden' ? 'present' : 'missing'
  }
  return `${names}: ${subject} is ${format(inCluster)} ${cluster}, but ${format(inFiles)} in the files`
}

/** More lines than these would push everything else off the screen. */
const MAX_DIFFERENCE_LINES = 20

/** Returns a line for each difference, up to a limit. */
export const listDifferenceLines = (
  differences: readonly DeploymentDifference[],
  describe: (difference: DeploymentDifference) => string,
): readonly string[] => {
  const more = differences.length - MAX_DIFFERENCE_LINES
  const lines = differences.slice(0, MAX_DIFFERENCE_LINES).map(describe)
  return [...lines, ...(more > 0 ? [`and ${more} more`] : [])].map((line) => `- ${line}`)
}
