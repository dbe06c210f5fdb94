// Backups and restores through bin/kdr.js on each kind of bucket, also after the bucket was emptied.
import { execFileSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { DeleteObjectCommand, ListObjectsV2Command, PutObjectCommand } from '@aws-sdk/client-s3'
import { AssumeRoleCommand, STSClient } from '@aws-sdk/client-sts'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { packScriptArchive } from '../helpers/script-archive.ts'
import { S3_ENVIRONMENT, startS3Server } from '../lab/s3.ts'
import { type SecuredNode, startSecuredNode } from '../lab/secured-node.ts'
import { startAzurite, startFakeGcs, startMinio } from '../lab/store-servers.ts'
import { expectExit, flattenOutput, RESTORE_GRANTS } from '../real/kdr-run.ts'

let node: SecuredNode
beforeAll(async () => {
  node = await startSecuredNode()
})
afterAll(() => node?.stop())

const kcat = (args: readonly string[], input = ''): string =>
  execFileSync('kcat', ['-q', '-b', node.address('ADMIN'), ...args], { input, encoding: 'utf8' })

/** Makes a full and an incremental backup of the topic. */
const backUp = async (topic: string, backup: object, credentials: Readonly<Record<string, string>>) => {
  const file = join(node.sandbox.home, `${topic}.yaml`)
  const clusters = { one: { kafka: { bootstrap: [node.address('ADMIN')] } } }
  writeFileSync(file, JSON.stringify({ default: 'one', clusters, backup }))
  const env = { ...credentials, KDR_CONFIG: file, AWS_EC2_METADATA_DISABLED: 'true', METADATA_SERVER_DETECTION: 'none' }
  const kdr = (...args: readonly string[]) => node.sandbox.kdr([...args, '--timeout', '60s'], { env })
  for (const record of ['first', 'second']) {
    kcat(['-P', '-t', topic], `${record}\n`)
    const created = expectExit(await kdr('backup', 'create', '--incremental', '--topic', topic), 0)
    expect(flattenOutput(created)).not.toContain('Object Lock')
  }
  const restore = (...flags: readonly string[]) =>
    kdr('backup', 'restore', 'latest', 'all', '--topic-prefix', 'again.', ...RESTORE_GRANTS, ...flags)
  const expectRestore = async (...flags: readonly string[]): Promise<void> => {
    expectExit(await restore(...flags), 0)
    expect(kcat(['-C', '-e', '-t', `again.${topic}`])).toBe('first\nsecond\n')
  }
  return { kdr, restore, expectRestore }
}

it('backs up to Google Cloud Storage and restores from it', async () => {
  const server = await startFakeGcs()
  onTestFinished(server.stop)
  const backups = await backUp('google', { store: 'gs://backups/prod' }, { STORAGE_EMULATOR_HOST: server.endpoint })
  await backups.expectRestore()
})

it('backs up to Azure Blob Storage and restores from it', async () => {
  const { account, key, endpoint, stop } = await startAzurite()
  onTestFinished(stop)
  const backup = { store: 'az://backups/prod', azure: { account, endpoint: `${endpoint}/${account}` } }
  const { kdr, expectRestore } = await backUp('azure', backup, { AZURE_STORAGE_KEY: key })
  expect(flattenOutput(await kdr('doctor'))).toContain('kdr can lock, write, read and delete')
  await expectRestore()
})

it('restores from earlier object versions after an administrator has emptied an S3 bucket with Object Lock', async () => {
  const { endpoint, client, bucket, stop } = await startS3Server(startMinio)
  onTestFinished(stop)
  const Bucket = await bucket('backups', { objectLock: true })
  const Action = [
    'ListBucket',
    'ListBucketVersions',
    'GetObject',
    'GetObjectVersion',
    'PutObject',
    'GetObjectRetention',
    'PutObjectRetention',
  ].map((name) => `s3:${name}`)
  const Policy = JSON.stringify({
    Version: '2012-10-17',
    Statement: [{ Effect: 'Allow', Action, Resource: 'arn:aws:s3:::*' }],
  })
  const sts = new STSClient({ endpoint, region: 'us-east-1', credentials: client.config.credentials })
  const { Credentials } = await sts.send(new AssumeRoleCommand({ RoleArn: '', RoleSessionName: 'kdr', Policy }))
  const { kdr, restore, expectRestore } = await backUp(
    'locked',
    { store: 's3://backups/prod', s3: { endpoint, objectLock: { mode: 'COMPLIANCE', days: 1 } } },
    {
      AWS_ACCESS_KEY_ID: `${Credentials?.AccessKeyId}`,
      AWS_SECRET_ACCESS_KEY: `${Credentials?.SecretAccessKey}`,
      AWS_SESSION_TOKEN: `${Credentials?.SessionToken}`,
    },
  )
  expect(flattenOutput(await kdr('doctor'))).toMatch(/but not delete.*locked until/)
  await sleep(1100)
  for (const { Key } of (await client.send(new ListObjectsV2Command({ Bucket }))).Contents ?? [])
    await client.send(new DeleteObjectCommand({ Bucket, Key }))

  const listed = flattenOutput(await kdr('backup', 'list'))
  const [, advice = 'none'] = /hidden versions of 2 backups.*(--store-as-of \S+)/.exec(listed) ?? []
  expect(flattenOutput(expectExit(await restore(), 23)), listed).toContain(advice)
  expectExit(await kdr('backup', 'verify', 'latest', ...advice.split(' ')), 0)
  await expectRestore(...advice.split(' '))
})

it("lists, verifies and restores the old script's archives in its S3 bucket, and never prunes them", async () => {
  const { endpoint, client, bucket, stop } = await startS3Server()
  onTestFinished(stop)
  const Bucket = await bucket('kafka-backups')
  // The second one is newer than every backup of kdr.
  const archives = [
    ['full-backups/', 'full_backup_20250102_030405', 'nightly'],
    ['incremental-backups/', 'incremental_backup_20990102_040405', 'hourly'],
  ] as const
  for (const [folder, name, topic] of archives)
    await client.send(
      new PutObjectCommand({ Bucket, Key: `${folder}${name}.tar.gz`, Body: packScriptArchive(name, topic) }),
    )
  const listArchives = () =>
    Promise.all(
      archives.map(async ([Prefix]) => (await client.send(new ListObjectsV2Command({ Bucket, Prefix }))).Contents),
    )
  const uploaded = await listArchives()
  const { kdr, expectRestore } = await backUp('own', { store: `s3://${Bucket}`, s3: { endpoint } }, S3_ENVIRONMENT)

  const list = flattenOutput(expectExit(await kdr('backup', 'list'), 0))
  for (const [folder, name, topic] of archives) {
    expect(list).toContain(name)
    for (const named of [name, `s3://${Bucket}/${folder}${name}.tar.gz`])
      expect(flattenOutput(expectExit(await kdr('backup', 'verify', named), 20))).toContain('LOSSY')
    expectExit(await kdr('backup', 'restore', name, 'all', '--lossy', ...RESTORE_GRANTS), 20)
    expect(kcat(['-C', '-e', '-t', topic])).toBe('value 0\nvalue 1\nvalue 2\n')
  }

  await expectRestore()
  expectExit(await kdr('backup', 'prune', '--keep-full', '1'), 0)
  expect(await listArchives()).toEqual(uploaded)
})
