// Causes the faults that change a broker's process or settings, such as an expired certificate or a lack of file
// descriptors. They need the broker's files and process id, so they work only in a lab of local processes.
import { copyFileSync, existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { readNodeProcess } from '../adapters/process/control.ts'
import { type ProcessNode, type ProcessState, writeProcessState } from '../adapters/process/state-file.ts'
import { readNodeProperties } from '../adapters/process/volumes.ts'
import { systemClock } from '../adapters/system/clock.ts'
import { runProgramOrThrow } from '../adapters/system/programs.ts'
import { impossibleFaultError, type RUNNING_FAULTS } from '../ports/faults.ts'
import { hours, seconds } from '../units.ts'
import { chooseFaultTargets, type FaultPlatform, nothingToBreakError, waitForFaultEffect } from './fault-targets.ts'
import { getLabCertificatesFile, getLabStateFile } from './labs.ts'
import { probeBrokerIds, probeCertificateExpiry } from './probe.ts'
import { LAB_LOOPBACK, type LabProperties, renderLabProperties } from './properties.ts'

type ProcessLab = FaultPlatform<ProcessNode>
type ProcessFault = (state: ProcessState, lab: ProcessLab, victim: ProcessNode) => Promise<unknown>

/** Appends properties to a node's file. They override earlier lines with the same key. */
const addProperties = ({ file }: ProcessNode, properties: LabProperties): void =>
  writeFileSync(file, `${readFileSync(file, 'utf8')}${renderLabProperties(properties)}`)

/** Returns a broker's listener without TLS. It is the last one, because `addTlsListener` adds its own in front. */
const getPlainAddress = ({ listeners }: ProcessNode): string => listeners.at(-1) ?? ''

const waitForBrokerCount = (lab: ProcessLab, node: ProcessNode, count: number): Promise<void> =>
  waitForFaultEffect(
    `a list of ${count} brokers from ${node.name}`,
    async () => (await probeBrokerIds(getPlainAddress(node)))?.length === count,
    lab.signal,
  )

const listRunningBrokers = async (lab: ProcessLab): Promise<readonly ProcessNode[]> =>
  (await lab.listBrokers()).flatMap(({ state, target }) => (state === 'running' ? [target] : []))

/** Restarts a broker, and waits until it lists as many brokers as ran before. */
const restartBroker = async (lab: ProcessLab, node: ProcessNode): Promise<void> => {
  const { length: brokerCount } = await listRunningBrokers(lab)
  await lab.actions.stop?.(node, '')
  await lab.actions.start?.(node, '')
  await waitForBrokerCount(lab, node, brokerCount)
}

const getProcessId = async (node: ProcessNode): Promise<number> => {
  const running = await readNodeProcess(node)
  // `shell` means that only the node's start script runs, and not the server itself.
  if (running === null || running.shell) throw nothingToBreakError(`${node.name} does not run`)
  return running.pid
}

const requireZooKeeper = ({ mode, cluster }: ProcessState): void => {
  if (mode !== 'zookeeper')
    throw impossibleFaultError(`${cluster} has no ZooKeeper: it runs with KRaft`, 'no-such-role')
}

/** This password protects nothing: the keys are made for one lab, which listens only on loopback. */
const KEY_STORE_PASSWORD = 'kdr-lab'
/** The distance from a broker's plain port to its TLS port. A lab's block of ports leaves that range free. */
const TLS_PORT_OFFSET = 5

/** Makes a key store with a self-signed certificate, and returns the certificate as PEM. */
const createKeyStore = async (java: string, file: string, name: string, validity: readonly string[]) => {
  const keytool = existsSync(join(dirname(java), 'keytool')) ? join(dirname(java), 'keytool') : 'keytool'
  const store = ['-keystore', file, '-storetype', 'PKCS12', '-storepass', KEY_STORE_PASSWORD, '-alias', name]
  const subject = ['-dname', `CN=${name}`, '-ext', `san=ip:${LAB_LOOPBACK}`]
  rmSync(file, { force: true })
  await runProgramOrThrow(keytool, ['-genkeypair', '-keyalg', 'EC', ...store, ...subject, ...validity])
  return runProgramOrThrow(keytool, ['-exportcert', '-rfc', ...store])
}

const getKeyStoreFile = ({ home }: ProcessNode): string => join(home, 'keystore.p12')

const getTlsAddress = (node: ProcessNode): string =>
  getPlainAddress(node).replace(/\d+$/, (port) => `${Number(port) + TLS_PORT_OFFSET}`)

/**
 * Waits until the broker shows the expected certificate. A JVM's first handshake takes seconds on a busy machine, and
 * that delay must not become part of the fault.
 */
const waitForCertificate = (lab: ProcessLab, node: ProcessNode, isExpired: boolean): Promise<void> =>
  waitForFaultEffect(
    `a TLS handshake with the ${isExpired ? 'expired' : 'valid'} certificate of ${node.name}`,
    async () => {
      const expiry = await probeCertificateExpiry(getTlsAddress(node))
      return expiry !== null && (isExpired ? expiry < systemClock.now() : expiry > systemClock.now())
    },
    lab.signal,
  )

/**
 * Adds a TLS listener to a broker, and returns the node with that listener first. kdr then uses TLS, while the brokers
 * and other clients keep the plain listener.
 */
const addTlsListener = async (node: ProcessNode): Promise<ProcessNode> => {
  const address = getTlsAddress(node)
  const oldProperties = await readNodeProperties(node)
  const extend = (key: string, more: string) =>
    oldProperties.has(key) ? { [key]: `${oldProperties.get(key)},${more}` } : {}
  addProperties(node, {
    ...extend('listeners', `SSL://${address}`),
    ...extend('advertised.listeners', `SSL://${address}`),
    ...extend('listener.security.protocol.map', 'SSL:SSL'),
    'ssl.keystore.type': 'PKCS12',
    'ssl.keystore.location': getKeyStoreFile(node),
    'ssl.keystore.password': KEY_STORE_PASSWORD,
  })
  return { ...node, listeners: [address, ...node.listeners] }
}

/**
 * Makes the victim show an expired certificate while a valid one is on its disk. This works because a broker reads its
 * key store only at its start, and checks it only if the listener is used between brokers.
 */
const expireCertificate: ProcessFault = async (state, lab, victim) => {
  const folder = dirname(victim.home)
  const [validStore, expiredStore] = [join(folder, 'valid.p12'), join(folder, 'expired.p12')]
  const certificates = getLabCertificatesFile(folder)

  // The first time, create both key stores and give every broker a TLS listener. All brokers then need a restart.
  const needsTlsSetup = !existsSync(certificates)
  if (needsTlsSetup) {
    const java = victim.argv[0] ?? ''
    const pems = await Promise.all([
      createKeyStore(java, validStore, 'valid', ['-startdate', '-1d', '-validity', '365']),
      createKeyStore(java, expiredStore, 'expired', ['-startdate', '-2d', '-validity', '1']),
    ])
    const addTls = async (node: ProcessNode) => {
      if (!node.roles.includes('broker')) return node
      copyFileSync(validStore, getKeyStoreFile(node))
      return addTlsListener(node)
    }
    writeProcessState(getLabStateFile(folder), { ...state, nodes: await Promise.all(state.nodes.map(addTls)) })
    writeFileSync(certificates, pems.join(''))
  }

  copyFileSync(expiredStore, getKeyStoreFile(victim))
  try {
    for (const node of needsTlsSetup ? await listRunningBrokers(lab) : [victim]) {
      await restartBroker(lab, node)
      await waitForCertificate(lab, node, node.name === victim.name)
    }
  } finally {
    copyFileSync(validStore, getKeyStoreFile(victim))
  }
}

/**
 * Settings that postpone every checkpoint for a day. A broker that could not open a checkpoint file would exit, but
 * this fault needs it to keep running.
 */
const NO_CHECKPOINTS: LabProperties = {
  'replica.high.watermark.checkpoint.interval.ms': hours(24),
  'log.flush.offset.checkpoint.interval.ms': hours(24),
  'log.flush.start.offset.checkpoint.interval.ms': hours(24),
  'log.cleaner.backoff.ms': hours(24),
}

/** Leaves the victim without free file descriptors. Its open connections still work, but it accepts no new one. */
const exhaustFiles: ProcessFault = async (_, lab, victim) => {
  await runProgramOrThrow('prlimit', ['--version']).catch(() => {
    throw impossibleFaultError('this fault needs prlimit, which Linux has in util-linux', 'not-on-this-platform')
  })

  const originalProperties = readFileSync(victim.file, 'utf8')
  addProperties(victim, NO_CHECKPOINTS)
  await restartBroker(lab, victim).finally(() => writeFileSync(victim.file, originalProperties))

  // Wait before lowering the limit, because the broker still opens files while it rejoins its ISRs.
  await systemClock.sleep(seconds(5), lab.signal)
  await runProgramOrThrow('prlimit', ['--pid', `${await getProcessId(victim)}`, '--nofile=3:'])
}

const FLAPS = 3

/** Pauses the victim until its session ends, and lets it register again, `FLAPS` times. */
const flapBroker: ProcessFault = async (_, lab, victim) => {
  const running = await listRunningBrokers(lab)
  const other = running.find(({ name }) => name !== victim.name)
  if (other === undefined) throw nothingToBreakError('only 1 broker runs; 2 are needed')
  const pid = await getProcessId(victim)
  for (let flap = 0; flap < FLAPS; flap += 1) {
    process.kill(pid, 'SIGSTOP')
    await waitForBrokerCount(lab, other, running.length - 1).finally(() => process.kill(pid, 'SIGCONT'))
    await waitForBrokerCount(lab, other, running.length)
  }
}

/**
 * Stalls the controller by writing /controller_epoch again with the same value. That raises the znode's version, so the
 * controller, which still has the old one, can no longer write.
 */
const stallController = async (state: ProcessState, lab: ProcessLab): Promise<readonly ProcessNode[]> => {
  requireZooKeeper(state)
  const brokers = await lab.listBrokers()
  const servers = brokers[0] && (await readNodeProperties(brokers[0].target)).get('zookeeper.connect')
  const shell = (...words: readonly string[]) =>
    runProgramOrThrow(join(state.tools, 'zookeeper-shell'), [servers ?? '', ...words], { signal: lab.signal })

  const [epoch, controller] = await Promise.all([shell('get', '/controller_epoch'), shell('get', '/controller')])
  const [value] = /^\d+$/m.exec(epoch) ?? []
  if (value === undefined) throw nothingToBreakError(`${state.cluster} has no controller`)
  await shell('set', '/controller_epoch', value)
  return brokers.flatMap(({ id, target }) => (new RegExp(`"brokerid":${id}\\b`).test(controller) ? [target] : []))
}

/** Wipes the victim's disk and removes `broker.id` from its properties, so that nothing shows its old id. */
const loseBrokerId: ProcessFault = async (state, lab, victim) => {
  requireZooKeeper(state)
  await lab.actions.wipe?.(victim, '')
  writeFileSync(victim.file, readFileSync(victim.file, 'utf8').replace(/^broker\.id=.*\n/gm, ''))
}

/**
 * Returns the faults of this file by name. `getLab` is a function, because the lab's object is built from this result.
 */
export const listProcessFaults = (
  state: ProcessState,
  getLab: () => ProcessLab,
): Record<(typeof RUNNING_FAULTS)[number], (broker: number | undefined) => Promise<readonly ProcessNode[]>> => {
  const hitOne = (fault: ProcessFault) => async (broker: number | undefined) => {
    const lab = getLab()
    const chosen = chooseFaultTargets(lab.cluster, await lab.listBrokers(), { count: 1, broker, from: ['running'] })
    for (const { target } of chosen) await fault(state, lab, target)
    return chosen.map(({ target }) => target)
  }
  return {
    'expire-certificate': hitOne(expireCertificate),
    'exhaust-files': hitOne(exhaustFiles),
    'flap-broker': hitOne(flapBroker),
    'stall-controller': () => stallController(state, getLab()),
    'lose-broker-id': hitOne(loseBrokerId),
  }
}
