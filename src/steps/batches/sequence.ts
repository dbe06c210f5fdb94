// Puts the batches of a restore in order:
// 1. The topics of `--first`, then the other topics of their groups. Each of these batches opens before the next begins.
// 2. The main batch, with all other topics. Only it has workers, and its steps have the plain ids.
// 3. Where clients may run, each batch is followed by attempts at the topics that clients have used too early.
// Every result is a journalled decision, so a resumed run lists the same items again, and then adds a new attempt.

import { getBackupSchemasTopic } from '../../backup/read/saved-schemas.ts'
import { selectOpenNames } from '../../backup/restore/topic-order.ts'
import { compact, unique } from '../../collections.ts'
import {
  type Decision,
  type ForEachPart,
  forEach,
  type RunbookPart,
  SAMPLE_NAME,
  type Step,
} from '../../engine/step.ts'
import type { OpenedNames } from '../../model/verdict.ts'
import type { ClientBaseline } from '../restore/clients.ts'
import type { GroupOffsetsToRestore, GroupRestorePlan } from '../restore/consumer-groups.ts'
import { indexTopicPlans, type RestoreContext, readChosenMetadata, restoresData } from '../restore/context.ts'
import { liftLeftoverFence } from '../restore/fence.ts'
import { enterLoadMode } from '../restore/topic-configs.ts'
import { type Batch, buildBatch, type VerifiedBatch, withIdPrefix } from './batch.ts'
import type { TopicObstacleCheck } from './client-writes.ts'
import {
  adviseClientRestarts,
  announceOpenNames,
  requireGroupsOpen,
  requireTopicsOpen,
  resetEarlyGroups,
} from './open.ts'
import { decideRestoreOrder, type LiveClients, type RestoreOrder } from './order.ts'
import { deriveDecision, joinGroupOffsets, joinGroupPlans, narrowPlan, overridePlan } from './plans.ts'
import { buildReplacement, omitWorkers } from './replace-written.ts'

type Item = ReturnType<ForEachPart['items']>[number]

interface SequenceSetup {
  readonly restore: RestoreContext
  readonly clients: Decision<ClientBaseline>
  /** null: a client that comes too early ends the run. */
  readonly live: LiveClients | null
  /** Adds guards to the steps that write to a topic. */
  readonly guard?: (step: Step) => Step
  /** Steps for services that need only the schemas. They follow the first batch. */
  readonly afterSchemas?: () => readonly Step[]
}

/** Batches before the main one: see `orderTopics`. */
const FIRST_BATCHES = [0, 1]

export class RestoreSequence {
  readonly order: Decision<RestoreOrder>
  readonly main: Batch
  /** The whole restore as it has turned out, for the steps after the last batch. */
  readonly result: RestoreContext
  readonly #setup: SequenceSetup
  readonly #first: readonly Batch[]
  /** What each of these batches was planned to load. */
  readonly #planned = new Map<Batch, RestoreContext>()
  readonly #attempts = new Map<Batch, ReturnType<typeof buildReplacement>[]>()
  readonly #tried = new Map<string, string | null>()
  readonly #resetGroups = new Set<string>()

  constructor(setup: SequenceSetup) {
    const { restore, live } = setup
    this.#setup = setup
    this.order = decideRestoreOrder(restore, live)
    const alone = { ...restore, options: omitWorkers(restore.options), sharing: undefined }
    this.#first = FIRST_BATCHES.map((at) => this.#addBatch(alone, ({ first }) => first[at] ?? [], true))
    this.main = this.#addBatch(restore, ({ first }) => first.flat(), false)
    const readPlans = () =>
      [restore.plan.value(), ...this.#listReplaced().map((batch) => batch.restore.plan.value())] as const
    this.result = { ...restore, plan: deriveDecision(restore.plan, readPlans, overridePlan) }
  }

  /** A batch of the listed topics, or of all others. */
  #addBatch(whole: RestoreContext, list: (order: RestoreOrder) => readonly string[], isListed: boolean): Batch {
    const { order } = this
    const plan = narrowPlan(whole.plan, order.value, (decided) => {
      const listed = new Set(list(decided))
      return (topic) => listed.has(topic) === isListed
    })
    const isBlocked: TopicObstacleCheck = (_, { was, target }) =>
      was === 'written' || order.value().saved.includes(target)
    const { clients, live } = this.#setup
    const batch = buildBatch({
      restore: { ...whole, plan },
      order,
      clients: clients.value,
      isBlocked: live && isBlocked,
    })
    this.#planned.set(batch, { ...whole, plan })
    this.#attempts.set(batch, [])
    return batch
  }

  #listReplaced(): readonly Batch[] {
    return [...this.#attempts.values()].flat().flatMap(({ batch }) => (batch.verified.valueOrNull() ? [batch] : []))
  }

  #listBatches(): readonly Batch[] {
    return [...this.#planned.keys(), ...this.#listReplaced()]
  }

  #listVerified(): readonly VerifiedBatch[] {
    return compact(this.#listBatches().map(({ verified }) => verified.valueOrNull()))
  }

  #listWritten(batches: Iterable<Batch> = this.#planned.keys()): readonly string[] {
    return [...batches].flatMap((batch) => batch.listWritten() ?? [])
  }

  #listHeld(batches?: Iterable<Batch>): readonly string[] {
    const verified = new Set(this.#listVerified().flatMap(({ topics }) => topics))
    return this.#listWritten(batches).filter((topic) => !verified.has(topic))
  }

  #listEarlyGroups(): GroupOffsetsToRestore {
    return joinGroupOffsets(this.#listVerified().flatMap(({ waiting }) => waiting))
  }

  /** A group that also reads a held topic gets all its offsets later, so that it opens once. */
  #listResettableGroups(): GroupOffsetsToRestore {
    const held = new Set(this.#listHeld())
    const delayed = this.order.value().groups.filter(({ topics }) => topics.some((topic) => held.has(topic)))
    return this.#listEarlyGroups().filter(({ group }) => !delayed.some((each) => each.group === group))
  }

  #listWaitingGroups(): readonly string[] {
    return this.#listEarlyGroups().flatMap(({ group }) => (this.#resetGroups.has(group) ? [] : [group]))
  }

  #listReady(verified = this.#listVerified().flatMap(({ topics }) => topics)): OpenedNames {
    const { behind, groups: set } = this.groups.value()
    const unset = behind.filter((name) => !set.some(({ group }) => group === name))
    const ready = selectOpenNames(this.order.value(), verified, [...this.#listWaitingGroups(), ...unset])
    return { ...ready, groups: unique([...ready.groups, ...this.#resetGroups]) }
  }

  /** The groups of all batches so far. */
  readonly groups = {
    value: (): GroupRestorePlan =>
      joinGroupPlans(compact(this.#listBatches().map(({ groups }) => groups.valueOrNull()))),
  }

  /** Lets clients use what is verified so far. `listFenced`: where to lift the fence, if that is more. */
  open(listFenced = () => this.#listReady()): readonly Step[] {
    return [
      this.#setup.live?.fence.lift('lift-fence', 'Let clients use the restored topics', listFenced) ??
        liftLeftoverFence(listFenced),
      announceOpenNames(() => this.#listReady()),
    ]
  }

  /** For a list that verifies the main batch with the whole restore. */
  openAll(): readonly Step[] {
    const listTopics = () => (restoresData(this.result) ? [...indexTopicPlans(this.result.plan.value()).keys()] : [])
    const listReady = () => this.#listReady(listTopics())
    return [liftLeftoverFence(listReady), announceOpenNames(listReady)]
  }

  /** Also marks the topics that clients have created, so that no scheduled backup takes them for complete. */
  enterLoadMode(batch = this.main): Step {
    return enterLoadMode(this.#planned.get(batch) as RestoreContext)
  }

  #buildAttempt(live: LiveClients, topics: readonly string[]) {
    const { restore, guard = (step) => step } = this.#setup
    const { batch, stages } = buildReplacement({ restore, order: this.order, live, topics, tried: this.#tried }, guard)
    const complete = (stage: (typeof stages)[number]) => [
      ...stage.steps,
      ...(stage === stages.at(-1) ? this.open() : []),
    ]
    return { batch, stages: stages.map((stage) => ({ ...stage, steps: withIdPrefix('written', complete(stage)) })) }
  }

  #listAttemptItems(live: LiveClients, batch: Batch): readonly Item[] {
    const attempts = this.#attempts.get(batch) ?? []
    const isOver = attempts.at(-1)?.stages.every(({ isNeeded, result }) => !isNeeded() || result.valueOrNull() !== null)
    const held = this.#listHeld([batch])
    if (isOver !== false && held.some((topic) => !this.#tried.has(topic))) attempts.push(this.#buildAttempt(live, held))
    return attempts.flatMap(({ stages }, attempt) =>
      stages.flatMap(({ isNeeded, steps }, stage) =>
        isNeeded() ? [{ key: `${attempt + 1}.${stage + 1}`, title: `attempt ${attempt + 1}`, parts: steps }] : [],
      ),
    )
  }

  /** The attempts at those topics of a batch that clients have used too early. */
  restoreWrittenTopics(batch = this.main): readonly RunbookPart[] {
    const { live } = this.#setup
    if (live === null) return []
    return [
      forEach({
        id: 'written-topics',
        title: 'for the topics that clients have used too early',
        isRare: true,
        items: () => this.#listAttemptItems(live, batch),
        sample: () =>
          batch === this.main ? this.#buildAttempt(live, [SAMPLE_NAME]).stages.flatMap(({ steps }) => steps) : [],
      }),
    ]
  }

  restoreFirstTopics(): RunbookPart {
    const { guard = (step) => step, afterSchemas } = this.#setup
    const items = this.#first.map((batch, at): Item => {
      const steps = [
        ...[this.enterLoadMode(batch), ...batch.load].map(guard),
        batch.compare,
        ...batch.finish,
        batch.verified.step,
        ...this.open(),
      ]
      const parts = [...withIdPrefix('first', steps), ...this.restoreWrittenTopics(batch)]
      const services =
        at === 0
          ? withIdPrefix(
              'first',
              (afterSchemas?.() ?? []).map((step) => this.#needingSchemas(step)),
            )
          : []
      return { key: `${at + 1}`, title: `batch ${at + 1}`, parts: [...parts, ...services] }
    })
    return forEach({
      id: 'first-topics',
      title: 'for the topics that come first',
      isRare: true,
      items: () => items.slice(0, this.order.valueOrNull()?.first.length ?? 0),
      sample: () => items[0]?.parts ?? [],
    })
  }

  #needingSchemas(step: Step): Step {
    const resolve: Step['resolve'] = async (world) => {
      const topic = getBackupSchemasTopic(await readChosenMetadata(this.result, world))
      return this.#listReady().topics.includes(topic) ? step.resolve(world) : { nothing: `${topic} is not open` }
    }
    return { ...step, resolve }
  }

  /** After the last batch. The run ends here while a topic is not restored. */
  finishWithClients(live: LiveClients): readonly Step[] {
    const listHeld = () =>
      new Map(
        this.#listHeld().map((topic) => [
          topic,
          this.#tried.get(topic) ?? 'it is silent, but its producers may still be running',
        ]),
      )
    const listSeen = () => {
      const { fenced, groups } = this.order.value()
      const early = fenced.length > 0 ? groups : this.#listEarlyGroups()
      return { topics: unique([...this.#listWritten(), ...fenced]), groups: early.map(({ group }) => group) }
    }
    return [
      adviseClientRestarts(listSeen, () => this.order.value().fenced.length > 0),
      resetEarlyGroups({
        list: () => this.#listResettableGroups(),
        waits: () => this.#listHeld().length === 0,
        listShareGroups: () => this.groups.value().shareGroups,
        done: this.#resetGroups,
      }),
      ...withIdPrefix(
        'last',
        this.open(() => (this.#listHeld().length === 0 ? this.order.value().all : this.#listReady())),
      ),
      requireTopicsOpen(live, listHeld, () => this.#listWaitingGroups()),
    ]
  }

  requireGroupsOpen(): Step {
    return requireGroupsOpen(() => this.#listWaitingGroups())
  }
}
