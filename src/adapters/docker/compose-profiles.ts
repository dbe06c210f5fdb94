// Makes Compose show and start the services of all profiles. Compose hides a service unless its profile is enabled.
// Enabling all profiles at once does not always work: two variants of a service may share a container name, and an
// unused profile may lack its env_file.
import { unlessAborted } from '../../errors.ts'

interface ProfiledService {
  readonly service: string
  readonly profiles: readonly string[]
  readonly isEnabled: boolean
  readonly dependsOn: readonly { readonly service: string; readonly required: boolean }[]
}

export interface ProfileServices<Service = ProfiledService> {
  readonly services: readonly Service[]
  /** True if the files are valid with all profiles enabled. */
  readonly canEnableAll: boolean
}

const ALL_PROFILES = ['--profile', '*']
const PRINT_CONFIG = ['config', '--format', 'json']

/**
 * Reads the services of all profiles, and omits a profile that compose cannot read. `run` calls compose with these
 * arguments. Throws compose's error if the files are invalid both with all profiles and without any.
 */
export const readAllProfiles = async <Service extends ProfiledService>(
  run: (args: readonly string[]) => Promise<string>,
  parse: (config: string) => readonly Service[],
  signal: AbortSignal,
): Promise<ProfileServices<Service>> => {
  const tryToRead = (args: readonly string[]) =>
    run(args).then(
      parse,
      unlessAborted(signal, () => null),
    )

  const all = await tryToRead([...ALL_PROFILES, ...PRINT_CONFIG])
  if (all?.every(({ profiles }) => profiles.length === 0)) return { services: all, canEnableAll: true }

  const enabled = all === null ? parse(await run(PRINT_CONFIG)) : ((await tryToRead(PRINT_CONFIG)) ?? [])
  const found = [...enabled.map((each) => ({ ...each, isEnabled: true })), ...(all ?? [])]
  // Compose cannot read all profiles together, so each is read by itself.
  if (all === null)
    for (const profile of (await run(['config', '--profiles'])).split('\n').filter(Boolean))
      found.push(...((await tryToRead(['--profile', profile, ...PRINT_CONFIG, '--no-consistency'])) ?? []))

  // Of several entries for a service, the first is kept, because only that one may have `isEnabled`.
  const services = found.filter((each) => found.find(({ service }) => service === each.service) === each)
  return { services, canEnableAll: all !== null }
}

/**
 * Returns the `--profile` options that Compose needs to start these services. They must also cover the services'
 * dependencies, which Compose looks up even with `--no-deps`.
 */
export const listProfileArgs = (
  { services, canEnableAll }: ProfileServices,
  names: readonly string[],
): readonly string[] => {
  if (canEnableAll) return services.some(({ profiles }) => profiles.length > 0) ? ALL_PROFILES : []

  const wanted = services.filter(({ service }) => names.includes(service))
  if (wanted.every(({ isEnabled }) => isEnabled)) return []

  // A profile enables all its services, and each of them may require a service of a further profile.
  const enabled = new Set<string>()
  const isOn = ({ profiles }: ProfiledService) => profiles.length === 0 || profiles.some((each) => enabled.has(each))
  const isRequired = ({ service }: ProfiledService) =>
    services.some((other) => isOn(other) && other.dependsOn.some((each) => each.required && each.service === service))
  for (;;) {
    const [profile] =
      services.find((each) => !isOn(each) && (wanted.includes(each) || isRequired(each)))?.profiles ?? []
    if (profile === undefined) return [...enabled].flatMap((each) => ['--profile', each])
    enabled.add(profile)
  }
}
