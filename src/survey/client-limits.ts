// Reads the limits of the brokers that can refuse the requests of a client. One small request goes to each broker.
import { CLIENT_LIMITS } from '../model/client-limits.ts'
import type { ClientView } from '../model/client-view.ts'
import { isKnownTrue, valueForDisplay } from '../model/known.ts'
import type { Survey } from '../model/survey.ts'
import type { ReadPorts } from '../ports/world.ts'
import type { Millis } from '../units.ts'
import { readKnown } from './requests.ts'

const MAX_ASKED_BROKERS = 20

type LimitScope = Parameters<typeof readKnown>[0] & Pick<ReadPorts, 'kafka'> & { readonly followUpTimeout: Millis }

/** Asks only while every broker answers, so that it delays no repair. An unread limit is left out. */
export const readBrokerLimits = async (scope: LimitScope, { brokers }: Survey): Promise<ClientView['brokerLimits']> => {
  if (!brokers.known || !brokers.value.every(({ reachable }) => isKnownTrue(reachable))) return []
  const names = brokers.value.slice(0, MAX_ASKED_BROKERS).map(({ id }) => String(id))
  const keys = CLIENT_LIMITS.map(({ key }) => key)
  const answers = await readKnown(scope, scope.followUpTimeout, 'DescribeConfigs', (signal) =>
    scope.kafka.configs('broker', names, keys, signal),
  )
  return [...valueForDisplay(answers, [])].flatMap(([name, settings]) =>
    [...valueForDisplay(settings, [])].flatMap(([key, value]) =>
      /^\d+$/.test(value ?? '') ? [{ broker: Number(name), key, value: Number(value) }] : [],
    ),
  )
}
