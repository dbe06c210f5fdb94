// `kdr assess` shows the metadata that a cluster lacks, and keeps its exit codes for records.
import { expect, it } from 'vitest'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { useCommandLine } from '../command-line.ts'

const openCommandLine = useCommandLine()
const QUOTA = { entity: [{ type: 'user', name: 'shop' }], values: { producer_byte_rate: 1000 } }

it.each(['backup', 'survey'])('lists a removed quota and a changed setting against a %s', async (kind) => {
  const { kdr, deploy } = openCommandLine()
  const { write, ports } = deploy()
  await write.restore.alterQuotas([QUOTA], NO_ABORT)
  await write.kafka.append({ topic: 'orders', partition: 0 }, [{ key: null, value: Buffer.from('one') }], NO_ABORT)
  expect(await kdr('backup create')).toMatchObject({ code: 0 })
  if (kind === 'survey') await kdr('assess --save')
  const assess = `assess --against ${new Date(ports.clock.now()).toISOString()}`
  const intact = await kdr(`${assess} -o json`)
  expect(intact.code, intact.text).toBe(0)
  expect(JSON.parse(intact.out)).toMatchObject({ against: { kind }, comparison: { missing: [], uncompared: [] } })

  await write.restore.alterQuotas([{ ...QUOTA, values: { producer_byte_rate: null } }], NO_ABORT)
  await write.restore.alterTopics(new Map([['orders', { 'min.insync.replicas': '1' }]]), NO_ABORT)
  const { code, text } = await kdr(assess)
  expect(code, text).toBe(0)
  expect(text).toContain('No record was lost, but see below')
  expect(text).toContain('topic setting min.insync.replicas=2 of orders quota producer_byte_rate')
  expect(JSON.parse((await kdr(`${assess} -o json`)).out).comparison.missing).toMatchObject([
    { kind: 'topic-setting', topic: 'orders', value: '2', found: '1' },
    { kind: 'quota', quota: QUOTA },
  ])
})
