// kdr drill complete-loss --backup-of and its schedule, as far as they get without a lab.
import { existsSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { identityToRecipient } from 'age-encryption'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { parseAllDocuments } from 'yaml'
import { openDirectoryStore } from '../../../../src/adapters/directory/open-directory.ts'
import { createArchiveEncrypter } from '../../../../src/backup/format/encryption.ts'
import { generateX25519Key } from '../../../helpers/age-key.ts'
import { findClosedAddress } from '../../../helpers/closed-address.ts'
import { makeBatch, makeFakePartition } from '../../../helpers/fake-cluster.ts'
import { createKdrRunner } from '../../../helpers/kdr.ts'
import { ProtectedStore } from '../../../helpers/protected-store.ts'
import { expectExit, flattenOutput } from '../../../real/kdr-run.ts'

const kdr = createKdrRunner()
afterAll(() => kdr.remove())

/** Without Java, a drill ends right before its lab. */
const NO_JAVA = { PATH: '/nonexistent' }
const drill = (...flags: readonly string[]) => kdr(['drill', 'complete-loss', '--backup-of', ...flags], NO_JAVA)

const openSource = async (folder: string, clusterId: string, endpoint: string) => {
  const source = new ProtectedStore(await openDirectoryStore({ path: join(kdr.home, folder), create: true }))
  Object.assign(source.cluster, { clusterId, endpoint })
  source.cluster.topic('orders', makeFakePartition(makeBatch(0, 5)))
  return source
}

const backUp = async (source: ProtectedStore, time: string): Promise<void> => {
  source.now = Date.parse(`2026-11-23T${time}Z`)
  await source.backUp('full')
}

beforeAll(async () => {
  const [prod, staging, idle] = [await findClosedAddress(), await findClosedAddress(), await findClosedAddress()]
  await backUp(await openSource('shared', 'prod-id', prod), '01:00:00')
  await backUp(await openSource('shared', 'pods-id', 'kafka-0.kafka.shop.svc.cluster.local:9092'), '02:00:00')
  await backUp(await openSource('shared', 'staging-id', staging), '03:00:00')
  await backUp(await openSource('of-staging', 'staging-id', staging), '03:00:00')

  const recipients = [await identityToRecipient(await generateX25519Key())]
  const encrypted = await openSource('encrypted', 'secret-id', idle)
  encrypted.encryption = await createArchiveEncrypter({ recipients, passphrase: null })
  await backUp(encrypted, '01:00:00')

  const clusters = {
    prod: { kafka: { bootstrap: [prod], sasl: { mechanism: 'plain', username: 'a', password: { env: 'UNSET' } } } },
    staging: { kafka: { bootstrap: [staging] } },
    pods: { platform: { kubernetes: { namespace: 'shop' } } },
    secret: { kafka: { bootstrap: [idle] }, backup: { store: 'encrypted', encryption: { recipients } } },
  }
  writeFileSync(join(kdr.home, 'kdr.yaml'), JSON.stringify({ backup: { store: 'shared' }, clusters }))
})

describe('kdr drill --backup-of', () => {
  it.each([
    ['prod', 'full_backup_20261123_010000'],
    ['pods', 'full_backup_20261123_020000'],
  ])('finds the backup of %s in a shared store, and never falls back to a simulation', async (cluster, backup) => {
    const output = flattenOutput(expectExit(await drill(cluster), 1))
    expect(output).toContain(`opening ${backup}`)
    expect(output).toContain('needs Java 25')
  })

  it.each([
    [['prd'], 2, 'did you mean prod'],
    [['prod', '--cluster', 'prod'], 2, 'remove --cluster'],
    [['prod', '--keep'], 2, 'always removes it'],
    [['prod', '--simulated'], 2, 'remove --simulated'],
    [['prod', '--kafka', '3.5'], 2, 'use --kafka 3.9'],
    [['prod', '--topic', 'ordrs'], 2, 'no topic to restore that matches ordrs'],
    [['prod', '--backup', 'ful'], 23, 'there is no backup ful'],
  ])('refuses the arguments %j before it starts a temporary cluster', async (flags, code, words) => {
    expect(flattenOutput(expectExit(await drill(...flags), code))).toContain(words)
    expect(existsSync(join(kdr.home, 'state', 'kdr', 'labs'))).toBe(false)
    expect(existsSync(join(kdr.home, 'shared', 'drilled'))).toBe(false)
  })

  it('refuses --topic without --backup-of, where it would be ignored', async () => {
    const result = await kdr(['drill', 'complete-loss', '--simulated', '--topic', 'orders'])
    expect(expectExit(result, 2).err).toContain('--topic needs --backup-of')
  })

  it('records a failed drill in the store if the archive is damaged', async () => {
    const store = join(kdr.home, 'damaged')
    await backUp(await openSource('damaged', 'prod-id', 'elsewhere:9092'), '01:00:00')
    const archive = join(store, 'full_backup_20261123_010000.tar.gz')
    const { size } = statSync(archive)
    rmSync(archive)
    writeFileSync(archive, Buffer.alloc(size))

    const { out } = expectExit(await drill('prod', '--store', store, '--output', 'json'), 21)
    expect(JSON.parse(out)).toMatchObject({ result: 'FAIL', compared: null, problems: [{ kind: 'damaged' }] })
    expect(readdirSync(join(store, 'drilled'))).toEqual([expect.stringMatching(/^backup\.prod-id\..*failed\.json$/)])
  })

  const listResults = (store: string) => readdirSync(join(kdr.home, store, 'drilled'))

  it.each([
    ['secret', 'encrypted', 22, 'key', 'secret-id'],
    ['prod', 'of-staging', 23, 'is a backup of staging, not of prod', 'named-prod'],
  ])(
    'records a failed drill of %s in the store %s, without a temporary cluster',
    async (cluster, store, code, words, id) => {
      expect(flattenOutput(expectExit(await drill(cluster, '--store', store), code))).toContain(words)
      expect(listResults(store)).toEqual([expect.stringMatching(`^backup.${id}.*all.failed.json$`)])
      expect(existsSync(join(kdr.home, 'state', 'kdr', 'labs'))).toBe(false)
    },
  )

  it('offers the names of configured clusters in shell completion', async () => {
    const { out } = await kdr(['completion', 'words', '--', 'drill', 'complete-loss', '--backup-of', 'p'])
    expect(out).toBe('prod\npods\n')
  })
})

describe('the scheduled drill of a backup', () => {
  const POLICY = ['--run-as', 'auto', '--cpu-limit', '1', '--mesh', 'join']
  const install = (cluster: string, ...flags: readonly string[]) =>
    kdr(['readiness', 'install', 'schedule', '--cluster', cluster, ...flags], NO_JAVA)

  it('is a CronJob with its own image, and without access to the Kubernetes API', async () => {
    const { out } = expectExit(await install('pods', ...POLICY, '--drill-backup', '--drill-image', 'drill:1'), 0)
    const job = parseAllDocuments(out)
      .map((each) => each.toJS())
      .find(({ metadata }) => metadata.name === 'kdr-backup-drill')

    expect(job.spec.jobTemplate.spec.template.spec).toMatchObject({
      automountServiceAccountToken: false,
      containers: [{ image: 'drill:1', args: ['drill', 'complete-loss', '--backup-of', 'pods'] }],
    })
    expect(expectExit(await install('pods', ...POLICY), 0).out).not.toContain('--backup-of')
  })

  it.each([
    ['a container image for the drill', 'pods', 2, 'neither Java nor Kafka'],
    ['Java', 'staging', 1, 'needs Java 25'],
    ['the private key', 'secret', 2, 'has no key'],
  ])('is not installed without %s', async (_, cluster, code, words) => {
    expect(flattenOutput(expectExit(await install(cluster, '--drill-backup'), code))).toContain(words)
  })
})
