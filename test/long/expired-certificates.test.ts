// The certificates of three real brokers expire together, and the operator does what kdr prints. The ledger writes all
// the time, on a listener without TLS that kdr does not use.
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs'
import { describe, expect, it, onTestFinished } from 'vitest'
import { getLabCertificatesFile } from '../../src/lab/labs.ts'
import { renderLabProperties } from '../../src/lab/properties.ts'
import { GRACEFUL_STOP_MS } from '../../src/ports/platform.ts'
import { type Instant, minutes } from '../../src/units.ts'
import { createKeyFiles, type KeyFiles } from '../helpers/key-files.ts'
import { createTestFolder } from '../helpers/temp-folder.ts'
import {
  expectNoRecordLost,
  expectRefusal,
  NODE_IDS,
  openTestLedger,
  useLab,
  waitForFullIsr,
  waitForHealthyLab,
  waitForWrites,
} from '../lab/test-lab.ts'
import { expectExit, expectRecovered, flattenOutput, grantRecovery } from '../real/kdr-run.ts'
import { openCombinedTestLab, openProcessTestLab, type ProcessTestLab } from '../real/process-lab.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

/** A broker does not start with an expired certificate on the listener between brokers, so it must expire later. */
const CERTIFICATE_LIFETIME_MS = minutes(3)

const AUTHORITY_CONFIG =
  '[ca]\ndefault_ca=own\n[own]\ndatabase=index\nnew_certs_dir=.\nrand_serial=yes\ndefault_md=sha256\npolicy=any\n' +
  'copy_extensions=copy\n[any]\ncommonName=supplied\n'

/** Writes the key store of all nodes, and returns its path. */
const issueCertificate = ({ openssl, read, write }: KeyFiles, until: Instant): string => {
  const endDate = new Date(until).toISOString().replaceAll(/^20|[-T:]|\.\d+/g, '')
  write('index', '')
  write('ca.conf', AUTHORITY_CONFIG)
  openssl('req -new -key broker.key -subj /CN=kafka -addext subjectAltName=IP:127.0.0.1,DNS:localhost -out request')
  openssl(
    `ca -batch -notext -config ca.conf -cert root.pem -keyfile root.key -in request -out node.pem -enddate ${endDate}`,
  )
  return write('keystore.pem', read('broker.key', 'node.pem'))
}

/** Restarts the lab with one certificate for clients, brokers and controllers. It has expired when this returns. */
const expireAllListeners = async (lab: ProcessTestLab, keys: KeyFiles): Promise<void> => {
  for (const id of NODE_IDS) await lab.injectFault('kill-broker', id)
  const expiry = Date.now() + CERTIFICATE_LIFETIME_MS
  const settings = renderLabProperties({
    'listener.security.protocol.map': 'PLAINTEXT:PLAINTEXT,CONTROLLER:SSL,SSL:SSL',
    'inter.broker.listener.name': 'SSL',
    'ssl.keystore.type': 'PEM',
    'ssl.keystore.location': issueCertificate(keys, expiry),
    'ssl.truststore.type': 'PEM',
    'ssl.truststore.location': keys.file('root.pem'),
  })
  appendFileSync(getLabCertificatesFile(lab.nodePath('.')), keys.read('root.pem'))
  for (const id of NODE_IDS) {
    const file = lab.nodePath(lab.nodeName('broker', id), 'node.properties')
    writeFileSync(file, readFileSync(file, 'utf8').replaceAll(/^ssl\..*\n/gm, '') + settings)
    await lab.startNode('broker', id)
  }
  await waitUntil('the certificate has expired', () => Date.now() > expiry, 2 * CERTIFICATE_LIFETIME_MS)
  await waitForFullIsr(lab)
}

const recoverAlone = (lab: ProcessTestLab) => lab.sandbox.kdr(['recover', ...lab.flags, ...grantRecovery(lab.name)])

const healClientListeners = async (lab: ProcessTestLab, flags: string): Promise<void> => {
  for (const id of NODE_IDS) {
    await lab.injectFault('expire-certificate', id)
    await waitForFullIsr(lab)
  }
  await waitForWrites(lab, 10)
  const screen = flattenOutput(expectExit(await recoverAlone(lab), 5))
  expect(screen).toContain('Old connections may still work')
  const [, command = ''] =
    /renew the certificate of brokers 1, 2, 3.*? kdr (recover .*?--cluster \S+)/.exec(screen) ?? []
  expect(command, screen).toBe(`recover multi-broker ${flags} --cluster ${lab.name}`)

  const events = expectRecovered(
    await lab.sandbox.kdr([...command.split(' '), ...grantRecovery(lab.name), '--output', 'ndjson']),
  )
  const settled = events.flatMap((event) => (event.type === 'step.settled' ? [String(event['step'])] : []))
  expect(settled.filter((step) => ['stop-remains', 'await-renewed'].includes(step)).join()).toBe(
    'stop-remains,await-renewed,stop-remains,await-renewed,stop-remains',
  )
  await waitForHealthyLab(lab)
  await expectNoRecordLost(lab.ledger, 10)
}

describe('expired certificates on three brokers with ZooKeeper', () => {
  const getLab = useLab(() => openProcessTestLab('certificates', '3.5'))

  it('heals the client listener with the printed command', () => healClientListeners(getLab(), '--if-needed'))
})

describe('expired certificates on three combined nodes', () => {
  const getLab = useLab(() => openCombinedTestLab('certificates'))

  it('heals the client listener with the printed command', () =>
    healClientListeners(getLab(), '--if-needed --force=min-isr'))

  // This needs the TLS listener that the test above has added.
  it('heals all listeners with the printed steps by hand', async () => {
    const [lab, keys] = [getLab(), createKeyFiles(createTestFolder('certificates'))]
    const ledger = await openTestLedger(lab.clients)
    onTestFinished(() => ledger.stop())
    await expireAllListeners(lab, keys)
    await waitForWrites({ ...lab, ledger }, 10)

    const steps =
      /renew the certificates of all listeners\. Then restart each node in turn.*brokers 1, 2, 3\. Do not wait/
    expect(flattenOutput(expectExit(await recoverAlone(lab), 5))).toMatch(steps)
    const refusal = await expectRefusal(lab, 'multi-broker', '--force=min-isr')
    expect(refusal).toContain('quorum-majority refuses')
    expect(refusal).toMatch(steps)

    issueCertificate(keys, Date.now() + minutes(60))
    for (const id of NODE_IDS) {
      const name = lab.nodeName('broker', id)
      const uid = (await lab.clients.uids())[name] ?? null
      await lab.clients.platform.stop({ name, uid }, { grace: GRACEFUL_STOP_MS }, newDeadline(minutes(3)))
      await lab.startNode('broker', id)
    }
    expectExit(await recoverAlone(lab), 0)
    await waitForHealthyLab(lab)
    await expectNoRecordLost(ledger, 10)
  })
})
