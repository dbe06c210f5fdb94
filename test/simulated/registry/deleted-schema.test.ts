// The restore of a lost schema needs a decision. It blocks no repair of the registry's instances, which needs none.
import { expect, it } from 'vitest'
import { encodeSchemaRecord, encodeSchemaTombstone } from '../../../src/model/schemas/records.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { useCommandLine } from '../command-line.ts'
import { REGISTRY_URLS } from '../registry-setup.ts'

const openCommandLine = useCommandLine()
const [URL] = REGISTRY_URLS
const toVersion = (name: string, id: number) => ({
  subject: `${name}-value`,
  version: 1,
  id,
  deleted: false,
  type: 'AVRO',
  schema: JSON.stringify({ type: 'record', name, fields: [] }),
  references: [],
})
const [ORDERS, TRIAL, UNUSED] = [toVersion('orders', 1), toVersion('trial', 2), toVersion('unused', 5000)]

/** Backs up a cluster with one instance of the registry, and a record that uses the schema `TRIAL`. */
const stage = async () => {
  const { kdr, deploy } = openCommandLine()
  const topics = ['__consumer_offsets', 'trial'].map((name) => ({ name, partitions: 1 }))
  const cluster = deploy({ registries: 1, topics })
  const append = (topic: string, ...records: Parameters<typeof cluster.write.kafka.append>[1]) =>
    cluster.write.kafka.append({ topic, partition: 0 }, records, NO_ABORT)
  await append('_schemas', ...[ORDERS, TRIAL, UNUSED].map(encodeSchemaRecord))
  await append('trial', { key: null, value: Buffer.from([0, 0, 0, 0, TRIAL.id]) })
  expect((await kdr('backup create')).code).toBe(0)
  const listServedIds = async () =>
    (await cluster.ports.registry.list(URL, { deleted: true }, NO_ABORT))?.map(({ id }) => id)
  return { kdr, cluster, append, listServedIds }
}

it.each(['stop-registry', 'hang-registry', 'kill-registry-reader'] as const)(
  'repairs %s beside a schema that was deleted on purpose, and leaves that schema deleted',
  async (fault) => {
    const { kdr, cluster, append, listServedIds } = await stage()
    await append('_schemas', encodeSchemaTombstone(TRIAL))
    await listServedIds()
    await cluster.faults.inject(fault, {}, NO_ABORT)

    const { code, text } = await kdr('recover --allow restart')
    expect(text).toMatch(/Diagnosis: [^\n]*registry1[^\n]*trial-value 1/)
    expect(text).toMatch(/needs your decision.*--backup/s)
    expect(code, text).not.toBe(0)
    expect(await listServedIds()).toEqual([ORDERS.id, UNUSED.id])
    await cluster.write.registry.configure(URL, '__kdr_canary_test', 'FULL', NO_ABORT)
  },
)

it('skips the ids of the backup before it starts a registry whose topic has lost them', async () => {
  const { kdr, cluster, listServedIds } = await stage()
  await cluster.faults.inject('lose-schemas', {}, NO_ABORT)
  await cluster.faults.inject('stop-registry', {}, NO_ABORT)
  const { text } = await kdr('recover --allow restart,change')
  expect(await listServedIds(), text).toEqual([UNUSED.id + 1000])
})
