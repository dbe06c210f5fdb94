// A release drills Docker and Kubernetes in one mode each. The two change places with every minor version.
import { readFileSync } from 'node:fs'

const { version } = JSON.parse(readFileSync(new URL('../../package.json', import.meta.url), 'utf8'))
const isEven = Number(version.split('.')[1]) % 2 === 0

/** The version of Kafka on each platform: 3.5 has ZooKeeper, and 4 has KRaft. KDR_MODES=other swaps them. */
export const RELEASE_KAFKA =
  isEven === (process.env['KDR_MODES'] === 'other')
    ? ({ docker: '3.5', kubernetes: '4' } as const)
    : ({ docker: '4', kubernetes: '3.5' } as const)
