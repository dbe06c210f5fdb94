// Puts a copy of a ZooKeeper server's files on the volume claims of a server without a pod. A pod of kdr's own mounts them
// at the server's own paths. The copy appears whole under its name or not at all, and older files are kept beside it.
import type { V1StatefulSet } from '@kubernetes/client-node'
import { KdrError } from '../../../errors.ts'
import type { CopiedFile } from '../../../model/zookeeper-copy/copied-file.ts'
import type { Run } from '../../log-dir/run.ts'
import { placeBy } from '../../zookeeper/place-by-commands.ts'
import type { KubeClient } from '../client.ts'
import { createObject } from '../objects.ts'
import { envOf } from '../read/roles.ts'
import { claimName, type Entry } from '../read/roster.ts'
import { readWorkload } from '../write/spec-version.ts'
import { type Disk, diskCommand, parseDisks } from './disk.ts'
import { type Claimed, claimedOf, textOf, type Visitor } from './disk-pod.ts'

/** Where the images of Confluent, ZooKeeper and Bitnami keep snapshots, and the first two their logs. */
const USUAL = { data: ['/var/lib/zookeeper/data', '/data', '/bitnami/zookeeper/data'], log: ['/var/lib/zookeeper/log', '/datalog'] }

const unreachable = (words: string): KdrError =>
  new KdrError(words, {
    code: 'data-unreachable',
    hint: 'put the copy on the volume claim yourself, with a pod that mounts it (folder version-2, beside myid), then run the same command again',
  })

const isIn = (path: string, { path: mount }: Claimed): boolean => path === mount || path.startsWith(`${mount}/`)

/** Folders for snapshots and transaction logs, often the same. Throws `data-unreachable`. */
const foldersOf = ({ name, container }: Entry, claims: readonly Claimed[]): { readonly log: string; readonly data: string } => {
  const kept = (path: string) => claims.some((mount) => isIn(path, mount))
  const data = envOf(container, 'ZOO_DATA_DIR', 'ZOOKEEPER_DATA_DIR') ?? USUAL.data.find(kept) ?? claims[0]?.path ?? ''
  const log = envOf(container, 'ZOO_DATA_LOG_DIR', 'ZOOKEEPER_DATA_LOG_DIR') ?? USUAL.log.find(kept) ?? data
  if (kept(data) && kept(log)) return { log, data }
  throw unreachable(`no volume claim of ${name} is mounted at ${kept(data) ? log : data}`)
}

/** Creates missing volume claims as the StatefulSet would; existing ones stay as they are. */
const makeClaims = async (client: KubeClient, { name, set }: Entry, claims: readonly Claimed[], signal: AbortSignal): Promise<void> => {
  const ordinal = Number(name.slice(name.lastIndexOf('-') + 1))
  if (set?.metadata?.name === undefined) return
  // Read again as plain JSON: a claim needs every field of its template.
  const whole = (await readWorkload(client, { kind: 'StatefulSet', name: set.metadata.name }, signal)) as V1StatefulSet | null
  for (const { metadata, spec } of (whole ?? set).spec?.volumeClaimTemplates ?? []) {
    const claim = claimName(metadata?.name ?? '', set.metadata.name, ordinal)
    if (!claims.some((each) => each.claim === claim)) continue
    const labels = { ...metadata?.labels, ...set.spec?.selector.matchLabels }
    const annotations = metadata?.annotations === undefined ? {} : { annotations: metadata.annotations }
    const body = { apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata: { name: claim, labels, ...annotations }, spec }
    await createObject(client, body, signal).catch((thrown: unknown) => {
      if (!(thrown instanceof KdrError && thrown.code === 'conflict')) throw thrown
    })
  }
}

interface Placed {
  /** Where the older files are kept; null: there were none. */
  readonly kept: string | null
  readonly disks: readonly Disk[]
}

/** Throws `data-unreachable`, `disk-unreachable`, and what the visit throws. */
export const placeOnClaims = async (client: KubeClient, visit: Visitor, entry: Entry, files: readonly CopiedFile[], signal: AbortSignal): Promise<Placed> => {
  const claims = claimedOf(entry)
  const { log, data } = foldersOf(entry, claims)
  await makeClaims(client, entry, claims, signal)
  const names = [...new Set(claims.map(({ claim }) => claim))]
  const what = {
    purpose: 'place-copy' as const,
    mounts: claims.map(({ claim, path, subPath }) => ({ name: `v${names.indexOf(claim)}`, mountPath: path, ...(subPath === '' ? {} : { subPath }) })),
    volumes: names.map((claim, at) => ({ name: `v${at}`, persistentVolumeClaim: { claimName: claim } })),
  }
  const place = async (run: Run): Promise<Placed> => {
    const kept = await placeBy(run, { log, data }, files)
    return { kept, disks: parseDisks(textOf(await run(diskCommand(claims.map(({ path }) => path))))) }
  }
  return visit(entry, what, place, signal)
}
