// Finds the earlier state to compare a cluster with: the one that the operator names, else the last survey or backup before the
// loss.
import { existsSync, statSync } from 'node:fs'
import { basename, resolve } from 'node:path'
import type { Against } from '../../../judgement/assess/types.ts'
import type { SavedSurvey } from '../../../model/saved-survey.ts'
import { type Instant, parseInstant } from '../../../units.ts'
import { type Invocation, optionText } from '../../invocation.ts'
import { surveyOf } from '../../run/saved-survey.ts'
import { backupNamed, chooseStore } from '../../wiring/choose-store.ts'
import { onCluster } from '../../wiring/cluster-flags.ts'
import { openStore } from '../../wiring/open-store.ts'
import { openFiles, openWorld } from '../../wiring/open-world.ts'
import { backupOf, type Chosen, lastBefore, limitOf, type Question } from './last-before.ts'

const OTHER = 'cluster:'
const MOST_GAPS = 3

const otherCluster = async (invocation: Invocation, name: string): Promise<Chosen> => {
  const world = await openWorld(onCluster(invocation, name), 'read')
  try {
    return { kind: 'cluster', name, survey: await surveyOf(world, invocation.interruption.signal), because: null }
  } finally {
    await world.close()
  }
}

const fileSurvey = async (path: string): Promise<SavedSurvey> => {
  const { surveyFrom } = await import('../../../backup/surveys/store.ts')
  return surveyFrom(await (await openFiles()).bytes(path), path)
}

const isArchive = (name: string): boolean => /\.tar\.gz$|\.manifest\.json$/.test(name)

const named = async (invocation: Invocation, given: string, { now }: Question): Promise<Against> => {
  const { signal } = invocation.interruption
  const path = resolve(given)
  if (!isArchive(given) && existsSync(path) && statSync(path).isFile()) return { kind: 'survey', name: given, survey: await fileSurvey(path) }
  const store = await openStore(chooseStore(invocation, isArchive(given) ? given : undefined), { create: false })
  try {
    const { readSurvey, storedSurvey } = await import('../../../backup/surveys/store.ts')
    const name = basename(given).replace(/\.json\.gz$/, '')
    if (storedSurvey(name) !== null) return { kind: 'survey', name, survey: await readSurvey(store, name, signal) }
    return await backupOf(store, await backupNamed(store, given, signal), now.cluster, signal)
  } finally {
    await store.close()
  }
}

const MOMENT = /^\d{4}-\d\d-\d\dT[\d:.]+(?:Z|[+-]\d\d:\d\d)$/

/** What `--against` says: nothing but `latest`, a time, or the name of a baseline. */
export const requestOf = (invocation: Invocation): { readonly name: string | null; readonly time: Instant | null } => {
  const given = optionText(invocation, 'against') ?? 'latest'
  return { name: given === 'latest' ? null : given, time: MOMENT.test(given) ? parseInstant(given) : null }
}

const chosenFor = async (invocation: Invocation, question: Question): Promise<Chosen> => {
  const { name: given, time } = requestOf(invocation)
  if (given === null) return lastBefore(invocation, question, limitOf(question))
  if (time !== null) return lastBefore(invocation, question, { before: time, because: `the last one before ${given}`, lost: [] })
  if (given.startsWith(OTHER)) return otherCluster(invocation, given.slice(OTHER.length))
  return { ...(await named(invocation, given, question)), because: null }
}

/** Adds the missing topics to the explanation: without them, the comparison cannot prove that nothing was lost. */
const withGaps = (chosen: Chosen): Chosen => {
  const { complete, missing } = chosen.survey
  if (complete) return chosen
  const gaps = `it does not have every topic: ${missing.slice(0, MOST_GAPS).join('; ') || 'some may have been hidden from kdr'}`
  return { ...chosen, because: chosen.because === null ? gaps : `${chosen.because}; ${gaps}` }
}

/** Throws `nothing-to-compare`, `not-comparable` (both exit 7), and the errors of a missing or damaged survey or backup. */
export const findAgainst = async (invocation: Invocation, question: Question): Promise<Chosen> => withGaps(await chosenFor(invocation, question))
