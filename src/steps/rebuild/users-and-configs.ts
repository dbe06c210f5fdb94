// Restores what no deployment file has: SCRAM users, and broker settings that were changed at run time.
// Passwords come from the configuration: Kafka does not reveal them, so no backup has them.
import type { BackupMetadata } from '../../backup/format/manifest.ts'
import { act, type Step } from '../../engine/step.ts'
import { errorMessage } from '../../errors.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { toBrokerSettingKey, toScramUserKey } from '../../model/contents.ts'
import { type Known, known, mapKnown } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import type { ScramLogin } from '../../ports/kafka-backup.ts'
import { projectAccessAndGroups } from '../../survey/projection.ts'
import { minutes, plural } from '../../units.ts'
import type { RestoreContext } from '../restore/context.ts'
import { readChosenMetadata } from '../restore/permissions.ts'

/** The password of a SCRAM user, read only when needed: no journal may have it. Unknown if the configuration has none. */
export type ScramPasswordLookup = (user: string) => Known<string>

interface RestoreUsersTarget {
  /** The names that these users have in the survey. */
  readonly names: readonly string[]
  /** Users that kdr cannot create, with the reason. */
  readonly without: readonly string[]
}

type MissingScramLogin = Omit<ScramLogin, 'password'> & { readonly name: string }

const listMissingLogins = ({ scramUsers }: Pick<BackupMetadata, 'scramUsers'>, existing: ReadonlySet<string>): readonly MissingScramLogin[] =>
  scramUsers
    .flatMap(({ user, mechanisms }) => mechanisms.map((each) => ({ user, ...each, name: toScramUserKey(user, each) })))
    .filter(({ name }) => !existing.has(name))

const getExistingUsers = ({ rights }: Survey): Known<ReadonlySet<string>> => (rights.known ? rights.value.users : rights)

export const restoreScramUsers = (restore: RestoreContext, getPassword: ScramPasswordLookup): Step => {
  /** Users that Kafka refused in this process. They do not delay the others. */
  const refused = new Map<string, string>()
  return act<RestoreUsersTarget>({
    id: 'restore-users',
    title: 'Create the SCRAM users',
    why: 'Applications cannot log in without them. Their passwords come from the configuration, because Kafka does not reveal them.',
    effect: 'change',
    aspects: ['rights'],
    guards: [],
    budget: { expected: minutes(1), deadline: minutes(15) },
    resolve: async (world) => {
      const existing = getExistingUsers(await world.survey())
      if (!existing.known) return { nothing: `SCRAM users could not be read, so kdr creates none: ${existing.why}` }
      const missing = listMissingLogins(await readChosenMetadata(restore, world, world.clock.deadline(minutes(10))), existing.value)
      if (missing.length === 0) return { nothing: 'every SCRAM user already exists' }
      const without = new Map(
        missing.flatMap(({ user }) => [getPassword(user)].flatMap((password) => (password.known ? [] : [[user, `${user}: ${password.why}`] as const]))),
      )
      const names = missing.filter(({ user }) => !without.has(user)).map(({ name }) => name)
      const text = [...without.values()]
      return names.length === 0 ? { nothing: `NOT CREATED: ${text.join('; ')}` } : { target: { names, without: text } }
    },
    preview: ({ names, without }, commands) => ({
      sentence: `create ${plural(names.length, 'SCRAM login')}${without.length === 0 ? '' : `; NOT CREATED: ${without.join('; ')}`}`,
      changes: ['these users can log in again'],
      commands: [commands.kafka('kafka-configs', ['--describe', '--entity-type', 'users'])],
    }),
    act: async (world, { names }, signal) => {
      refused.clear()
      const selected = new Set(names)
      for (const { name, ...login } of listMissingLogins(await readChosenMetadata(restore, world, signal), new Set())) {
        const password = selected.has(name) ? getPassword(login.user) : null
        if (password === null) continue
        try {
          if (!password.known) throw new Error(password.why)
          await world.change.restore.setScramUser({ ...login, password: password.value }, signal)
        } catch (error) {
          signal.throwIfAborted()
          refused.set(name, `${login.user}: ${errorMessage(error)}`)
        }
      }
    },
    expect: (now, { names }) =>
      projectAccessAndGroups(now, (rights) => ({
        ...rights,
        users: mapKnown(rights.users.known ? rights.users : known(new Set<string>(), 'projected'), (all) => new Set([...all, ...names])),
      })),
    done: (now, { names, without }) => {
      const existing = getExistingUsers(now)
      if (!existing.known) return { state: 'unknown', detail: `SCRAM users could not be read: ${existing.why}` }
      const open = names.filter((name) => !existing.value.has(name) && !refused.has(name))
      if (open.length > 0) return { state: 'not-started', detail: `${open.length} of ${plural(names.length, 'SCRAM login')} missing` }
      const text = [...without, ...refused.values()]
      return {
        state: 'done',
        detail: `${plural(names.length - refused.size, 'SCRAM login')} created${text.length === 0 ? '' : `; NOT CREATED: ${joinTruncated(text, 10)}`}`,
      }
    },
  })
}

/** Users for the report, because they cannot log in. */
export const listUnrestoredUsers = ({ scramUsers }: BackupMetadata, now: Survey): readonly { readonly what: string; readonly why: string }[] => {
  const existing = getExistingUsers(now)
  const missing = new Set(listMissingLogins({ scramUsers }, existing.known ? existing.value : new Set()).map(({ user }) => user))
  return [...missing].map((user) => ({
    what: `user ${user}`,
    why: 'it could not be created: set its password under scramUsers in the configuration, or with kafka-configs',
  }))
}

interface BrokerSettingsTarget {
  /** The names that these settings have in the survey. */
  readonly names: readonly string[]
}

interface RestorableSetting {
  /** null: the setting applies to all brokers. */
  readonly broker: number | null
  readonly key: string
  readonly value: string
  readonly name: string
}

/** The new deployment sets the listeners. A throttle belongs to an old reassignment. */
const SKIPPED_SETTING_PATTERN = /^(?:advertised\.)?listeners$|^listener\.security\.protocol\.map$|throttled\.rate$|^replica\.alter\.log\.dirs\.io\.max/

type BackedUpBrokerSettings = Pick<BackupMetadata, 'brokerSettings'>
const listSettingEntries = ({ brokerSettings }: BackedUpBrokerSettings) =>
  (brokerSettings ?? []).flatMap(({ broker, configs }) =>
    Object.entries(configs).map(([key, value]) => ({ broker, key, value, name: toBrokerSettingKey(broker, key, value) })),
  )

const listRestorableSettings = (saved: BackedUpBrokerSettings): readonly RestorableSetting[] =>
  listSettingEntries(saved).flatMap(({ value, ...rest }) => (value === null || SKIPPED_SETTING_PATTERN.test(rest.key) ? [] : [{ ...rest, value }]))

const describeSetting = ({ broker, key }: Pick<RestorableSetting, 'broker' | 'key'>): string =>
  `${key} of ${broker === null ? 'all brokers' : `broker ${broker}`}`

const getExistingSettings = ({ rights }: Survey): Known<ReadonlySet<string>> => (rights.known ? rights.value.settings : rights)

export const restoreBrokerSettings = (restore: RestoreContext): Step => {
  /** Settings that Kafka refused in this process. They do not delay the others. */
  const refused = new Map<string, string>()
  return act<BrokerSettingsTarget>({
    id: 'restore-broker-settings',
    title: 'Restore settings that were changed on running brokers',
    why: 'No deployment file has these settings.',
    effect: 'change',
    aspects: ['rights'],
    guards: [],
    budget: { expected: minutes(1), deadline: minutes(15) },
    resolve: async (world) => {
      const saved = await readChosenMetadata(restore, world, world.clock.deadline(minutes(10)))
      if (saved.brokerSettings === null) return { nothing: 'the backup has no broker settings: an older kdr made it' }
      const existing = getExistingSettings(await world.survey())
      if (!existing.known) return { nothing: `the settings of the brokers could not be read, so kdr changes none: ${existing.why}` }
      const names = listRestorableSettings(saved).flatMap(({ name }) => (existing.value.has(name) ? [] : [name]))
      return names.length === 0 ? { nothing: 'every setting is already there' } : { target: { names } }
    },
    preview: ({ names }, commands) => ({
      sentence: `set ${plural(names.length, 'broker setting')}`,
      changes: ['the brokers have their old settings'],
      commands: [commands.kafka('kafka-configs', ['--describe', '--entity-type', 'brokers'])],
    }),
    act: async (world, { names }, signal) => {
      refused.clear()
      const selected = new Set(names)
      const settings = listRestorableSettings(await readChosenMetadata(restore, world, signal)).filter(({ name }) => selected.has(name))
      // One request for each setting, because Kafka refuses a whole request for a single invalid value.
      for (const { broker, key, value, name } of settings) {
        try {
          await world.change.kafka.alterConfigs({ type: 'broker', name: broker === null ? '' : String(broker) }, { [key]: value }, signal)
        } catch (error) {
          signal.throwIfAborted()
          refused.set(name, `${describeSetting({ broker, key })}: ${errorMessage(error)}`)
        }
      }
    },
    expect: (now, { names }) =>
      projectAccessAndGroups(now, (rights) => ({
        ...rights,
        settings: mapKnown(rights.settings.known ? rights.settings : known(new Set<string>(), 'projected'), (all) => new Set([...all, ...names])),
      })),
    done: (now, { names }) => {
      const existing = getExistingSettings(now)
      if (!existing.known) return { state: 'unknown', detail: `the settings of the brokers could not be read: ${existing.why}` }
      const open = names.filter((name) => !existing.value.has(name) && !refused.has(name))
      if (open.length > 0) return { state: 'under-way', detail: `${open.length} of ${plural(names.length, 'setting')} not set yet` }
      const text = refused.size === 0 ? '' : `; NOT SET: ${joinTruncated([...refused.values()], 10)}`
      return { state: 'done', detail: `${plural(names.length - refused.size, 'setting')} restored${text}` }
    },
  })
}

/** Settings for the report: secrets, and those that Kafka refused. */
export const listUnrestoredSettings = (saved: BackupMetadata, now: Survey): readonly { readonly what: string; readonly why: string }[] => {
  const existing = getExistingSettings(now)
  return listSettingEntries(saved).flatMap((entry) => {
    if (SKIPPED_SETTING_PATTERN.test(entry.key) || (existing.known && existing.value.has(entry.name))) return []
    return [
      {
        what: describeSetting(entry),
        why: entry.value === null ? 'Kafka does not reveal secrets: set this one again' : 'it could not be set: the run shows why',
      },
    ]
  })
}
