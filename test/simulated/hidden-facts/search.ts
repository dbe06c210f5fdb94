// Asks a question about a state, hides each fact that the answer rests on, and asks again. Bad news that becomes good
// news is a finding.
import { type Message, spellCommands } from '../../../src/model/advice.ts'
import { type Fact, FactSet, hideFact, type View, watchFacts } from './facts.ts'

/** `open`: kdr says that it cannot tell. */
export interface Answer {
  readonly news: 'bad' | 'good' | 'open'
  readonly text: string
  /** The check is UNKNOWN, or the guard lacks information and makes `--force` accept a loss. */
  readonly lacksData?: boolean
}

export const answer = (news: Answer['news'], text: Message): Answer => ({ news, text: spellCommands(text) })

/** The answers by their subject, such as `guard min-isr` or `work start-broker`. */
export type Answers = Readonly<Record<string, Answer>>

export interface Finding {
  readonly subject: string
  readonly fact: Fact
  readonly state: string
  readonly before: string
  readonly after: string
}

/** Whether another check of the same verification, or another guard of the same task, now reports the missing fact. */
const isTakenOver = (subject: string, full: Answers, less: Answers): boolean =>
  /^(check|guard) /.test(subject) &&
  Object.entries(less).some(([other, { lacksData }]) => lacksData && !full[other]?.lacksData)

export class Search {
  readonly findings: Finding[] = []
  /** The subjects that had bad news in some state. */
  readonly subjects = new Set<string>()
  /** Each kind of fact in the states with bad news, and whether any of them knew it. */
  readonly kinds = new Map<string, boolean>()
  comparisons = 0

  compare(state: string, fact: Fact, full: Answers, less: Answers): void {
    this.comparisons += 1
    this.kinds.set(fact.kind, true)
    for (const [subject, before] of Object.entries(full)) {
      const after = less[subject]
      if (before.news === 'bad' && after?.news === 'good' && !isTakenOver(subject, full, less))
        this.findings.push({ subject, fact, state, before: before.text, after: after.text })
    }
  }

  /** The last call of `ask` sees every fact, in case that a task remembers what it has seen. */
  async hideEachFact(state: string, ask: (view: View) => Answers | Promise<Answers>): Promise<Answers> {
    const full = await ask((survey) => survey)
    const subjects = Object.keys(full).filter((subject) => full[subject]?.news === 'bad')
    if (subjects.length === 0) return full
    for (const subject of subjects) this.subjects.add(subject)

    const read = new FactSet()
    await ask(watchFacts(read.add, ({ kind }, isKnown) => this.kinds.set(kind, this.kinds.get(kind) || isKnown)))
    for (const fact of read.list()) this.compare(state, fact, full, await ask(hideFact(fact)))
    await ask((survey) => survey)
    return full
  }
}
