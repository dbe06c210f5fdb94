// Chooses which of the brokers' listeners kdr connects to, on any platform. It prefers a listener whose protocol fits
// the configured TLS and SASL settings, and can test which listener answers.

export interface NodeListener {
  /** The listener's name, which is the same on every broker, even where the port differs. */
  readonly name: string
  /** `host:port`. */
  readonly address: string
  /** The value for security.protocol, or null if the platform does not show it. */
  readonly protocol: string | null
}

export interface ListenerChoice {
  /** Returns a broker's addresses, the best one first. `isRemote` marks listeners to which kdr may have no route. */
  sort(
    node: string,
    listeners: readonly NodeListener[],
    isRemote?: (listener: NodeListener) => boolean,
  ): readonly string[]
  /**
   * Tries the listeners that `sort` has seen and that may fit the login, until one answers. Returns whether that has
   * changed the order.
   */
  probe(answers: (addresses: readonly string[]) => Promise<boolean>): Promise<boolean>
}

interface ConfiguredLogin {
  readonly tls: object | null
  readonly sasl: object | null
  readonly bootstrap: readonly string[]
}

export const createListenerChoice = (
  { tls, sasl, bootstrap }: ConfiguredLogin = { tls: null, sasl: null, bootstrap: [] },
): ListenerChoice => {
  const loginProtocol = `${sasl === null ? '' : 'SASL_'}${tls === null ? 'PLAINTEXT' : 'SSL'}`
  // If the user has configured bootstrap addresses, kdr connects to those, and the choice only affects the commands
  // that it prints. These prefer a plaintext listener, which needs no file of client settings.
  const protocols = bootstrap.length > 0 ? ['PLAINTEXT', loginProtocol, null] : [loginProtocol, null]
  // A protocol that is not in the list ranks last.
  const rankProtocol = ({ protocol }: NodeListener): number => [...protocols, protocol].indexOf(protocol)
  const listenersByNode = new Map<string, readonly NodeListener[]>()
  let answeringName: string | null = null

  return {
    sort: (node, listeners, isRemote = () => false) => {
      const sorted = listeners.toSorted(
        (a, b) =>
          Number(b.name === answeringName) - Number(a.name === answeringName) ||
          Number(isRemote(a)) - Number(isRemote(b)) ||
          rankProtocol(a) - rankProtocol(b),
      )
      // A platform may list one listener under several host names.
      listenersByNode.set(
        node,
        sorted.filter(({ name }, at) => name !== sorted[at - 1]?.name),
      )
      return sorted.map(({ address }) => address)
    },
    probe: async (answers) => {
      const all = [...listenersByNode.values()].flat()
      const fitting = all.filter(({ protocol }) => protocols.includes(protocol))
      // There is nothing to try if the only listener that fits is already the first.
      if (fitting.every(({ name }) => name === all[0]?.name)) return false
      for (const [name, listeners] of Map.groupBy(fitting, (each) => each.name)) {
        if (!(await answers(listeners.map(({ address }) => address)))) continue
        answeringName = name
        return name !== all[0]?.name
      }
      return false
    },
  }
}
