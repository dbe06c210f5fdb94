// Finishes the setup of a lab with a standby once its brokers serve: grants the applications their permissions on the
// primary, creates the mirror's connectors, and waits until the mirror copies. The primary is `a`, and the standby is
// `b`.
import { existsSync } from 'node:fs'
import { sendHttpRequest } from '../../adapters/http/client.ts'
import { KdrError, usageError } from '../../errors.ts'
import { advise, kdr } from '../../model/advice.ts'
import { LAB_LOGIN, type LabPair, type LabStandbyOptions } from '../../model/lab.ts'
import { MIB, plural, seconds } from '../../units.ts'
import { dialDirectly, type LabKafka, type LabKafkaAccess, withLabKafka } from '../fault-targets.ts'
import type { LabTask } from '../kafka-runtime.ts'
import { type LabUpOptions, labExistsError } from '../setup-claims.ts'
import { type LabMirrorInput, listMirrorConnectors } from './mirror-settings.ts'
import { getLabPairFile, readLabPair, toStandbyName } from './pair-file.ts'

/** The standby's copy of the primary's heartbeats. MirrorMaker gives it this name under both replication policies. */
export const MIRRORED_HEARTBEATS = { topic: 'a.heartbeats', partition: 0 } as const

const describeStandby = (standby: LabStandbyOptions | null | undefined): string =>
  standby
    ? `with a standby (${plural(standby.brokers, 'broker')}, mirror ${standby.mirror}, policy ${standby.policy})`
    : 'without a standby'

/** Throws `lab-exists` if the options ask for a standby that the existing lab in this folder does not have. */
export const requireSameStandby = (folder: string, { name, standby }: LabUpOptions): void => {
  const [actual, requested] = [describeStandby(readLabPair(folder)), describeStandby(standby)]
  if (standby !== undefined && actual !== requested) throw labExistsError(name, actual, requested)
}

/** Throws `lab-exists` if another lab has the name that the standby of the lab in this folder needs. */
export const requireFreeStandbyName = (folder: string, name: string): void => {
  if (!existsSync(toStandbyName(folder)) || existsSync(getLabPairFile(folder))) return
  const hint = advise`Choose another name, or remove it first: ${kdr('lab', 'down', '--name', toStandbyName(name))}`
  throw usageError(`the standby of ${name} needs the name ${toStandbyName(name)}, which a lab has`, hint, 'lab-exists')
}

/**
 * Gives the applications' user its ACLs and a quota, on the primary only, as many companies do. MirrorMaker copies only
 * the permission to read topics, so a failover has to copy the rest.
 */
export const grantLabLogin = (primary: LabKafkaAccess, signal: AbortSignal): Promise<void> =>
  withLabKafka(primary, async (kafka) => {
    const binding = { resourceName: '*', patternType: 'LITERAL', host: '*', operation: 'ALL', permission: 'ALLOW' }
    const principal = `User:${LAB_LOGIN.username}`
    const types = ['TOPIC', 'GROUP', 'TRANSACTIONAL_ID']
    await kafka.createAcls(
      types.map((resourceType) => ({ ...binding, resourceType, principal })),
      signal,
    )
    const entity = [{ type: 'user', name: LAB_LOGIN.username }]
    await kafka.alterQuotas([{ entity, values: { producer_byte_rate: 50 * MIB } }], signal)
  })

const hasMirroredHeartbeat = async (kafka: LabKafka, signal: AbortSignal): Promise<boolean> => {
  const [end] = await kafka.offsets({ kind: 'high-watermark' }, [MIRRORED_HEARTBEATS], signal)
  return end?.offset.known === true && end.offset.value > 0n
}

/**
 * Creates the connectors if the mirror runs on Connect, and waits until a heartbeat of the primary has reached the
 * standby. Call it after starting the mirror. `waitFor` polls, and throws if the mirror exits. Throws `start-failed`.
 */
export const completeLabMirror = async (
  input: LabMirrorInput & Pick<LabPair, 'connect'>,
  standby: LabKafkaAccess,
  waitFor: (serves: () => Promise<boolean>) => Promise<void>,
  { signal, progress }: LabTask,
): Promise<void> => {
  const { connect: url } = input
  if (url !== null) {
    const connection = { dial: standby.dial ?? dialDirectly, ca: null, auth: null, timeout: seconds(60) }
    const type = 'application/json'
    const request = { path: '/connectors', accept: type }
    const isConnectServing = () =>
      sendHttpRequest('connect', url, { ...request, method: 'GET' }, connection, signal).then(
        ({ status }) => status === 200,
        () => false,
      )
    await waitFor(isConnectServing)
    for (const json of listMirrorConnectors(input)) {
      const post = { ...request, method: 'POST', body: { type, json } } as const
      const { status, text } = await sendHttpRequest('connect', url, post, connection, signal)
      if (status !== 201) throw new KdrError(`Connect refuses a connector: ${status} ${text}`, { code: 'start-failed' })
    }
  }

  await withLabKafka(standby, (kafka) => waitFor(() => hasMirroredHeartbeat(kafka, signal).catch(() => false)))
  progress('the mirror copies')
}
