// Ports of a busy cluster, in the time of their own clock.
import type { ReadPorts } from '../../src/ports/world.ts'
import type { Millis } from '../../src/units.ts'

/** `delays`: how late each method of Kafka's ports answers, by its name. A late method ignores its signal meanwhile. */
export const slowed = (ports: ReadPorts, delays: Readonly<Record<string, Millis>>): ReadPorts => {
  const wrap = <T extends object>(port: T): T =>
    new Proxy(port, {
      get: (target, name) => {
        const method: unknown = Reflect.get(target, name)
        const delay = delays[String(name)]
        if (delay === undefined || typeof method !== 'function') return method
        return (...given: unknown[]) => ports.clock.sleep(delay).then(() => method(...given))
      },
    })
  return { ...ports, kafka: wrap(ports.kafka), backup: wrap(ports.backup) }
}
