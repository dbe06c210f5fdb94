// The setting of a disaster under Strimzi: an application that writes with its own certificate, and kdr with nothing
// but the shipped Roles, a namespace and a KafkaUser.
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { identityToRecipient } from 'age-encryption'
import { afterAll, beforeAll, expect } from 'vitest'
import { parseAllDocuments, stringify } from 'yaml'
import { generateX25519Key } from '../../helpers/age-key.ts'
import { openAdminClient, readShippedManifest, writeAccountKubeconfig } from '../../kubernetes/service-accounts.ts'
import { areAllInSync, createSandbox } from '../../real/harness.ts'
import { expectExit, grantRecovery, parseEvents } from '../../real/kdr-run.ts'
import { newDeadline, waitUntil } from '../../real/waiting.ts'
import { KAFKA_NAME, type StrimziLab, type StrimziLabClient } from './test-cluster.ts'

export interface StrimziDiagnosis {
  readonly verdict: string
  readonly brokers: readonly number[]
  readonly instead: string | null
  readonly next: readonly string[]
  readonly run: { readonly state: string; readonly next: readonly string[] } | null
}

/** Two cores also run the cluster and its control plane. */
export const BUSY_MACHINE = ['--timeout', '24s']

const ACCOUNT = 'on-call'
const DIAGNOSIS_TIMEOUT_MS = 240_000
const ORDERS = [0, 1, 2].map((partition) => ({ topic: 'orders', partition }))
const PARTITIONS = [...ORDERS, { topic: 'short', partition: 0 }]

const RBAC = 'rbac.authorization.k8s.io'

/** Gives the account each Role that these files of deploy/ bind. It lives beside the operator, and outlives Kafka. */
const bindShippedRoles = async (lab: StrimziLab, files: readonly string[], ...more: readonly object[]) => {
  const account = { name: ACCOUNT, namespace: `${lab.namespace}-operator` }
  const uid = lab.readUid(`namespace/${account.namespace}`)
  const ownerReferences = [{ apiVersion: 'v1', kind: 'Namespace', name: account.namespace, uid }]
  const shipped = files.flatMap((file) => parseAllDocuments(readShippedManifest(file, lab.namespace)))
  const objects = [...shipped.map((document) => document.toJS()), ...more].map((object) => ({
    ...object,
    ...(object.kind.endsWith('Binding') && { subjects: [{ kind: 'ServiceAccount', ...account }] }),
    ...(object.kind.startsWith('Cluster') && { metadata: { ...object.metadata, ownerReferences } }),
  }))
  await lab.apply({ apiVersion: 'v1', kind: 'ServiceAccount', metadata: account }, ...objects)
}

/** For a ClusterRole that deploy/ leaves unbound. Without `namespace` it holds everywhere. */
const buildBinding = (lab: StrimziLab, role: string, namespace?: string) => ({
  apiVersion: `${RBAC}/v1`,
  kind: namespace === undefined ? 'ClusterRoleBinding' : 'RoleBinding',
  metadata: { name: `${role}-${lab.namespace}`, namespace },
  roleRef: { apiGroup: RBAC, kind: 'ClusterRole', name: role },
})

const bindRecoveryRoles = (lab: StrimziLab): Promise<void> =>
  bindShippedRoles(
    lab,
    ['rbac-recovery.yaml', 'rbac-secrets.yaml', 'rbac-strimzi.yaml', 'rbac-grow-volumes.yaml'],
    buildBinding(lab, 'kdr-find-operator'),
    buildBinding(lab, 'kdr-restart-operator', `${lab.namespace}-operator`),
  )

const writeConfig = async (lab: StrimziLab, home: string, kubeconfig: string): Promise<string> => {
  const [identity, identityFile] = [await generateX25519Key(), path.join(home, 'identity.txt')]
  writeFileSync(identityFile, identity, { mode: 0o600 })
  const cluster = {
    platform: { kubernetes: { kubeconfig, namespace: lab.namespace } },
    kafka: { user: 'kdr' },
    stability: { interval: '2s' },
    backup: {
      store: path.join(home, 'backups'),
      encryption: { recipients: [await identityToRecipient(identity)], identity: { file: identityFile } },
    },
  }
  const file = path.join(home, 'kdr.yaml')
  writeFileSync(file, stringify({ clusters: { [lab.namespace]: cluster } }))
  return file
}

/** The values of every record of both topics. */
const readAllValues = async (client: StrimziLabClient): Promise<ReadonlySet<string>> => {
  const values = new Set<string>()
  for (const at of PARTITIONS) {
    const [start] = await client.offsets({ kind: 'log-start' }, [at], newDeadline())
    const [end] = await client.offsets({ kind: 'high-watermark' }, [at], newDeadline())
    if (!start?.offset.known || !end?.offset.known) throw new Error(`${at.topic}-${at.partition} has no offsets`)
    for (let offset = start.offset.value; offset < end.offset.value;) {
      const { records, next } = await client.fetch(at, offset, { maxBytes: 1 << 20, maxWait: 100 }, newDeadline())
      for (const { value } of records) values.add(String(value))
      offset = next
    }
  }
  return values
}

/** The cluster must be up. The application's certificate is the one that it has now, whatever happens later. */
const openDisasterLab = async (lab: StrimziLab) => {
  await bindRecoveryRoles(lab)
  const sandbox = createSandbox()
  const admin = openAdminClient(`${lab.namespace}-operator`)
  const kubeconfig = await writeAccountKubeconfig(admin, ACCOUNT, sandbox.home).finally(admin.close)
  const flags = [
    '--config',
    await writeConfig(lab, sandbox.home, kubeconfig),
    '--cluster',
    lab.namespace,
    ...BUSY_MACHINE,
  ]
  const certificate = lab.readCertificate('app')
  const acknowledged: string[] = []

  const withClient = async <T>(work: (client: StrimziLabClient) => Promise<T>, login = certificate): Promise<T> => {
    const client = lab.connect(login)
    return work(client).finally(client.close)
  }
  const asAdmin = <T>(work: (client: StrimziLabClient) => Promise<T>) => withClient(work, lab.readCertificate('admin'))
  const append = async (client: StrimziLabClient, at: (typeof PARTITIONS)[number], count: number) => {
    const values = Array.from({ length: count }, () => `${at.topic} ${crypto.randomUUID()}`)
    const records = values.map((value) => ({ key: null, value: Buffer.from(value) }))
    await client.append(at, records, newDeadline(15_000))
    acknowledged.push(...values)
  }
  const writeRecords = (topic = 'orders') =>
    withClient(async (client) => {
      for (const at of PARTITIONS.filter((each) => each.topic === topic))
        await waitUntil('a write', () => append(client, at, 100).then(() => true))
    })
  const diagnose = async (verdict: string, isAsExpected = (_: StrimziDiagnosis) => true) => {
    const attempt = async () => {
      const diagnosis = (await sandbox.json(['diagnose', ...flags])) as StrimziDiagnosis
      if (diagnosis.verdict === verdict && isAsExpected(diagnosis)) return diagnosis
      await sleep(2000)
      throw new Error(JSON.stringify(diagnosis))
    }
    return waitUntil(`kdr diagnoses ${verdict}`, attempt, DIAGNOSIS_TIMEOUT_MS)
  }
  /** The arguments of the command that the diagnosis names, with grants and without a terminal. */
  const followAdvice = ({ next }: Pick<StrimziDiagnosis, 'next'>, ...effects: readonly string[]) => {
    expect(next.join(' ')).toMatch(/^(recover|runs resume) (?!.*--force)/)
    return [...next, ...flags, ...grantRecovery(lab.namespace, ...effects), '--output', 'ndjson']
  }
  /** Those of the acknowledged records that the application cannot read. */
  const listMissing = async (): Promise<readonly string[]> => {
    const values = await waitUntil('the application reads', () => withClient(readAllValues))
    return acknowledged.filter((value) => !values.has(value))
  }
  /** The operator has the cluster again, and every replica is in sync. */
  const waitForHealth = async (): Promise<void> => {
    expect(lab.read(`kafka/${KAFKA_NAME}`, '.metadata.annotations')).not.toContain('pause')
    await lab.waitForCondition(`kafka/${KAFKA_NAME}`, 'Ready')
    const isInSync = async (client: StrimziLabClient) =>
      areAllInSync([...(await client.metadata(newDeadline(20_000))).partitions.rows()])
    await asAdmin((client) => waitUntil('every replica is in sync', () => isInSync(client), 180_000))
  }

  return {
    sandbox,
    kubeconfig,
    flags,
    certificate,
    acknowledged,
    asAdmin,
    writeRecords,
    diagnose,
    followAdvice,
    /** A deleted namespace has lost its Roles. The ClusterRole for a rebuild is bound only while `work` runs. */
    whileAllowedToRebuild: async <T>(work: () => Promise<T>): Promise<T> => {
      const binding = buildBinding(lab, 'kdr-strimzi-rebuild')
      await bindShippedRoles(lab, ['rbac-strimzi-rebuild.yaml'], binding)
      const result = await work().finally(() => lab.kubectl('delete', 'clusterrolebinding', binding.metadata.name))
      await bindRecoveryRoles(lab)
      return result
    },
    /** Expects that the run ends recovered. Returns its events. */
    recover: async (args: readonly string[]) => {
      const events = parseEvents(expectExit(await sandbox.kdr(args), 0))
      expect(events.at(-1)).toMatchObject({ type: 'run.finished', outcome: 'recovered' })
      return events
    },
    /** The application goes on writing while `work` runs. A write that fails is not acknowledged. */
    whileWriting: <T>(work: () => Promise<T>): Promise<T> =>
      withClient(async (client) => {
        let isDone = false
        const writers = ORDERS.map(async (at) => {
          for (; !isDone; await sleep(4000)) await append(client, at, 5).catch(() => {})
        })
        try {
          return await work()
        } finally {
          isDone = true
          await Promise.all(writers)
        }
      }),
    listMissing,
    waitForHealth,
    expectNothingLost: async (): Promise<void> => {
      await waitForHealth()
      await writeRecords()
      expect(await listMissing()).toEqual([])
      await diagnose('healthy')
    },
  }
}

export type DisasterLab = Awaited<ReturnType<typeof openDisasterLab>>

/** Starts the cluster before the tests of the file, and deletes it after them. With KDR_KEEP=1 it stays. */
export const useDisasterLab = (lab: StrimziLab, onOpen: (setting: DisasterLab) => void): void => {
  let setting: DisasterLab | undefined
  beforeAll(async () => {
    await lab.runLab('up')
    setting = await openDisasterLab(lab)
    onOpen(setting)
  })
  afterAll(async () => {
    if (process.env['KDR_KEEP'] === '1') return
    await setting?.sandbox.clear()
    await lab.runLab('down')
  })
}
