// A known command gets a line of its own, and the check of the screens finds one that does not.
import { expect, it } from 'vitest'
import { layOutCommands } from '../../../src/model/command-layout.ts'
import { expectPastableCommands } from '../../helpers/pasted-commands.ts'

const COMMANDS = ['kdr recover', 'kdr recover quorum', 'kubectl apply -f -']

it.each([
  ['stop it, then run kdr recover quorum. Then wait', ['stop it, then run', '  kdr recover quorum', '  Then wait']],
  ['repair it (kdr recover), or wait', ['repair it:', '  kdr recover', '  or wait']],
  ['Record: kdr recover', ['Record: kdr recover']],
  ['kdr recover stops it, kdr recover quorum too', ['kdr recover', '    stops it,', '  kdr recover quorum', '    too']],
  ['run kdr recover | kubectl apply -f -; then wait', ['run', '  kdr recover | kubectl apply -f -', '  then wait']],
  ['kdr protect is paused', ['kdr protect is paused']],
  // Without its flags, this command would work on another cluster.
  ['run kdr recover --cluster b', ['run kdr recover --cluster b']],
  ['kdr recovers it', ['kdr recovers it']],
])('lays out "%s"', (text, lines) => {
  expect(layOutCommands(text, COMMANDS, '', '  ')).toEqual(lines)
})

it.each([
  [['stop it, then run kdr diagnose']],
  [['Next: kdr diagnose --cluster a.']],
  [['kdr doctor --cluster a shows why']],
  [['kafka-configs --bootstrap-server a:9092 --alter', '  --topic orders --delete-config retention.ms']],
  [['stop ZooKeeper (kubectl', 'scale statefulset zk --replicas=0)']],
])('finds the command in %j, which cannot be pasted', (lines) => {
  expect(() => expectPastableCommands(lines)).toThrow('cannot be pasted')
})
