import { expect, it } from 'vitest'
import { encodeJournalValue, mapStrings } from '../../../src/engine/journal-values.ts'
import { createRedactor } from '../../../src/engine/redact.ts'
import { KdrError } from '../../../src/errors.ts'
import {
  advise,
  adviseDoctor,
  asNext,
  fromAdviceRecord,
  getNextCommand,
  getReferral,
  joinAdvice,
  kdr,
  kdrNext,
  kdrOn,
  type Message,
  spellCommands,
  toAdviceRecord,
  uniqueMessages,
} from '../../../src/model/advice.ts'

const STAGING = { cluster: { name: 'staging' } }
const LOOK_AGAIN = advise`look again: ${kdrNext('diagnose')}, or ask ${kdrOn('west', 'doctor')}`

it('using an advice message with commands as a plain string is a compile error, but still gives readable text at run time', () => {
  const hint: Message = advise`run ${kdr('doctor')}`
  // @ts-expect-error: a plain template
  const template = `${hint}`
  // @ts-expect-error: the operator +
  const sum = hint + template.slice(0, 0)
  // @ts-expect-error: join
  const joined: string = [hint].join('; ')

  for (const text of [template, sum, joined, String(hint), JSON.parse(JSON.stringify(hint))])
    expect(text === 'run kdr doctor').toBe(true)
})

it('an advice message that contains no command is a plain string', () => {
  expect(typeof advise`broker ${2} is ${'down'}`).toBe('string')
  expect(typeof joinAdvice(['a', 'b'], '; ')).toBe('string')
})

it('the advise template turns a line break in the source code into a space, but keeps \\n and line breaks in values', () => {
  const hint = advise`stop it,
    then run ${kdr('doctor')}${'\n  a'}\n  b`
  expect(spellCommands(hint)).toBe('stop it, then run kdr doctor\n  a\n  b')
})

it.each<[string, Message, string | null]>([
  ['a command alone', kdr('doctor'), 'doctor'],
  ['a text that only begins with a command (none)', advise`${kdr('doctor')} shows it`, null],
  ['a text with a command that kdrNext marks', LOOK_AGAIN, 'diagnose'],
  ['a manual repair before other advice (none)', advise`repair it, then ${LOOK_AGAIN}`, null],
  ['a text that wraps other advice in asNext', advise`${asNext(LOOK_AGAIN)}; or wait`, 'diagnose'],
  ['a list that begins with a command', joinAdvice([kdr('doctor'), LOOK_AGAIN], '; '), 'doctor'],
  ['a list that begins with a manual repair (none)', joinAdvice(['repair it', LOOK_AGAIN], '; '), null],
])('finds the command to run next, if any, in advice that is %s', (_, hint, next) => {
  expect(getNextCommand(hint)?.words[0] ?? null).toBe(next)
})

it('text that merely looks like a kdr command in an advice message is never offered as the next command, and gets no cluster flags', () => {
  const hint = advise`${asNext('kdr recover complete-loss')}: ${kdr('doctor')}`
  expect(getNextCommand(hint)).toBeNull()
  expect(spellCommands(hint, STAGING)).toBe('kdr recover complete-loss: kdr doctor --cluster staging')
})

it('never offers a command with approval flags such as --allow as the command to run next', () => {
  expect(toAdviceRecord(kdr('recover', '--allow', 'delete')).command).toBeNull()
  expect(toAdviceRecord(kdr('recover', '--force=min-isr')).command).toBeNull()
  expect(toAdviceRecord(kdr('backup', 'restore', 'latest', 'retention', '--allow-gaps')).command).not.toBeNull()
})

it('distinguishes advice that only refers to kdr diagnose or kdr doctor from other advice', () => {
  const hints = [kdr('diagnose'), kdr('doctor'), adviseDoctor(), kdr('diagnose', '-v'), LOOK_AGAIN, 'kdr diagnose']
  expect(hints.map(getReferral)).toEqual(['diagnose', 'doctor', 'doctor', null, null, null])
})

it('stores advice in the journal format of earlier releases', () => {
  const command = { words: ['diagnose'], isNext: true }
  expect(toAdviceRecord(LOOK_AGAIN)).toEqual({
    command,
    text: ['look again: ', command, ', or ask ', { words: ['doctor', '--cluster', 'west'], hasCluster: true }],
  })
})

it.each([kdr('diagnose'), LOOK_AGAIN, adviseDoctor(), advise`repair it, then ${LOOK_AGAIN}`, 'check the disk'])(
  'keeps advice unchanged when it is sent to another process, case %#',
  (hint) => {
    const received = fromAdviceRecord(structuredClone(toAdviceRecord(hint)))
    expect(spellCommands(received, STAGING)).toBe(spellCommands(hint, STAGING))
    expect(toAdviceRecord(received)).toEqual(toAdviceRecord(hint))
  },
)

it("a kdr command in a step's data is written to the journal with the flags that select the operator's cluster", () => {
  expect(encodeJournalValue({ backup: kdr('backup', 'create'), end: 1n }, STAGING)).toEqual({
    backup: 'kdr backup create --cluster staging',
    end: { $bigint: '1' },
  })
})

it('redacts a secret in the arguments of an advised command', () => {
  const redact = createRedactor(["correct horse's battery"])
  const entry = { hint: advise`run ${kdr('recover', 'topic', "correct horse's battery")}` }
  expect(JSON.stringify(mapStrings(entry, (text) => redact(spellCommands(text))))).not.toMatch(/horse|battery/)
})

it('a command in an error message can still be printed with the flags that select the cluster', () => {
  const error = new KdrError(advise`it lacks records: ${kdr('backup', 'show', 'b1')}`, { code: 'failed' })
  expect(error.message).toBe('it lacks records: kdr backup show b1')
  expect(spellCommands(error.text, STAGING)).toBe('it lacks records: kdr backup show b1 --cluster staging')
})

it('a list of advice messages has identical messages only once', () => {
  expect(uniqueMessages([kdr('doctor'), 'wait', kdr('doctor')])).toEqual(['kdr doctor', 'wait'])
})
