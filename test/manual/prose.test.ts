// The manual can be read at three in the morning: short sentences, short paragraphs. Tables are for looking up, and are
// not measured.
import { expect, it } from 'vitest'
import { listParagraphs, MANUAL_PAGES } from './pages.ts'

const WORDS = 25
/** Five lines of 120 columns. */
const CHARACTERS = 600

/** Code counts as one word, whatever is in it. */
const sentencesOf = (paragraph: string): readonly string[] =>
  paragraph.replaceAll(/`[^`]*`/g, 'Code').split(/(?<=[.!?]\**) +(?=\**(?:\p{Lu}|kdr|age))/u)
const wordsIn = (sentence: string): number => sentence.split(' ').filter((word) => /[\p{L}\d]/u.test(word)).length

it.each(MANUAL_PAGES)(`%s has no sentence over ${WORDS} words`, (page) => {
  expect(
    listParagraphs(page)
      .flatMap(sentencesOf)
      .filter((sentence) => wordsIn(sentence) > WORDS),
  ).toEqual([])
})

it.each(MANUAL_PAGES)('%s has no paragraph over five lines', (page) => {
  expect(listParagraphs(page).filter((paragraph) => paragraph.length > CHARACTERS)).toEqual([])
})
