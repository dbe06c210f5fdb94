// Damaged leader epochs on brokers with tiered storage. The remote store is the folder of Kafka's own test plugin, and
// kcat counts the records.
import { execFile } from 'node:child_process'
import { appendFileSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { promisify } from 'node:util'
import { beforeAll, describe, expect, it } from 'vitest'
import { KAFKA_RELEASES } from '../../src/lab/versions.ts'
import { DAMAGE_TIMEOUT_MS, listMovedFiles } from '../lab/damaged-files.suite.ts'
import { expectRecovery, NODE_IDS, retryUnknownSurvey, runRecover, useLab, waitForFullIsr } from '../lab/test-lab.ts'
import { expectExit, flattenOutput, grantRecovery } from '../real/kdr-run.ts'
import { openProcessTestLab } from '../real/process-lab.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

const run = promisify(execFile)
const RECORDS_PER_EPOCH = 2500
const TIERED = {
  'remote.storage.enable': 'true',
  'retention.ms': '-1',
  'local.retention.bytes': '1',
  'segment.bytes': '1048576',
  'min.insync.replicas': '1',
}

const renderSettings = (plugin: string, remote: string): string => `
remote.log.storage.system.enable=true
remote.log.storage.manager.class.name=org.apache.kafka.server.log.remote.storage.LocalTieredStorage
remote.log.storage.manager.class.path=${plugin}/*
remote.log.storage.manager.impl.prefix=rsm.config.
rsm.config.dir=${remote}
remote.log.metadata.manager.listener.name=PLAINTEXT
rlmm.config.remote.log.metadata.topic.num.partitions=1
remote.log.manager.task.interval.ms=2000
log.retention.check.interval.ms=2000
log.initial.task.delay.ms=1000
`

describe('the recovery of a broker with tiered storage', { timeout: DAMAGE_TIMEOUT_MS }, () => {
  const getLab = useLab(() => openProcessTestLab('tiered', '4', ['--empty']))
  const inFolder = (topic: string, file = '') => getLab().nodePath('kafka3', 'data', `${topic}-0`, file)
  const findEpochs = (topic: string) => inFolder(topic, 'leader-epoch-checkpoint')
  const findBroker = async () => `${(await getLab().clients.kafka.metadata(newDeadline())).brokers[0]?.endpoint}`
  const runKcat = async (script: string, topic: string) =>
    (await run('sh', ['-c', script, 'sh', '-b', await findBroker(), '-t', topic])).stdout
  const countRecords = async (topic: string) =>
    Number(await runKcat(`timeout 180 kcat -C "$@" -o beginning -e -q -f '%o\\n' | wc -l`, topic))
  const fill = async (topic: string) => {
    await runKcat(`seq -f %01000g ${RECORDS_PER_EPOCH} | kcat -P "$@" -X batch.size=100000`, topic)
    const isUploaded = async () => readdirSync(inFolder(topic)).filter((name) => name.endsWith('.log')).length === 1
    await waitUntil('only the last segment is local', isUploaded, 300_000)
  }
  const restart = async (id: number, whileStopped = () => {}) => {
    await getLab().injectFault('stop-broker', id)
    whileStopped()
    await getLab().startNode('broker', id)
    await waitForFullIsr(getLab())
  }
  const createWithTwoEpochs = async (topic: string, replicas: readonly number[]) => {
    await run(getLab().nodePath('bin', 'kafka-topics'), [
      ...['--bootstrap-server', await findBroker(), '--create', '--topic', topic],
      ...['--replica-assignment', replicas.join(':')],
      ...Object.entries(TIERED).flatMap((setting) => ['--config', setting.join('=')]),
    ])
    await fill(topic)
    await restart(3)
    await fill(topic)
  }
  const recover = () => runRecover(getLab(), 'single-broker', '--broker', '3', ...grantRecovery(getLab().name))

  beforeAll(async () => {
    const { nodePath } = getLab()
    const [plugin, remote] = [nodePath('plugin'), nodePath('remote')]
    mkdirSync(remote)
    const artifact = `-Dartifact=org.apache.kafka:kafka-storage:${KAFKA_RELEASES['4'].version}:jar:test-fixtures`
    await run('mvn', ['-q', '-B', 'dependency:copy', artifact, `-DoutputDirectory=${plugin}`], { cwd: remote })
    // Controllers refuse a tiered topic unless they have the settings, too.
    await getLab().injectFault('stop-controllers')
    for (const id of NODE_IDS) {
      appendFileSync(nodePath(`ctl${id}`, 'node.properties'), renderSettings(plugin, remote))
      await getLab().startNode('controller', id)
    }
    for (const id of NODE_IDS)
      await restart(id, () => appendFileSync(nodePath(`kafka${id}`, 'node.properties'), renderSettings(plugin, remote)))
  }, DAMAGE_TIMEOUT_MS)

  it('fetches a replica again if its leader epoch file is damaged, and then serves every record', async () => {
    const lab = getLab()
    await createWithTwoEpochs('history', [3, 1])
    await lab.injectFault('stop-broker', 3)
    writeFileSync(findEpochs('history'), Buffer.alloc(8))
    expect(listMovedFiles(await expectRecovery(lab, 'single-broker', '--broker', '3'))).toHaveLength(1)
    expect(readFileSync(findEpochs('history'), 'utf8').split('\n')[2]).toBe('0 0')
    expect((await lab.clients.rows()).find(({ topic }) => topic === 'history')?.leader).toBe(3)
    expect(await countRecords('history')).toBe(2 * RECORDS_PER_EPOCH)
  })

  it("does not start the broker while the leader epoch file of a partition's only replica is damaged, and starts it once the file is repaired", async () => {
    await createWithTwoEpochs('single', [3])
    await getLab().injectFault('stop-broker', 3)
    const intact = readFileSync(findEpochs('single'))
    for (const damaged of [Buffer.alloc(8), Buffer.alloc(0)]) {
      writeFileSync(findEpochs('single'), damaged)
      expect(flattenOutput(expectExit(await recover(), 5))).toMatch(/single-0.*deletes? the remote segments/)
      expect(readFileSync(findEpochs('single'))).toEqual(damaged)
    }
    writeFileSync(findEpochs('single'), intact)
    expectExit(await recover(), 0)
    expect(await countRecords('single')).toBe(2 * RECORDS_PER_EPOCH)
  })

  it('diagnoses the cluster as at risk after the leader epoch file of a follower was removed', async () => {
    const lab = getLab()
    await createWithTwoEpochs('followed', [1, 3])
    await restart(3, () => rmSync(findEpochs('followed')))
    // On a busy machine, the broker that has just started may be too slow for the first diagnosis.
    const diagnosis = await retryUnknownSurvey(
      async () => flattenOutput(await lab.sandbox.kdr(['diagnose', ...lab.flags])),
      (text) => text.includes('Verdict: unknown'),
    )
    expect(diagnosis).toMatch(/at-risk.*leader epochs of followed-0 on broker 3 do not reach back/)
  })
})
