// The Docker deployments of the corpus. Each compose file beside this one says which traits it has.
import { defineComposeDeployment } from './compose-deployment.ts'

const nameThree = (prefix: string, first = 1): readonly string[] => [0, 1, 2].map((at) => `${prefix}-${first + at}`)

export const RUNBOOK = defineComposeDeployment({
  name: 'runbook',
  vendor: 'confluent',
  kafka: '3.5',
  brokers: nameThree('kafka'),
  voters: nameThree('zookeeper'),
  port: 29092,
})

const APACHE = { vendor: 'apache', kafka: '4', brokers: nameThree('kafka'), port: 19092, hidesImage: true } as const

export const APACHE_COMBINED = defineComposeDeployment({ ...APACHE, name: 'apache-combined', voters: APACHE.brokers })

export const APACHE_ISOLATED = defineComposeDeployment({
  ...APACHE,
  name: 'apache-isolated',
  voters: nameThree('controller'),
})

export const CONFLUENT = defineComposeDeployment({
  name: 'confluent',
  vendor: 'confluent',
  kafka: '4',
  brokers: ['broker'],
  voters: ['broker'],
  port: 29092,
})

export const BITNAMI = defineComposeDeployment({
  name: 'bitnami',
  vendor: 'bitnami',
  kafka: '4',
  brokers: nameThree('kafka', 0),
  voters: nameThree('kafka', 0),
  port: 9092,
})

export const ANONYMOUS = defineComposeDeployment({
  name: 'anonymous',
  vendor: 'confluent',
  kafka: '4',
  brokers: ['kafka'],
  voters: ['kafka'],
  port: 9092,
})
