// The class archive of Kafka's JVM: it is created once, every node of a lab uses it, and a lab also works without it.
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { ensureClassArchive, ensureKafkaJars, requireJava } from '../../src/lab/kafka-runtime.ts'
import { readLabStatus } from '../../src/lab/labs.ts'
import { KAFKA_RELEASES } from '../../src/lab/versions.ts'
import { KDR_CACHE_FOLDER, startRealLab } from '../lab/real-lab.ts'

const cache = mkdtempSync(join(tmpdir(), 'kdr-archive-'))
const lines: string[] = []
const progressOptions = { progress: (line: string) => lines.push(line), signal: new AbortController().signal }
const createArchive = async () => {
  const release = KAFKA_RELEASES['4']
  return {
    release,
    java: await requireJava(),
    jars: await ensureKafkaJars(release, KDR_CACHE_FOLDER, null, progressOptions),
  }
}
afterAll(() => rmSync(cache, { recursive: true, force: true }))

it("a test cluster's Java class data sharing archive is created once and then reused for the same jars and Java", async () => {
  const first = await ensureClassArchive(await createArchive(), cache, progressOptions)
  expect(lines.filter((line) => line.includes('saving its classes'))).toHaveLength(1)
  expect(readdirSync(join(cache, 'kafka-classes')).map((name) => join(cache, 'kafka-classes', name))).toEqual([first])
  lines.length = 0
  expect(await ensureClassArchive(await createArchive(), cache, progressOptions)).toBe(first)
  expect(lines).toEqual([])
})

it('the start of a test cluster continues with a message if the Java class data sharing archive cannot be created', async () => {
  lines.length = 0
  const other = mkdtempSync(join(tmpdir(), 'kdr-archive-'))
  try {
    expect(
      await ensureClassArchive({ ...(await createArchive()), java: '/bin/false' }, other, progressOptions),
    ).toBeNull()
    expect(lines.at(-1)).toContain('so starts stay slower')
    expect(readdirSync(join(other, 'kafka-classes'))).toEqual([])
  } finally {
    rmSync(other, { recursive: true })
  }
})

it.runIf(process.platform === 'linux')(
  'every node of a test cluster starts with the Java class data sharing archive',
  async () => {
    const lab = await startRealLab('4')
    try {
      const { members } = await readLabStatus(lab.name, lab.home)
      const maps = members.map(({ pid }) => readFileSync(`/proc/${pid}/maps`, 'utf8'))
      expect(maps).toHaveLength(6)
      for (const each of maps) expect(each).toContain('.jsa')
      for (const each of maps) expect(each).toContain(join(KDR_CACHE_FOLDER, 'kafka-classes'))
    } finally {
      await lab.down()
    }
  },
)
