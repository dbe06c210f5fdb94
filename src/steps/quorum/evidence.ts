// Saves the evidence of a broken quorum before any node starts: the nodes' logs, and ZooKeeper's status answers. If the
// majority has lost its data, kdr also copies the surviving node's data, which may be the only copy of the metadata.
import { type Decision, decide, perform, type Task, type TaskResolution } from '../../engine/task.ts'
import { errorMessage, hasCode, KdrError } from '../../errors.ts'
import { getQuorumRole } from '../../judgement/quorum/status.ts'
import { isWaitingFor } from '../../judgement/survey-views.ts'
import { hasFacts, listNodesWithRole } from '../../model/facts.ts'
import { isKnownAs } from '../../model/known.ts'
import { findNodeByName } from '../../model/survey.ts'
import { raceAbort } from '../../ports/async.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { minutes, seconds } from '../../units.ts'
import { getNodeState } from '../nodes.ts'
import { buildEvidenceTask, type SavedEvidence, saveNodeEvidence } from '../outage/evidence.ts'
import { listFailedNodesWithData, type QuorumTaskInputs } from './failed-quorum.ts'

const FOUR_LETTER_WORDS = ['srvr', 'mntr'] as const

/** Saves each ZooKeeper server's answers to `srvr` and `mntr`, or the fact that it did not answer. */
const saveFourLetterWords = async (world: ReadWorld, addresses: readonly string[]): Promise<readonly string[]> => {
  const { coordination } = world
  if (coordination === null || addresses.length === 0) return []
  const timeout = world.clock.deadline(seconds(15))
  const answers = await Promise.all(
    FOUR_LETTER_WORDS.map((word) =>
      raceAbort(coordination.fourLetterWord(word, addresses, timeout), timeout).catch(() => new Map()),
    ),
  )
  const text = addresses.flatMap((address) =>
    FOUR_LETTER_WORDS.flatMap((word, at) => {
      const answer = answers[at]?.get(address)
      return [
        `# ${word} of ${address}`,
        answer?.known === true ? answer.value : `not available: ${answer?.why ?? 'no answer'}`,
      ]
    }),
  )
  return [world.saveEvidence('zookeeper-words.txt', `${text.join('\n')}\n`)]
}

export const captureQuorumEvidence = ({ failedQuorum }: QuorumTaskInputs): Decision<SavedEvidence> =>
  buildEvidenceTask({
    id: 'capture-evidence',
    why:
      'A restart overwrites the logs that explain the failure. ' +
      'kdr saves the logs of the quorum and of dead brokers, and the cluster state.',
    budget: { expected: seconds(10) },
    sentence: 'save logs, answers and metadata in the folder of the run',
    listNodes: () => failedQuorum.value().broken.map(({ name }) => name),
    save: async (world) => {
      const now = await world.survey()
      if (!hasFacts(now, 'members'))
        return saveNodeEvidence(
          world,
          failedQuorum.value().broken.map(({ name }) => name),
        )
      const role = getQuorumRole(failedQuorum.value())
      const nodes = listNodesWithRole(now, role)
      // Also save the logs of dead brokers. This run starts them later, which overwrites their logs.
      const dead = listNodesWithRole(now, 'broker').filter(
        ({ roles, state }) => !roles.includes(role) && !isKnownAs(state, 'running'),
      )
      // A node without a pod has no log.
      const names = [...nodes, ...dead].filter((node) => !isWaitingFor(node, 'ScaledDown')).map(({ name }) => name)
      const saved = await saveNodeEvidence(world, names)
      const addresses = role === 'zookeeper' ? nodes.flatMap((node) => node.addresses.slice(0, 1)) : []
      return { ...saved, files: [...saved.files, ...(await saveFourLetterWords(world, addresses))] }
    },
  })

interface SurvivorCopies {
  readonly files: readonly string[]
  /** Nodes that are not copied yet, because their disks cannot be read before they run. */
  readonly left: readonly string[]
}

const EVIDENCE_COPY_TIMEOUT_MS = minutes(10)

/** Saves each data directory of the node as an archive in the run's folder, and returns the files. */
const copyNodeData = async (world: ReadWorld, node: string): Promise<readonly string[]> => {
  const timeout = world.clock.deadline(EVIDENCE_COPY_TIMEOUT_MS)
  const files: string[] = []
  for (const { path, tar } of await raceAbort(world.platform.archiveDataDirs(node, timeout), timeout)) {
    files.push(await raceAbort(world.saveFile(`${node}${path.replaceAll('/', '-')}.tar.gz`, tar), timeout))
  }
  return files
}

const COPY_REASON =
  'The surviving node may have the only copy of the cluster metadata. kdr copies it before any risk. ' +
  'The copy has password hashes: keep it safe.'
const COPY_FIRST_HINT = 'kdr starts no empty node before the surviving node has been copied'

const describeCopyFailure = (node: string, error: unknown): string =>
  `the data of ${node} could not be copied: ${errorMessage(error)}`

/** Copies the nodes' data. A disk that can be read only while its node runs goes into `left`, to be copied later. */
const copyReadableNodes = async (
  world: ReadWorld,
  nodes: readonly string[],
): Promise<TaskResolution<SurvivorCopies>> => {
  const files: string[] = []
  const left: string[] = []
  for (const node of nodes) {
    try {
      files.push(...(await copyNodeData(world, node)))
    } catch (error) {
      const runs = getNodeState(findNodeByName(await world.survey(), node)) === 'running'
      if (runs || !hasCode(error, 'data-unreachable'))
        return { blocked: describeCopyFailure(node, error), hint: COPY_FIRST_HINT }
      left.push(node)
    }
  }
  return { target: { files, left } }
}

const previewCopy = (nodes: readonly string[]): string =>
  `copy the data of ${nodes.join(', ')} into the folder of the run`

const summarizeCopies = ({ files, left }: SurvivorCopies): string => {
  const saved = `saved ${files.join(', ') || 'nothing yet'}`
  return left.length > 0 ? `${saved}; ${left.join(', ')} can be read only while it runs: kdr copies it then` : saved
}

/** Builds the task that copies the data of the broken nodes that still have some: the "survivors". */
export const copySurvivorData = ({ failedQuorum }: QuorumTaskInputs): Decision<SurvivorCopies> => {
  const nodes = () => listFailedNodesWithData(failedQuorum.value())
  return decide<SurvivorCopies>({
    id: 'copy-survivor',
    title: 'Copy the data of the surviving node',
    why: COPY_REASON,
    budget: { expected: seconds(10), deadline: EVIDENCE_COPY_TIMEOUT_MS },
    resolve: async (world) =>
      nodes().length === 0 ? { nothing: 'no surviving node has to be copied' } : copyReadableNodes(world, nodes()),
    preview: () => previewCopy(nodes()),
    summary: summarizeCopies,
  })
}

/**
 * Builds the task that copies the data of the nodes whose disks kdr could not read while they were stopped. It runs
 * after those nodes have started, and before any node with an empty disk starts.
 */
export const copyRunningSurvivorData = (first: Decision<SurvivorCopies>): Task =>
  perform<Pick<SurvivorCopies, 'left'>, void>({
    id: 'copy-running-survivor',
    title: 'Copy the data of a surviving node that could not be read earlier',
    why: COPY_REASON,
    effect: 'probe',
    budget: { expected: seconds(10), deadline: EVIDENCE_COPY_TIMEOUT_MS },
    guards: [],
    resolve: async () => {
      const { left } = first.value()
      return left.length === 0 ? { nothing: 'every surviving node is already copied' } : { target: { left } }
    },
    preview: ({ left }) => previewCopy(left),
    act: async (world, { left }) => {
      for (const node of left) {
        await copyNodeData(world, node).catch((error) => {
          throw new KdrError(describeCopyFailure(node, error), { code: 'not-copied', hint: COPY_FIRST_HINT })
        })
      }
    },
    summary: (_, { left }) => `saved the data of ${left.join(', ')}`,
  })
