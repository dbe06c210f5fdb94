// A registry's properties file, with Confluent's names where they exist.
import { KdrError } from '../../../src/errors.ts'
import { parseServerProperties } from '../../../src/model/formats/java-properties.ts'
import type { RegistryFlavour } from '../../../src/model/schema-registry.ts'
import type { Millis } from '../../../src/units.ts'

/** The address at which other instances reach it, as it advertises to the group. */
export interface RegistryIdentity {
  readonly scheme: 'http'
  readonly host: string
  readonly port: number
  readonly eligible: boolean
}

export interface LabRegistrySettings {
  /** The product whose behaviour the registry imitates where the two differ: `lab.flavour`, by default `confluent`. */
  readonly flavour: RegistryFlavour
  readonly listen: { readonly host: string; readonly port: number }
  readonly identity: RegistryIdentity
  readonly bootstrap: readonly string[]
  readonly topic: string
  readonly replicationFactor: number
  readonly minInSync: number
  readonly group: string
  /** For one write, until the registry has read it back. */
  readonly timeout: Millis
  /** For each part of the start: the topic, its end, the group. */
  readonly initTimeout: Millis
  /** How long a new leader takes no write. The setting has Karapace's name; there its default is 5 s, and here 0. */
  readonly leaderDelay: Millis
}

const LEADER_DELAY_KEY = 'waiting_time_before_acting_as_master_ms'

const invalidSettingsError = (why: string): KdrError => new KdrError(why, { code: 'registry-settings', exit: 'usage' })

/** Throws `registry-settings`, exit usage. */
export const parseLabRegistrySettings = (text: string): LabRegistrySettings => {
  const properties = parseServerProperties(text)
  const requireProperty = (key: string): string => {
    const value = properties.get(key)
    if (value) return value
    throw invalidSettingsError(`${key} is not set`)
  }
  const readPositiveInt = (key: string, fallback: number): number => {
    const value = Number(properties.get(key) ?? fallback)
    if (Number.isInteger(value) && value > 0) return value
    throw invalidSettingsError(`${key} must be a positive whole number, not ${properties.get(key)}`)
  }
  const listener = requireProperty('listeners')
  const [, host, port] = /^http:\/\/([^,/]+):(\d+)$/.exec(listener) ?? []
  if (host === undefined) throw invalidSettingsError(`listeners must be one http://host:port, not ${listener}`)
  const flavour = properties.get('lab.flavour') ?? 'confluent'
  if (flavour !== 'confluent' && flavour !== 'karapace')
    throw invalidSettingsError(`lab.flavour must be confluent or karapace, not ${flavour}`)
  return {
    flavour,
    listen: { host, port: Number(port) },
    // Confluent's registry always advertises the listener's port. A lab may have two registries at one
    // address, which need different ports, so this one can advertise another port.
    identity: {
      scheme: 'http',
      host: requireProperty('host.name'),
      port: readPositiveInt('advertised.port', Number(port)),
      eligible: properties.get('leader.eligibility') !== 'false',
    },
    bootstrap: requireProperty('kafkastore.bootstrap.servers')
      .split(',')
      .map((each) => each.trim().replace(/^[A-Z_]+:\/\//, '')),
    topic: properties.get('kafkastore.topic') ?? '_schemas',
    replicationFactor: readPositiveInt('kafkastore.topic.replication.factor', 3),
    minInSync: readPositiveInt('kafkastore.topic.min.insync.replicas', 2),
    group: properties.get('schema.registry.group.id') ?? 'schema-registry',
    timeout: readPositiveInt('kafkastore.timeout.ms', 5000),
    initTimeout: readPositiveInt('kafkastore.init.timeout.ms', 60_000),
    leaderDelay: properties.has(LEADER_DELAY_KEY) ? readPositiveInt(LEADER_DELAY_KEY, 0) : 0,
  }
}
