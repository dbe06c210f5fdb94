// Which container port belongs to a port of a service.
import { describe, expect, it } from 'vitest'
import { resolveTargetPort } from '../../../../../src/adapters/kubernetes/network/dial.ts'

const pod = { spec: { containers: [{ name: 'kafka', ports: [{ name: 'client', containerPort: 9092 }] }] } }
const service = (spec: object) => ({ metadata: { name: 'kafka-service' }, spec })

describe('the port behind a service', () => {
  it.each([
    ['is the same without a targetPort', { ports: [{ port: 9092 }] }, 9092, 9092],
    ['is given by number', { ports: [{ port: 80 }, { port: 19092, targetPort: 9092 }] }, 19092, 9092],
    ['is given by the name of a container port', { ports: [{ port: 19092, targetPort: 'client' }] }, 19092, 9092],
    [
      'is the same for a headless service: it maps no ports',
      { clusterIP: 'None', ports: [{ port: 1, targetPort: 2 }] },
      9092,
      9092,
    ],
  ])('%s', (_, spec, port, target) => {
    expect(resolveTargetPort(service(spec), pod, port)).toBe(target)
  })

  it('is an error with the list of ports if the service does not have it', () => {
    expect(() => resolveTargetPort(service({ ports: [{ port: 9092 }, { port: 9093 }] }), pod, 1)).toThrow(
      'kafka-service has no port 1: it has 9092, 9093',
    )
    expect(() => resolveTargetPort(service({ ports: [{ port: 1, targetPort: 'nothing' }] }), pod, 1)).toThrow(
      'no container of its pods has that port',
    )
  })
})
