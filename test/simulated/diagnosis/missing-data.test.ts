// What diagnose, recover and verify say about a cluster whose servers work, but whose data may be gone.
import { readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, it, vi } from 'vitest'
import { days } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { registerSampleSchemas } from '../../helpers/sample-schemas.ts'
import { useCommandLine } from '../command-line.ts'
import { REGISTRY_URLS } from '../registry-setup.ts'

const openCommandLine = useCommandLine()
type Deploy = ReturnType<typeof openCommandLine>['deploy']
type Cluster = ReturnType<Deploy>

const OFFSETS = { name: '__consumer_offsets', partitions: 5 }
const ORDERS = { name: 'orders', partitions: 1 }
const EMPTY = { seed: 2, topics: [OFFSETS] }
const RECREATED = { seed: 2, topics: [OFFSETS, ORDERS] }
const RESTORE = 'backup restore latest all --allow change'

const produce = ({ write }: Cluster) =>
  write.kafka.append({ topic: 'orders', partition: 0 }, [{ key: null, value: Buffer.from('x') }], NO_ABORT)

/** Stages a cluster with a record and a backup. */
const stage = async (options: Parameters<Deploy>[0] = {}, names?: readonly string[]) => {
  const { kdr, ...rest } = openCommandLine(names)
  const run = async (code: number, line: string, machine?: string) => {
    const result = await kdr(line, machine)
    expect(result.code, `kdr ${line}: ${result.text}`).toBe(code)
    return result
  }
  const backUp = async () => JSON.parse((await run(0, 'backup create -o json')).out).name as string
  const cluster = rest.deploy({ topics: [OFFSETS, ORDERS, { name: 'payments', partitions: 1 }], ...options })
  await produce(cluster)
  if (options?.registries)
    await registerSampleSchemas(cluster.write.registry, { produce() {} } as never, REGISTRY_URLS[0], NO_ABORT)
  const dropNotes = () => rmSync(join(rest.store, 'resets'), { recursive: true })
  return { ...rest, kdr, run, backUp, dropNotes, cluster, backup: await backUp() }
}

describe('a cluster that has come back empty', () => {
  it.each([
    ['a new id', EMPTY, 'recover complete-loss --backup'],
    ['its old id', { topics: [] }, 'recover complete-loss --backup'],
    ['topics that clients have created again', RECREATED, 'backup restore'],
  ])('is unknown to every command with %s, also after scheduled backups', async (_, options, advice) => {
    const { run, deploy, backup } = await stage()
    await run(0, 'assess --save')
    await run(0, 'diagnose')
    deploy(options)
    await run(7, 'diagnose')
    for (let round = 0; round < 3; round += 1) {
      expect((await run(0, 'backup create')).text).toContain('may have lost its data')
      await run(0, 'assess --save')
    }
    expect((await run(7, 'recover')).text).toContain(`kdr ${advice} ${backup}`)
    for (const part of ['system', 'application']) expect((await run(7, `verify ${part}`)).text).toContain(backup)
    expect(JSON.parse((await run(0, 'backup show latest -o json')).out).name).toBe(backup)
  })

  it.each([
    ['is advised a rebuild if an operator has created its topics', true, false, true],
    ['is advised to keep both if a client has written to such a topic', true, true, false],
    ['is advised to keep both if no operator creates topics', false, false, false],
  ])('%s', async (_, createsTopics, isWritten, isRebuilt) => {
    const { run, deploy, backup } = await stage()
    const cluster = deploy(RECREATED)
    const reader = cluster.ports.platform.rebuild!
    const { plan } = reader
    reader.plan = async (...given) => ({ ...(await plan(...given)), ...(createsTopics && { createsTopics }) })
    if (isWritten) await produce(cluster)
    const { text } = await run(7, 'diagnose')
    expect(text.includes(`kdr recover complete-loss --backup ${backup}`), text).toBe(isRebuilt)
    expect(text.includes('kdr recover topic TOPIC'), text).toBe(!isRebuilt)
  })

  it('names the backup with the records after two deployments', async () => {
    const { run, deploy, backUp, backup } = await stage()
    deploy(RECREATED)
    await backUp()
    deploy({ ...EMPTY, seed: 3 })
    expect((await run(7, 'diagnose')).text).toContain(`--backup ${backup}`)
  })

  it('is recognised at new addresses, unless it has topics of its own', async () => {
    const { run, deploy, backup } = await stage()
    deploy({ ...RECREATED, begins: Date.now() + days(2) }, '127.0.0.2')
    expect((await run(7, 'diagnose')).text).toContain(backup)
    deploy({ seed: 2, topics: [OFFSETS, { name: 'clicks', partitions: 1 }] }, '127.0.0.2')
    await run(0, 'diagnose')
  })

  it('is not settled by a week of scheduled saved states', async () => {
    const { run, deploy } = await stage()
    const cluster = deploy(RECREATED)
    await produce(cluster)
    await run(0, 'assess --save')
    await cluster.ports.clock.sleep(days(8))
    await run(7, 'diagnose')
  })

  it('still gets its servers repaired', async () => {
    const { kdr, deploy } = await stage()
    const { faults, ports } = deploy(EMPTY)
    await faults.inject('stop-broker', { broker: 2 }, NO_ABORT)
    await ports.clock.sleep(30_000)
    const { out, code } = await kdr('recover --allow restart,change -o json')
    expect(JSON.parse(out)).toMatchObject({
      end: 'unknown',
      runs: [{ outcome: 'recovered' }],
      diagnosis: { storedData: 'missing' },
    })
    expect(code).not.toBe(0)
  })

  it('is healthy after a whole restore, even without its journal and note, until it is lost again', async () => {
    const { run, deploy, dropNotes } = await stage()
    deploy(EMPTY)
    await run(0, RESTORE)
    await run(0, 'diagnose', 'other')
    dropNotes()
    await run(0, 'diagnose')
    await run(0, 'verify system', 'other')
    await run(0, 'backup create')
    deploy(EMPTY)
    await run(7, 'diagnose')
  })

  it('is healthy after the restore of an older backup, by its note or its journal', async () => {
    const { run, deploy, dropNotes, cluster, backUp, backup } = await stage()
    await produce(cluster)
    await backUp()
    deploy(EMPTY)
    await run(0, RESTORE.replace('latest', backup))
    await run(0, 'diagnose', 'other')
    dropNotes()
    await run(0, 'diagnose')
    await run(7, 'diagnose', 'other')
  })

  it.each(['metadata', 'all --topic orders', 'all --topic-prefix trial.'])(
    'stays unknown after a restore of %s',
    async (what) => {
      const { run, deploy } = await stage()
      deploy(EMPTY)
      await run(0, RESTORE.replace('all', what))
      await run(7, 'diagnose')
    },
  )

  it('fails the verification while its restore is unfinished', async () => {
    const { run, kdr, deploy } = await stage()
    const { write } = deploy(EMPTY)
    vi.spyOn(write.restore, 'produceRaw').mockRejectedValue(new Error('the link is down'))
    expect((await kdr(RESTORE)).code).not.toBe(0)
    expect((await run(1, 'verify system')).text).toContain('a restore has not finished')
  })

  it('is healthy once the operator accepts the reset, which covers no later one', async () => {
    const { run, deploy, backUp } = await stage()
    const cluster = deploy(RECREATED)
    const empty = await backUp()
    await run(0, 'assess --accept-reset')
    await run(0, 'recover', 'other')
    expect(JSON.parse((await run(0, 'backup show latest -o json')).out).name).toBe(empty)
    await produce(cluster)
    await backUp()
    deploy({ seed: 2, topics: [] })
    await run(7, 'diagnose')
  })

  it('is settled by a week of new records only if an older release has made the backups', async () => {
    const { run, deploy, backUp, backup, dropNotes } = await stage()
    const cluster = deploy(RECREATED)
    await produce(cluster)
    await backUp()
    expect((await run(20, `${RESTORE} --topic-prefix trial.`)).text).toContain(`name ${backup} in place of latest`)
    await cluster.ports.clock.sleep(days(8))
    await run(7, 'diagnose')
    dropNotes()
    await run(0, 'diagnose')
  })
})

it('does not take the backups of another cluster in the store for its own, even with the same addresses', async () => {
  const { run, deploy, backUp } = await stage({}, ['prod', 'staging'])
  deploy({ ...EMPTY, cluster: 'staging', begins: Date.now() - days(1) })
  await run(0, 'diagnose --cluster staging')
  await run(0, 'assess --save')
  deploy({ ...RECREATED, cluster: 'staging' })
  await run(0, 'diagnose --cluster staging')
  await run(0, 'backup create --cluster staging')
  await backUp()
  await run(0, 'diagnose')
  deploy({ ...EMPTY, seed: 3 })
  await run(7, 'diagnose')
})

it('says how many recent backups it has not searched for a loss without a note', async () => {
  const { run } = await stage()
  const listNotChecked = async () => JSON.parse((await run(0, 'diagnose -o json')).out).notChecked.join()
  for (let count = 0; count < 3; count += 1) await run(0, 'backup create --full')
  expect(await listNotChecked()).not.toContain('older backup')
  await run(0, 'backup create --full')
  expect(await listNotChecked()).toContain('with recent backups only')
})

describe('a store that kdr cannot read', () => {
  it('is named in the first line, passes no check, and fails a recovery only if the cluster has no records', async () => {
    const { run, deploy, store } = await stage()
    renameSync(store, `${store}.away`)
    for (const command of ['diagnose', 'recover']) {
      const { out } = await run(0, command)
      expect(out.split('\n')[0]).toMatch(/could not compare .* backup store/)
      expect(out).not.toContain('nothing to repair')
    }
    await run(7, 'diagnose --check')
    expect((await run(7, 'verify system')).text).toContain('UNKNOWN The backup store')
    deploy(RECREATED)
    for (const command of ['diagnose', 'recover', 'verify system']) await run(7, command)
  })

  it('is no good news if its only backup is damaged', async () => {
    const { run, deploy, store, backup } = await stage()
    writeFileSync(join(store, `${backup}.manifest.json`), '{')
    deploy(EMPTY)
    await run(7, 'diagnose')
  })
})

describe('schemas that only the backup has', () => {
  const loseSchemas = async () => {
    const staged = await stage({ registries: 2 })
    for (const fault of ['lose-schemas', 'stop-registry'] as const) {
      await staged.cluster.faults.inject(fault, {}, NO_ABORT)
      await staged.cluster.ports.clock.sleep(10_000)
    }
    return staged
  }
  const RECOVER = 'recover schema-registry --allow restart,change'

  it('are reported by every command, and restored only on request', async () => {
    const { run, backup, store } = await loseSchemas()
    const next = `Next: kdr recover schema-registry --backup ${backup}`
    expect((await run(20, `${RECOVER} --if-needed`)).text).toContain(next)
    for (const line of [RECOVER, 'recover']) {
      const { text } = await run(5, line)
      expect(text).toContain(next)
      expect(text.match(/\bnext:/gi), text).toHaveLength(1)
    }
    await run(1, 'verify system')

    // An unread store does not end the incident, so the restore still belongs to it.
    renameSync(store, `${store}.away`)
    await run(0, 'diagnose')
    renameSync(`${store}.away`, store)
    const { out } = await run(0, `${RECOVER} --backup ${backup} -o json`)
    expect(JSON.parse(out).verdict.incident).toMatchObject({ over: true, earlierRuns: { length: 2 } })
    await run(0, 'recover')
  })

  it('get one next command from a loop that has run a recovery', async () => {
    const { kdr, cluster } = await loseSchemas()
    await cluster.faults.inject('kill-broker', {}, NO_ABORT)
    await cluster.ports.clock.sleep(30_000)
    const { text } = await kdr('recover --allow restart,change')
    expect(text).toMatch(/Running: .*RECOVERED and verified .*Next: kdr recover schema-registry --backup/)
    expect(text.match(/\bnext:/gi), text).toHaveLength(1)
  })

  it('do not keep the registry down if the store is gone', async () => {
    const { run, store } = await loseSchemas()
    renameSync(store, `${store}.away`)
    expect((await run(0, RECOVER)).text).toMatch(/not compared with a backup.*Loss: not known/)
  })
})

it.each(['.tar.gz', ''])(
  'kdr readiness shows the drill that failed after the files *%s of the only backup were lost',
  async (suffix) => {
    const { run, kdr, store, backup } = await stage()
    for (const file of readdirSync(store))
      if (file.startsWith(backup) && file.endsWith(suffix)) rmSync(join(store, file))
    await run(23, 'drill complete-loss --backup-of prod')
    const { checks } = JSON.parse((await kdr('readiness -o json', 'other')).out)
    expect(checks).toContainEqual(expect.objectContaining({ id: 'backup-drill', result: 'FAIL', severity: 'high' }))
  },
)
