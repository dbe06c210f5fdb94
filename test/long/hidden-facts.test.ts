// Hides every fact in turn in every simulated disaster: with less knowledge, no bad news may become good news.
import { describe, expect, it } from 'vitest'
import { GUARDS } from '../../src/model/guards.ts'
import { listDeclaredFacts } from '../simulated/hidden-facts/declared-facts.ts'
import { DISASTERS } from '../simulated/hidden-facts/disasters.ts'
import { EXCEPTIONS, listAllowed } from '../simulated/hidden-facts/exceptions.ts'
import { describeUnexcused, nameFinding } from '../simulated/hidden-facts/report.ts'
import { Search } from '../simulated/hidden-facts/search.ts'

const search = new Search()

for (const { name, judge } of DISASTERS)
  it(`no hidden fact makes good news: ${name}`, async () => {
    const earlier = search.findings.length
    await judge(search)
    expect(describeUnexcused(search.findings.slice(earlier))).toEqual([])
  })

describe('all disasters together', () => {
  const listKinds = () => [...search.kinds].flatMap(([kind, wasKnown]) => (wasKnown ? kind : []))

  it('make every guard refuse', () => {
    expect(Object.values(GUARDS).filter(({ name }) => !search.subjects.has(`guard ${name}`))).toEqual([])
  })

  it('have every fact that the source declares', () => {
    const [declared, found] = [listDeclaredFacts(), listKinds().map((kind) => kind.split('.').at(-1))]
    expect(declared).toEqual(expect.arrayContaining(['partitions', 'usableBytes', 'lostSchemas']))
    expect(declared.filter((field) => !found.includes(field))).toEqual([])
  })

  it('read the disks, the logs and the store', () => {
    expect(listKinds()).toEqual(expect.arrayContaining(['platform.replicas()', 'platform.logs()', 'store.read()']))
  })

  it('read Kafka in tasks', () => {
    expect(listKinds()).toEqual(expect.arrayContaining(['backup.runningGroups()', 'kafka.offsets()']))
  })

  it('have bad news of every kind', () => {
    expect(new Set([...search.subjects].map((subject) => subject.split(' ')[0]))).toEqual(
      new Set(['guard', 'work', 'blocked', 'done', 'question', 'loss', 'shortfalls', 'diagnosis', 'check']),
    )
  })

  it('need every exception', () => {
    const needed = new Set(search.findings.map(nameFinding))
    expect(EXCEPTIONS.flatMap(listAllowed).filter((name) => !needed.has(name))).toEqual([])
  })
})
