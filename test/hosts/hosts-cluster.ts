// A healthy cluster `prod` on the hosts for the tests of one file, and a kdr that is configured for it.
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll } from 'vitest'
import { systemClock } from '../../src/adapters/system/clock.ts'
import { poll } from '../../src/ports/retry.ts'
import { createKdrRunner } from '../helpers/kdr.ts'
import { KAFKA_HOSTS, removeKafkaFromHosts, startKafkaOnHosts } from './kafka-hosts.ts'

interface DiagnosisJson {
  readonly verdict: string
  readonly because: string
  readonly next: readonly string[]
}

export const useHostsCluster = () => {
  const kdr = createKdrRunner()

  /** Repeats the diagnosis until kdr knows: on a busy machine, a survey through ssh may time out. */
  const diagnose = (
    isExpected: (diagnosis: DiagnosisJson) => boolean = ({ verdict }) => verdict !== 'unknown',
  ): Promise<DiagnosisJson> =>
    poll(
      systemClock,
      async (): Promise<DiagnosisJson> => JSON.parse((await kdr(['diagnose', '--output', 'json'])).out),
      {
        until: isExpected,
        every: 1000,
      },
    )

  beforeAll(async () => {
    writeFileSync(
      path.join(kdr.home, 'kdr.yaml'),
      `clusters: { prod: { platform: { hosts: { ssh: [${KAFKA_HOSTS.join(', ')}] } }, stability: { interval: 5s } } }\n`,
    )
    await startKafkaOnHosts()
    await diagnose(({ verdict }) => verdict === 'healthy')
  })

  afterAll(async () => {
    await removeKafkaFromHosts()
    kdr.remove()
  })

  return { kdr, diagnose }
}
