// Many kinds of damage on one lab of processes, with ZooKeeper and with KRaft.
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { describe, expect, it } from 'vitest'
import { KEPT_FILES_DIR } from '../../src/model/damaged-files/formats.ts'
import { METADATA_LOG_DIR } from '../../src/model/disks.ts'
import type { TopicPartition } from '../../src/ports/kafka.ts'
import { DAMAGE_TIMEOUT_MS, listMovedFiles, testDamagedFiles, waitForVerdict } from '../lab/damaged-files.suite.ts'
import { expectRecovery, NODE_IDS, runRecover, useLab, waitForFullIsr, waitForHealthyLab } from '../lab/test-lab.ts'
import { expectExit, flattenOutput, grantRecovery } from '../real/kdr-run.ts'
import { openProcessTestLab, type ProcessTestLab } from '../real/process-lab.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

const TOPIC = '__kdr_damaged'
const FIRST_SEGMENT = '00000000000000000000'

const testMoreDamage = (getLab: () => ProcessTestLab): void => {
  const inData = (node: string, name: string) => getLab().nodePath(node, 'data', name)
  const produceOnce = (at: TopicPartition) =>
    waitUntil('the partition takes a record', () =>
      getLab()
        .clients.kafka.produce(at, [{ key: null, value: Buffer.from('only') }], newDeadline())
        .then(
          () => true,
          () => false,
        ),
    )
  const waitForExit = (node: string) =>
    waitUntil(`${node} has exited`, async () => (await getLab().snapshot())[node] === 'stopped', 180_000)

  it(
    'moves the damaged files of two killed brokers aside before it starts them',
    async () => {
      const lab = getLab()
      await lab.clients.kafka.createTopic(TOPIC, [NODE_IDS, NODE_IDS, NODE_IDS], {}, newDeadline())
      for (const partition of [0, 1, 2]) await produceOnce({ topic: TOPIC, partition })
      await waitForFullIsr(lab)
      await lab.injectFault('kill-two')
      const write = (name: string, content: string | Buffer) => writeFileSync(inData('kafka2', name), content)
      write('recovery-point-offset-checkpoint', '0\n7\norders 0 1')
      write('log-start-offset-checkpoint', Buffer.from([0xff, 0xfe, 0x0a]))
      write('cleaner-offset-checkpoint', Buffer.alloc(100))
      write(`${TOPIC}-0/${FIRST_SEGMENT}.txnindex`, Buffer.alloc(68, 0x7f))
      write(`${TOPIC}-1/copy.log`, 'x')
      renameSync(inData('kafka2', `${TOPIC}-2`), inData('kafka2', `${TOPIC}-2.bak`))
      mkdirSync(inData('kafka3', 'old files'))
      if (lab.mode === 'kraft') {
        // The log no longer begins at offset 0, and no snapshot has what is missing.
        const folder = inData('kafka3', METADATA_LOG_DIR)
        for (const name of readdirSync(folder)) if (/\.(?:log|checkpoint)$/.test(name)) rmSync(`${folder}/${name}`)
        writeFileSync(`${folder}/00000000000000000050.log`, '')
      }
      await waitForVerdict(lab, 'multi-broker')
      const events = await expectRecovery(lab, 'multi-broker')
      expect(listMovedFiles(events).map(({ length }) => length)).toEqual([6, lab.mode === 'kraft' ? 2 : 1])
      expect(events.filter(({ type, step }) => type === 'step.intent' && step === 'start-broker')).toHaveLength(2)
      expect(existsSync(inData('kafka2', `${KEPT_FILES_DIR}/kept-1/${TOPIC}-2.bak`))).toBe(true)
      await waitForHealthyLab(lab)
    },
    DAMAGE_TIMEOUT_MS,
  )

  it(
    'repairs a log directory that a running broker has taken offline',
    async ({ skip }) => {
      const lab = getLab()
      if (lab.mode === 'kraft') skip('a second directory would have to be formatted')
      await lab.injectFault('stop-broker', 3)
      const properties = lab.nodePath('kafka3', 'node.properties')
      const second = lab.nodePath('kafka3', 'data2')
      writeFileSync(properties, readFileSync(properties, 'utf8').replace(/^log\.dirs=.*/m, `$&,${second}`))
      writeFileSync(inData('kafka3', `${TOPIC}-0/leader-epoch-checkpoint`), Buffer.alloc(20))
      await lab.startNode('broker', 3)
      await waitForVerdict(lab, 'at-risk')
      const moves = listMovedFiles(await expectRecovery(lab, 'single-broker', '--broker', '3'))
      expect(moves).toEqual([[`${TOPIC}-0/leader-epoch-checkpoint`]])
      await waitForHealthyLab(lab)
    },
    DAMAGE_TIMEOUT_MS,
  )

  it(
    'refuses to move a damaged file of the only replica of a partition, and says how to repair it',
    async ({ skip }) => {
      const lab = getLab()
      if (lab.mode !== 'kraft') skip('with ZooKeeper, the controller sends the topic id again')
      const at = { topic: '__kdr_only_copy', partition: 0 }
      await lab.clients.kafka.createTopic(at.topic, [[3]], { 'min.insync.replicas': '1' }, newDeadline())
      await produceOnce(at)
      await lab.injectFault('kill-broker', 3)
      const file = inData('kafka3', `${at.topic}-0/partition.metadata`)
      const intact = readFileSync(file)
      writeFileSync(file, '')
      await lab.startNode('broker', 3)
      await waitForExit('kafka3')
      const refused = await runRecover(lab, 'single-broker', '--broker', '3', ...grantRecovery(lab.name))
      expect(flattenOutput(expectExit(refused, 5))).toMatch(/last-copy refuses.*"topic_id: ID"/)
      expect(readFileSync(file)).toHaveLength(0)
      writeFileSync(file, intact)
      // Until its session expires, the broker is still the leader of that partition.
      await waitUntil('it has no leader', async () => (await lab.clients.rows()).some(({ leader }) => leader < 0))
      const result = await runRecover(lab, 'multi-broker', ...grantRecovery(lab.name, 'delete'))
      // The only replica has crashed, so kdr may not be able to prove that nothing was lost.
      expect([0, 9], flattenOutput(result)).toContain(result.code)
      const { records } = await lab.clients.kafka.fetch(at, 0n, { maxBytes: 1 << 20, maxWait: 500 }, newDeadline())
      expect(records[0]?.value?.toString()).toBe('only')
      await lab.clients.kafka.deleteTopic(at.topic, newDeadline())
    },
    DAMAGE_TIMEOUT_MS,
  )
}

describe.each(['4', '3.5'] as const)('kdr on a test cluster of Kafka %s', (kafka) => {
  const getLab = useLab(() => openProcessTestLab(`damaged-${kafka.replace('.', '')}`, kafka))
  testDamagedFiles(getLab, () => testMoreDamage(getLab))
})
