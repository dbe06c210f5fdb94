// A part of the verification as a decision: the journal has its checks with their evidence, and the command line prints them from there.
import { type Decision, decide } from '../../engine/step.ts'
import { type Graded, named, overall } from '../../judgement/health/graded.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { type Millis, plural } from '../../units.ts'
import { waysToCheck } from './commands.ts'
import type { PartName } from './id.ts'
import type { PartReport, VerifyOptions } from './options.ts'

interface Seen {
  readonly now: Survey
  readonly checks: readonly Graded[]
  readonly notChecked: PartReport['notChecked']
  /** Commands for people, by the id of the check, where they depend on more than the survey. */
  readonly ways?: ReadonlyMap<string, readonly string[]>
}

interface Judging {
  readonly title: string
  readonly why: string
  readonly budget: { readonly expected: Millis; readonly deadline: Millis }
  readonly judge: (world: ReadWorld) => Promise<Seen & Partial<Pick<PartReport, 'inventory' | 'groups' | 'load'>>>
}

export const summary = (checks: readonly Graded[]): string => {
  const grade = overall(checks)
  const passed = checks.filter(({ result }) => result === 'PASS').length
  if (grade === 'PASS') return `${plural(passed, 'check')} passed`
  return `${grade}: ${named(checks, grade) || 'there was nothing to check'}`
}

/** The id of the step that has the report of this part. */
export const judgingStep = (part: PartName): string => `judge-${part}`

export const judging = (part: PartName, options: VerifyOptions, { title, why, budget, judge }: Judging): Decision<PartReport> =>
  decide<PartReport>({
    id: judgingStep(part),
    title,
    why,
    effect: 'read',
    aspects: [],
    budget,
    resolve: async (world) => {
      const { now, checks, notChecked, ways, inventory = null, groups = [], load = null } = await judge(world)
      const about = { now, commands: world.platform.commands, options }
      return {
        target: {
          part,
          checks: checks.map((check) => ({ ...check, commands: ways?.get(check.id) ?? waysToCheck(check.id, about) })),
          notChecked,
          inventory,
          groups,
          load,
        },
      }
    },
    preview: () => ({ sentence: title.toLowerCase(), changes: [], commands: [] }),
    expect: (now) => now,
    done: (_, { checks }) => ({ state: 'done', detail: summary(checks) }),
  })
