// Saved manifests that fall behind a cluster which is changed with kubectl.

import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { it } from 'vitest'
import { minutes } from '../../src/units.ts'
import { createTestFolder } from '../helpers/temp-folder.ts'
import { runOnMachine } from '../kubernetes/harness.ts'
import { KAFKA_IMAGE } from './kubernetes/chart.ts'
import { OWN_LABELS } from './kubernetes/rows.ts'
import { expectStaleFilesFound, NEW_JAAS } from './stale-files.suite.ts'

const OTHER_IMAGE = 'kdr.local/kafka:next'

it('names the settings and the image that the manifests lack', { timeout: minutes(15) }, async ({ onTestFinished }) => {
  const running = await OWN_LABELS.start()
  onTestFinished(running.remove)
  const { kubectl, namespace, rebuildFlags } = running
  const [kit, files = ''] = [createTestFolder('stale'), rebuildFlags[1]]

  const text = kubectl('get', 'configmap', 'bus', '-o', 'jsonpath={.data.node\\.properties}').trim()
  const added = `log.retention.hours=720\nlistener.name.later.plain.sasl.jaas.config=${NEW_JAAS}`
  kubectl('patch', 'configmap', 'bus', '-p', JSON.stringify({ data: { 'node.properties': `${text}\n${added}\n` } }))
  const machine = (await running.readPod('bus-0'))?.spec?.nodeName ?? ''
  runOnMachine(machine, 'ctr', '-n', 'k8s.io', 'images', 'tag', '--force', KAFKA_IMAGE, OTHER_IMAGE)
  kubectl('set', 'image', 'statefulset/bus', `main=${OTHER_IMAGE}`)
  kubectl('rollout', 'status', 'statefulset/bus')
  await running.waitForBrokers(['bus-0'])
  await running.produce(['one'])

  const [config, store] = [path.join(kit, 'kdr.json'), path.join(kit, 'store')]
  const cluster = { platform: { kubernetes: { namespace } }, deployment: [files] }
  writeFileSync(config, JSON.stringify({ clusters: { bus: cluster } }))
  await expectStaleFilesFound(running, {
    files,
    store,
    config,
    differences: [
      `bus: image is ${OTHER_IMAGE} WHERE, but ${KAFKA_IMAGE} in the files`,
      'bus: log.retention.hours is 720 WHERE, but missing in the files',
      'sasl.jaas.config is present WHERE, but missing in the files',
    ],
  })
})
