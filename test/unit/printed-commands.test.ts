// The outage sweep runs the commands that it finds on a screen, so it must take no prose for one.
import { describe, expect, it } from 'vitest'
import { listPrintedCommands } from '../outages/printed-commands.ts'

const listLines = (screen: string) => listPrintedCommands(screen).map(({ line }) => line)

describe('the kubectl commands of a screen', () => {
  it('takes a whole line, with its quotes and its second call', () => {
    const line = `kubectl -n kafka patch statefulset kafka -p '{"a": "B, C"}' && kubectl -n kafka delete pod kafka-0`
    expect(listLines(`Next: raise the memory limit:\n  ${line}\n`)).toEqual([line])
    expect(listLines(`Next: raise it: ${line}\n`)).toEqual([line])
  })

  it.each([
    ['only looks', 'Next: kubectl -n kafka describe pod kafka-0'],
    ['has a placeholder', 'Next: kubectl -n kafka apply -f FILE'],
    ['goes on as a sentence', 'Next: kubectl -n kafka delete pod kafka-0, then wait'],
    ['is no advice', 'Do not: kubectl -n kafka delete pvc data-kafka-0'],
  ])('leaves out one that %s', (_, screen) => expect(listLines(screen)).toEqual([]))
})
