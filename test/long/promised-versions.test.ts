// The oldest releases that kdr promises, and the one before the newest. Each runs in a lab of the same mode, through
// KAFKA_HOME.
import { execFileSync } from 'node:child_process'
import { readFileSync, renameSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { execa } from 'execa'
import { afterAll, describe, expect, it, vi } from 'vitest'
import { KAFKA_RELEASES } from '../../src/lab/versions.ts'
import type { LabVersion } from '../../src/model/lab.ts'
import { minutes } from '../../src/units.ts'
import { expectNoRecordLost, expectRecovery, runDiagnose, useLab, waitForHealthyLab } from '../lab/test-lab.ts'
import { createSandbox } from '../real/harness.ts'
import { expectExit, grantRecovery } from '../real/kdr-run.ts'
import { openProcessTestLab } from '../real/process-lab.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

/** Only what a broker needs. The client's jar gets the version in its name that the lab asks for. */
const fetchKafka = async (version: string, lab: LabVersion, home: string): Promise<void> => {
  const render = (coordinates: string) =>
    coordinates.replace(/(.*):(.*):(.*)/, '<groupId>$1</groupId><artifactId>$2</artifactId><version>$3</version>')
  const dependencies = [`org.apache.kafka:kafka_2.13:${version}`, KAFKA_RELEASES[lab].logging]
    .map((each) => `<dependency>${render(each)}</dependency>`)
    .join('')
  const project = `<modelVersion>4.0.0</modelVersion>${render('kdr:test:1')}<dependencies>${dependencies}</dependencies>`
  writeFileSync(path.join(home, 'pom.xml'), `<project>${project}</project>`)
  await execa('mvn', ['-q', '-B', 'dependency:copy-dependencies', '-DoutputDirectory=libs'], { cwd: home })
  const toJar = (named: string) => path.join(home, 'libs', `kafka-clients-${named}.jar`)
  renameSync(toJar(version), toJar(KAFKA_RELEASES[lab].version))
}

describe.each([
  ['2.8.2', '3.5'],
  ['3.3.2', '3.9'],
  ['4.3.2', '4'],
] as const)('kdr on the supported Kafka version %s', { timeout: minutes(10) }, (version, labVersion) => {
  const { home, clear } = createSandbox()
  afterAll(clear)
  const getLab = useLab(async () => {
    await fetchKafka(version, labVersion, home)
    vi.stubEnv('KAFKA_HOME', home)
    return openProcessTestLab('promised', labVersion)
  })

  it('diagnoses an intact cluster as healthy', async () => {
    expect(readFileSync(getLab().nodePath('kafka1', 'out.log'), 'utf8')).toContain(`Kafka version: ${version}`)
    await waitForHealthyLab(getLab())
  })

  it('recovers a killed broker and a wiped broker without losing a record', async () => {
    const lab = getLab()
    for (const fault of ['kill-broker', 'wipe-broker'] as const) {
      await lab.injectFault(fault, 3)
      await waitUntil('kdr names the broker', async () => (await runDiagnose(lab)).verdict === 'single-broker', 60_000)
      await expectRecovery(lab, 'single-broker')
    }
    await expectNoRecordLost(lab.ledger, 50)
  })

  it('restores a full and an incremental backup, including the offsets of a consumer group', async () => {
    const { clients, sandbox, flags, name } = getLab()
    const [broker] = (await clients.kafka.metadata(newDeadline())).brokers
    const kcat = (args: string, input = '') =>
      execFileSync('kcat', ['-q', '-b', `${broker?.endpoint}`, ...args.split(' ')], {
        input,
        encoding: 'utf8',
        timeout: minutes(1),
      })
    const backup = async (...args: readonly string[]) =>
      expectExit(await sandbox.kdr(['backup', ...args, ...flags, '--store', path.join(home, 'store')]), 0)
    const readAsGroup = () => kcat('-e -X auto.offset.reset=earliest -G billing orders')
    const readAll = () => kcat('-C -e -t orders -f %o,%T,%k,%s,%h;')
    const topic = { name: 'orders', partitions: 1, replicationFactor: 3, configs: {} }
    await clients.kafka.createTopics([topic], newDeadline())
    kcat('-P -t orders -K : -H from=shop', 'a:first\n')
    expect(readAsGroup()).toBe('first\n')
    await backup('create')
    kcat('-P -t orders -X transactional.id=shop', 'second\n')
    await waitUntil('the commit is visible', () => readAll().includes('second'), 30_000)
    await backup('create', '--incremental')
    const saved = readAll()
    kcat('-P -t orders', 'not saved\n')
    await backup(
      'restore',
      'latest',
      'all',
      '--existing',
      'recreate',
      ...grantRecovery(name, 'delete', 'lose-data'),
      '--accept-loss',
      'all',
    )
    expect(readAll()).toBe(saved)
    expect(readAsGroup()).toBe('second\n')
  })
})
