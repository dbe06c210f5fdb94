// The ports of a busy cluster. Delays run on the ports' own clock.
import type { ReadPorts } from '../../src/ports/world.ts'
import type { Millis } from '../../src/units.ts'

/** `delays`: the delay of each method of the Kafka ports, by name. A method ignores its signal during the delay. */
export const withKafkaDelays = (ports: ReadPorts, delays: Readonly<Record<string, Millis>>): ReadPorts => {
  const wrap = <T extends object>(port: T): T =>
    new Proxy(port, {
      get: (target, name) => {
        const method: unknown = Reflect.get(target, name)
        const delay = delays[String(name)]
        if (delay === undefined || typeof method !== 'function') return method
        return (...args: unknown[]) => ports.clock.sleep(delay).then(() => method(...args))
      },
    })
  return { ...ports, kafka: wrap(ports.kafka), backup: wrap(ports.backup) }
}
