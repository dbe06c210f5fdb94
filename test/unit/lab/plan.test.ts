import { describe, expect, it } from 'vitest'
import { parseJavaVersion } from '../../../src/lab/kafka-runtime.ts'
import { resolveLabFolder } from '../../../src/lab/labs.ts'
import { isLabProcess } from '../../../src/lab/lifecycle.ts'
import { type ProcessLabPlan, planProcessLab } from '../../../src/lab/plan.ts'
import { type LabControllerMode, type LabServiceFlags, listLabPortOffsets } from '../../../src/lab/properties.ts'
import { getKafkaRelease, getToolClasses, KAFKA_RELEASES, LAB_PROFILE_SPECS } from '../../../src/lab/versions.ts'
import { parseServerProperties } from '../../../src/model/formats/java-properties.ts'
import type { LabProfile, LabVersion } from '../../../src/model/lab.ts'

const ALL = { registries: true, application: true }
const FOLDER = "/home/o'neil/labs/lab"
const plan = (
  kafka: LabVersion,
  controllers: LabControllerMode = 'own',
  services: LabServiceFlags = {},
  classArchive: string | null = null,
  profile: LabProfile = 'tidy',
): ProcessLabPlan =>
  planProcessLab({
    name: 'lab',
    id: 'id-1',
    folder: FOLDER,
    release: getKafkaRelease(kafka, profile),
    controllers,
    profile: LAB_PROFILE_SPECS[profile],
    services,
    java: '/usr/bin/java',
    jars: '/cache/kafka',
    classArchive,
    base: 19_000,
    clusterId: 'AAAAAAAAAAAAAAAAAAAAAA',
    settingUp: null,
  })
const SHAPES: readonly (readonly [LabVersion, LabControllerMode, LabProfile])[] = [
  ['3.5', 'own', 'tidy'],
  ['3.9', 'own', 'tidy'],
  ['4', 'own', 'tidy'],
  ['4', 'combined', 'tidy'],
  ['3.5', 'own', 'messy'],
  ['3.9', 'own', 'messy'],
  ['4', 'combined', 'messy'],
]
const propertiesOf = ({ files, state }: ProcessLabPlan, name: string) =>
  parseServerProperties(files.get(state.nodes.find((node) => node.name === name)?.file ?? '') ?? '')

it('starts every JVM of a lab with the class data sharing archive, if there is one', () => {
  const [without, own] = [plan('4'), plan('4', 'own', {}, '/cache/4.jsa')]
  const flags = (made: ProcessLabPlan) =>
    [...made.state.nodes.map(({ argv }) => argv), ...made.formats.map(({ argv }) => argv)].map((argv) =>
      argv.filter((word) => word.includes('Shared')),
    )
  expect(flags(own)).toEqual(flags(without).map(() => ['-XX:SharedArchiveFile=/cache/4.jsa']))
  expect(flags(without).flat()).toEqual([])
})

it('adds two Schema Registries to a lab on request, and recognizes their processes as part of the lab', () => {
  const made = plan('4', 'own', { registries: true })
  const registries = made.state.nodes.filter(({ roles }) => roles.includes('schema-registry'))
  expect(registries.map(({ name, listeners }) => [name, listeners])).toEqual([
    ['schema-registry1', ['127.0.0.1:19046']],
    ['schema-registry2', ['127.0.0.1:19047']],
  ])
  expect(made.state.ports).toEqual(expect.arrayContaining([19_046, 19_047]))
  for (const node of registries) {
    expect(propertiesOf(made, node.name).get('listeners')).toBe(`http://${node.listeners[0]}`)
    expect(isLabProcess({ pid: 1, start: '1', startedAt: 0, state: 'S', args: node.argv, command: '' }, FOLDER)).toBe(
      true,
    )
    expect(
      isLabProcess(
        { pid: 1, start: '1', startedAt: 0, state: 'S', args: ['node', 'bin/kdr.js', node.file], command: '' },
        FOLDER,
      ),
    ).toBe(false)
  }
})

it("adds an application to a lab on request, with every broker's address", () => {
  const made = plan('3.5', 'own', { application: true })
  const app = made.state.nodes.find(({ name }) => name === 'app1')
  expect(app).toMatchObject({ roles: ['service'], dataDirs: [], listeners: ['127.0.0.1:19049'] })
  expect(propertiesOf(made, 'app1').get('bootstrap.servers')).toBe('127.0.0.1:19001,127.0.0.1:19002,127.0.0.1:19003')
  expect(
    isLabProcess({ pid: 1, start: '1', startedAt: 0, state: 'S', args: app?.argv ?? [], command: '' }, FOLDER),
  ).toBe(true)
})

describe.each(SHAPES)('a lab of Kafka %s with %s controllers and the %s profile', (kafka, controllers, profile) => {
  const made = plan(kafka, controllers, ALL, null, profile)

  it('uses loopback only, and only its own ports', () => {
    const { ports } = made.state
    const shape = { release: getKafkaRelease(kafka, profile), controllers, profile: LAB_PROFILE_SPECS[profile] }
    expect(ports).toEqual(listLabPortOffsets(shape, ALL).map((offset) => 19_000 + offset))
    expect(new Set(ports).size).toBe(ports.length)
    for (const node of made.state.nodes) {
      const text = made.files.get(node.file) ?? ''
      // Every port of the block has 127.0.0.1 before it, except clientPort: its address is on a line of its own.
      const used = [...text.matchAll(/(\S*?)[:=](19\d{3})\b/g)].map(
        ([, before, port]) => [before, Number(port)] as const,
      )
      expect(used.length).toBeGreaterThan(0)
      for (const [before, port] of used) {
        expect(ports).toContain(port)
        expect(before === '' || before === 'clientPort' || /127\.0\.0\.1(:19\d{3})?$/.test(before ?? '')).toBe(true)
      }
      if (node.roles.includes('zookeeper'))
        expect(propertiesOf(made, node.name).get('clientPortAddress')).toBe('127.0.0.1')
      else
        expect(propertiesOf(made, node.name).get('listeners')).toMatch(
          /^[A-Za-z]+:\/\/127\.0\.0\.1:\d+(,CONTROLLER:\/\/127\.0\.0\.1:\d+)?$/,
        )
    }
  })

  it("tags every JVM with the lab's id, uses small heaps and disables automatic topic creation", () => {
    for (const node of made.state.nodes) {
      expect(node.argv).toContain('-Dkdr.lab=id-1')
      if (node.argv[0] === process.execPath) continue
      expect(node.argv).toContain('-XX:+ExitOnOutOfMemoryError')
      expect(node.argv).toContain(node.roles.includes('broker') ? '-Xmx320m' : '-Xmx128m')
      if (node.roles.includes('broker'))
        expect(propertiesOf(made, node.name).get('auto.create.topics.enable')).toBe('false')
    }
  })

  it('formats a blank KRaft broker at each start, but the controllers only once', () => {
    const voters = made.state.nodes.filter((node) => node.roles.includes('controller'))
    for (const node of made.state.nodes) {
      const pureBroker = made.state.mode === 'kraft' && node.roles.join() === 'broker'
      expect(node.format === null).toBe(!pureBroker)
    }
    expect(made.formats.map((each) => each.node)).toEqual(voters.map((node) => node.name))
  })

  it('gives every node its own properties file', () => {
    expect(new Set(made.state.nodes.map((node) => node.file)).size).toBe(made.state.nodes.length)
    for (const node of made.state.nodes) expect(node.argv.slice(-1)).toEqual([node.file])
  })
})

it('gives a lab separate controllers, unless combined nodes are requested', () => {
  expect(propertiesOf(plan('4'), 'kafka1').get('controller.quorum.voters')).toBe(
    '101@127.0.0.1:19041,102@127.0.0.1:19042,103@127.0.0.1:19043',
  )
  expect(propertiesOf(plan('4'), 'ctl2').get('node.id')).toBe('102')
  expect(plan('4', 'combined').state.nodes.map((node) => node.roles)).toEqual(Array(3).fill(['broker', 'controller']))
  expect(propertiesOf(plan('3.5'), 'kafka2').get('zookeeper.connect')).toBe(
    '127.0.0.1:19011,127.0.0.1:19012,127.0.0.1:19013',
  )
})

it('gives a lab with the profile "messy" the irregularities of an old production cluster', () => {
  const [old, combined] = [plan('3.9', 'own', {}, null, 'messy'), plan('4', 'combined', {}, null, 'messy')]
  const of = (made: ProcessLabPlan, key: string) =>
    made.state.nodes
      .filter(({ roles }) => roles.includes('broker'))
      .map(({ name }) => propertiesOf(made, name).get(key))
  expect(of(old, 'broker.id')).toEqual(['101', '102', '103', '104', '105'])
  expect(of(combined, 'node.id')).toEqual(['101', '102', '103', '104', '105'])
  expect(of(combined, 'broker.rack')).toEqual(['rack-a', 'rack-a', 'rack-b', 'rack-b', 'rack-c'])
  expect(
    of(combined, 'controller.quorum.voters')[4]
      ?.split(',')
      .map((voter) => voter.split('@')[0]),
  ).toEqual(['101', '102', '103', '104', '105'])
  expect(of(old, 'zookeeper.connect')[0]).toMatch(/:19013\/kafka$/)
  expect(propertiesOf(old, 'zk1').get('4lw.commands.whitelist')).toBeUndefined()
  for (const made of [old, combined]) {
    expect(of(made, 'log.dirs')[1]).toBe(`${FOLDER}/kafka2/data,${FOLDER}/kafka2/data2`)
    expect(made.state.nodes.find(({ name }) => name === 'kafka2')?.dataDirs).toHaveLength(2)
    expect(of(made, 'offsets.topic.replication.factor')[0]).toBe('1')
    expect(of(made, 'min.insync.replicas')[0]).toBe('2')
  }
  // With 2, Kafka 3.5 could not commit any offset.
  expect(of(plan('3.5', 'own', {}, null, 'messy'), 'min.insync.replicas')[0]).toBe('1')
})

it("writes a lab's tool scripts so that they work in a folder with a quote in its name", () => {
  const script = plan('3.5').files.get(`${FOLDER}/bin/zookeeper-shell`) ?? ''
  expect(script).toContain(`o'\\''neil`)
  expect(script).toMatch(/ org\.apache\.zookeeper\.ZooKeeperMain -server "\$@"\n$/)
  expect(Object.keys(getToolClasses(KAFKA_RELEASES['4']))).not.toContain('zookeeper-shell')
})

it.each([
  ['3.9.2', 'kafka.admin.ConfigCommand'],
  ['4.3.2', 'kafka.admin.ConfigCommand'],
  ['4.4.0', 'org.apache.kafka.tools.ConfigCommand'],
])('runs kafka-configs of Kafka %s as %s', (version, main) => {
  expect(getToolClasses({ ...KAFKA_RELEASES['4'], version })['kafka-configs']).toBe(main)
})

describe('Java versions and lab names', () => {
  it.each([
    ['openjdk version "17.0.15" 2025-04-15', 17],
    ['java version "1.8.0_392"', 8],
    ['openjdk version "21" 2023-09-19', 21],
    ['The operation couldn’t be completed. Unable to locate a Java Runtime.', null],
  ])('reads the major Java version, if any, from: %s', (text, major) => {
    expect(parseJavaVersion(text)).toBe(major)
  })

  it.each(['', '.', '..', '../x', 'a/b', '.hidden', '-x', 'a b', 'x'.repeat(64)])('refuses the lab name %j', (name) => {
    expect(() => resolveLabFolder(name, '/labs')).toThrow(
      expect.objectContaining({ code: 'bad-lab-name', exit: 'usage' }),
    )
  })
})

describe('recognizing the processes of a lab', () => {
  const row = (...args: string[]) => ({ pid: 7, start: '1', startedAt: 1, state: 'S', args, command: args.join(' ') })
  const file = '/labs/lab/kafka1/node.properties'
  it('includes its nodes, storage formatters and start scripts', () => {
    for (const args of [
      ['/usr/bin/java', '-Dkdr.lab=x', 'kafka.Kafka', file],
      ['java', '-Dkdr.lab=x', 'kafka.tools.StorageTool', 'format', '--config', file],
      ['/bin/sh', '/labs/lab/kafka1/start.sh'],
    ]) {
      expect(isLabProcess(row(...args), '/labs/lab')).toBe(true)
      expect(isLabProcess({ ...row(...args), args: null }, '/labs/lab')).toBe(true)
    }
  })
  it.each([
    [['vi', file]],
    [['java', 'kafka.Kafka', file]],
    [['java', '-Dkdr.lab=x', 'kafka.Kafka', '/labs/lab2/kafka1/node.properties']],
    [['java', '-Dkdr.lab=x', 'kafka.Kafka', '/labs/other/lab/kafka1/node.properties']],
    [['java', '-Dkdr.lab=x', '-Dlog4j.configuration=file:/labs/lab/log4j.properties', 'kafka.admin.TopicCommand']],
    [['bash', '/labs/start.sh']],
    [['tail', '/labs/lab/kafka1/start.sh']],
  ])('excludes the process %j', (args) => {
    expect(isLabProcess(row(...args), '/labs/lab')).toBe(false)
  })
})
