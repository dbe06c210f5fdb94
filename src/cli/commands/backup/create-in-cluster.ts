// kdr backup create --in-cluster: pods beside the brokers read and store the records; this machine only follows them.
import type { CreateEvent, CreateProgress, CreateResult } from '../../../backup/create/types.ts'
import { type Discarded, discardShards } from '../../../backup/shards/discard.ts'
import { type Exit, usage, wordsOf } from '../../../errors.ts'
import { shellWord } from '../../../model/shell-word.ts'
import { seconds } from '../../../units.ts'
import { type Invocation, optionFlag, optionList, optionNumber, optionText } from '../../invocation.ts'
import { styleFor } from '../../output/text.ts'
import { type TransferLine, transferLine } from '../../output/transfer.ts'
import type { Heard } from '../../run/pods/heard.ts'
import { runWorkers } from '../../run/pods/run-workers.ts'
import { type ChosenStore, chooseStore } from '../../wiring/choose-store.ts'
import { openStore } from '../../wiring/open-store.ts'
import { openKeeping } from '../../wiring/open-world.ts'
import { resultLines, teller } from './creating.ts'
import { WorkersProgress } from './workers-progress.ts'

/** The document `kdr/backup/1`. */
type Document = Omit<CreateResult, 'chain'> & { readonly seconds: number; readonly store: string }

const argsOf = (invocation: Invocation, workers: number): readonly string[] => {
  const named = (flag: string, value: string | number | null | undefined): readonly string[] =>
    value === null || value === undefined ? [] : [flag, String(value)]
  return [
    'backup',
    'create',
    ...named('--workers', workers),
    ...(optionFlag(invocation, 'incremental') ? ['--incremental'] : []),
    ...optionList(invocation, 'topic').flatMap((topic) => ['--topic', topic]),
    ...named('--compression', optionText(invocation, 'compression')),
    ...named('--rate', optionNumber(invocation, 'rate')),
    ...named('--rack', optionText(invocation, 'rack')),
    ...named('--parallel', optionNumber(invocation, 'parallel')),
    ...(invocation.options['schemas'] === false ? ['--no-schemas'] : []),
    '--output',
    'ndjson',
  ]
}

/** Listens to the workers. */
class Workers {
  readonly #progress = new WorkersProgress()
  readonly #said = new Set<string>()
  readonly #line: TransferLine
  readonly #tell: (event: CreateEvent) => void
  /** Of the backup, once it has one. */
  name: string | null = null

  constructor(invocation: Invocation, line: TransferLine) {
    this.#line = line
    // The sums go to the line with words of their own, and to scripts as the progress of any other backup.
    this.#tell = teller(invocation, { ...line, tell: () => {} }, () => Date.now())
  }

  /** Each text once: all workers may have the same to say. */
  note(text: string): void {
    if (this.#said.has(text)) return
    this.#said.add(text)
    this.#tell({ type: 'note', text })
  }

  #show(): void {
    this.#line.tell(this.#progress.transfer())
    this.#tell({ type: 'progress', progress: this.#progress.all() })
  }

  hear(heard: Heard, worker: number): Document | null {
    if (heard['schema'] === 'kdr/backup/1') return heard as unknown as Document
    if (heard['type'] === 'backup.note') this.note(`worker ${worker}: ${heard['text']}`)
    if (heard['type'] === 'backup.worker') {
      this.name = String(heard['name'])
      this.#progress.count(Number(heard['of']))
    }
    if (heard['type'] === 'backup.progress') {
      const remaining = heard['remainingSeconds']
      this.#progress.tell(worker, { ...(heard as unknown as CreateProgress), remaining: typeof remaining === 'number' ? seconds(remaining) : null })
      this.#show()
    }
    if (heard['schema'] === 'kdr/backup-shard/1') {
      this.#progress.done(worker, heard as unknown as CreateProgress)
      this.#show()
    }
    return null
  }
}

/** Deletes what the workers have stored, if this machine reaches the bucket. Returns what has become of it. */
const discarded = async (invocation: Invocation, chosen: ChosenStore, name: string | null, note: (text: string) => void): Promise<string> => {
  if (name === null) return 'Nothing was stored.'
  const left = `The unfinished files of ${name} stay in ${chosen.where}; kdr backup prune deletes them when they are a week old.`
  // The same path here is another folder.
  if (!chosen.where.startsWith('s3://')) return left
  try {
    const { clock, actor } = await openKeeping(invocation.env)
    const store = await openStore(chosen, { create: false })
    try {
      const holder = `${actor.user}@${actor.host}, process ${actor.pid}`
      const tell = (event: CreateEvent): void => {
        if (event.type === 'note') note(event.text)
      }
      const what: Readonly<Record<Discarded, string>> = {
        deleted: `kdr has deleted the unfinished files of ${name}.`,
        unsealed: `All parts of ${name} are stored, and stay. To make a backup of them: kdr backup seal ${shellWord(name)} --store ${shellWord(chosen.where)}`,
        backup: `${name} was complete already, and stays.`,
      }
      return what[await discardShards({ store, clock }, name, { holder, tell }, AbortSignal.timeout(seconds(300)))]
    } finally {
      await store.close()
    }
  } catch (thrown) {
    note(`kdr could not delete the unfinished files: ${wordsOf(thrown)}`)
    return left
  }
}

export const run = async (invocation: Invocation): Promise<Exit> => {
  const { terminal } = invocation
  if (invocation.options['shard'] !== undefined)
    throw usage('--shard is for kdr on machines of your own, and --in-cluster starts pods', 'kdr backup create --in-cluster --workers 4')
  const store = chooseStore(invocation)
  const line = transferLine(terminal, await styleFor(terminal), () => performance.now())
  const all = new Workers(invocation, line)
  const count = optionNumber(invocation, 'workers') ?? 1
  const began = performance.now()
  try {
    const document = await runWorkers<Document>(invocation, {
      words: ['backup', 'create'],
      args: argsOf(invocation, count),
      workers: count,
      store,
      looks: true,
      hear: (heard, worker) => all.hear(heard, worker),
      note: (text) => all.note(text),
      stepAside: () => line.close(),
      loses: 'This also deletes the records that its workers have stored.',
      tidy: () => discarded(invocation, store, all.name, (text) => all.note(text)),
    })
    line.close()
    const took = optionText(invocation, 'follow') === undefined ? performance.now() - began : null
    if (terminal.format === 'text') for (const text of resultLines(document, document.store, took, terminal.columns)) terminal.out(text)
    else terminal.json(took === null ? document : { ...document, seconds: took / 1000 })
    return document.status === 'incomplete' ? 'backupIncomplete' : 'ok'
  } finally {
    line.close()
  }
}
