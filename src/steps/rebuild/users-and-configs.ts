// The tasks that restore two things which no deployment file has: SCRAM users, and broker settings that were changed at
// run time. The users' passwords come from kdr's configuration: Kafka does not reveal them, so no backup has them.

import type { BackupMetadata } from '../../backup/format/manifest.ts'
import { listBackedUpSettings } from '../../backup/read/backup-inventory.ts'
import type { Task } from '../../engine/task.ts'
import { errorMessage } from '../../errors.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { toScramUserKey } from '../../model/contents.ts'
import { describeBrokerSetting } from '../../model/inventory/describe.ts'
import type { Known } from '../../model/known.ts'
import { onRefusal } from '../../model/missed-answers.ts'
import type { NewScramCredential } from '../../ports/kafka-backup.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { plural } from '../../units.ts'
import { getAccessPart, type RestoreContext, readChosenMetadata, surveyAccess } from '../restore/context.ts'
import { buildCreateMissingTask, type MissingNamesTarget } from '../restore/permissions.ts'

/**
 * Returns the password of a SCRAM user, or unknown if the configuration has none. Passwords are looked up only when
 * they are needed, so that none gets into the journal.
 */
export type ScramPasswordLookup = (user: string) => Known<string>

interface RestoreUsersTarget extends MissingNamesTarget {
  /** The users that kdr cannot create, each with the reason. */
  readonly without: readonly string[]
}

/** A "login" is the credential of one user for one mechanism. `name` is its key in a survey. */
type MissingScramCredential = Omit<NewScramCredential, 'password'> & { readonly name: string }

const listMissingLogins = (
  { scramUsers }: Pick<BackupMetadata, 'scramUsers'>,
  existing: ReadonlySet<string>,
): readonly MissingScramCredential[] =>
  scramUsers
    .flatMap(({ user, mechanisms }) => mechanisms.map((each) => ({ user, ...each, name: toScramUserKey(user, each) })))
    .filter(({ name }) => !existing.has(name))

const describeLoginCreation = ({ names, without }: RestoreUsersTarget): string => {
  const creation = `create ${plural(names.length, 'SCRAM login')}`
  return without.length === 0 ? creation : `${creation}; NOT CREATED: ${without.join('; ')}`
}

export const restoreScramUsers = (restore: RestoreContext, getPassword: ScramPasswordLookup): Task =>
  createMissingUsers((world, signal) => readChosenMetadata(restore, world, signal), getPassword)

export const createMissingUsers = (
  read: (world: ReadWorld, signal?: AbortSignal) => Promise<Pick<BackupMetadata, 'scramUsers'>>,
  getPassword: ScramPasswordLookup,
): Task => {
  /** The users that Kafka has refused in this process. kdr still creates the others. */
  const refused = new Map<string, string>()
  return buildCreateMissingTask<RestoreUsersTarget>('users', {
    id: 'restore-users',
    title: 'Create the SCRAM users',
    why:
      'Applications cannot log in without them. ' +
      'Their passwords come from the configuration, because Kafka does not reveal them.',
    resolve: async (world) => {
      const existing = getAccessPart(await surveyAccess(world, 'users'), 'users')
      if (!existing.known)
        return {
          nothing: `SCRAM users could not be read, so kdr creates none: ${existing.why}`,
          warning: 'followed-up',
        }
      const missing = listMissingLogins(await read(world), existing.value)
      if (missing.length === 0) return { nothing: 'every SCRAM user already exists' }

      const passwords = missing.map(({ user }) => ({ user, password: getPassword(user) }))
      const withoutPassword = new Map(
        passwords.flatMap(({ user, password }) =>
          password.known ? [] : [[user, `${user}: ${password.why}`] as const],
        ),
      )
      const names = missing.filter(({ user }) => !withoutPassword.has(user)).map(({ name }) => name)
      const reasons = [...withoutPassword.values()]
      return names.length === 0
        ? { nothing: `NOT CREATED: ${reasons.join('; ')}`, warning: 'followed-up' }
        : { target: { names, without: reasons } }
    },
    preview: (target, commands) => ({
      sentence: describeLoginCreation(target),
      outcome: 'these users can log in again',
      commands: [commands.kafka('kafka-configs', ['--describe', '--entity-type', 'users'])],
    }),
    act: async (world, { names }, signal) => {
      refused.clear()
      const selected = new Set(names)
      // With an empty set of existing logins, this lists all logins of the backup.
      for (const { name, ...login } of listMissingLogins(await read(world, signal), new Set())) {
        if (!selected.has(name)) continue
        const password = getPassword(login.user)
        const problem = password.known
          ? await world.change.restore
              .setScramUser({ ...login, password: password.value }, signal)
              .catch(onRefusal(signal, errorMessage))
          : password.why
        if (typeof problem === 'string') refused.set(name, `${login.user}: ${problem}`)
      }
    },
    done: (existing, { names, without }) => {
      if (!existing.known) return { state: 'unknown', detail: `SCRAM users could not be read: ${existing.why}` }
      const pending = names.filter((name) => !existing.value.has(name) && !refused.has(name))
      if (pending.length > 0)
        return { state: 'not-started', detail: `${pending.length} of ${plural(names.length, 'SCRAM login')} missing` }
      const problems = [...without, ...refused.values()]
      const notCreated = problems.length === 0 ? '' : `; NOT CREATED: ${joinTruncated(problems, 10)}`
      return {
        state: 'done',
        detail: `${plural(names.length - refused.size, 'SCRAM login')} created${notCreated}`,
        warning: problems.length > 0 && 'followed-up',
      }
    },
  })
}

export const restoreBrokerSettings = (restore: RestoreContext): Task => {
  /** The settings that Kafka has refused in this process. kdr still sets the others. */
  const refused = new Map<string, string>()
  return buildCreateMissingTask<MissingNamesTarget>('settings', {
    id: 'restore-broker-settings',
    title: 'Restore settings that were changed on running brokers',
    why: 'No deployment file has these settings.',
    resolve: async (world) => {
      const metadata = await readChosenMetadata(restore, world)
      if (metadata.brokerSettings === null)
        return { nothing: 'the backup has no broker settings: an older kdr made it' }
      const existing = getAccessPart(await surveyAccess(world, 'settings'), 'settings')
      if (!existing.known)
        return {
          nothing: `the settings of the brokers could not be read, so kdr changes none: ${existing.why}`,
          warning: 'followed-up',
        }
      const names = listBackedUpSettings(metadata).flatMap(({ name, value }) =>
        value === null || existing.value.has(name) ? [] : [name],
      )
      return names.length === 0 ? { nothing: 'every setting is already there' } : { target: { names } }
    },
    preview: ({ names }, commands) => ({
      sentence: `set ${plural(names.length, 'broker setting')}`,
      outcome: 'the brokers have their old settings',
      commands: [commands.kafka('kafka-configs', ['--describe', '--entity-type', 'brokers'])],
    }),
    act: async (world, { names }, signal) => {
      refused.clear()
      const selected = new Set(names)
      // One request for each setting, because Kafka refuses a whole request for a single invalid value.
      const settings = listBackedUpSettings(await readChosenMetadata(restore, world, signal))
      for (const { broker, key, value, name } of settings) {
        if (value === null || !selected.has(name)) continue
        const onRefused = onRefusal(signal, (error) =>
          refused.set(name, `${describeBrokerSetting(key, broker)}: ${errorMessage(error)}`),
        )
        await world.change.kafka
          .alterConfigs({ type: 'broker', name: String(broker ?? '') }, { [key]: value }, signal)
          .catch(onRefused)
      }
    },
    done: (existing, { names }) => {
      if (!existing.known)
        return { state: 'unknown', detail: `the settings of the brokers could not be read: ${existing.why}` }
      const pending = names.filter((name) => !existing.value.has(name) && !refused.has(name))
      if (pending.length > 0)
        return { state: 'not-started', detail: `${pending.length} of ${plural(names.length, 'setting')} not set yet` }
      const notSet = refused.size === 0 ? '' : `; NOT SET: ${joinTruncated([...refused.values()], 10)}`
      return {
        state: 'done',
        detail: `${plural(names.length - refused.size, 'setting')} restored${notSet}`,
        warning: refused.size > 0 && 'followed-up',
      }
    },
  })
}
