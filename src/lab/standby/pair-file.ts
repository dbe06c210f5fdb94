// Reads `pair.json`, which ties the two labs of a failover drill together. The primary is `a`, and the standby is `b`.
// Each is a lab with its own folder, and both folders have the same `pair.json`.
import { existsSync, readFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import * as v from 'valibot'
import { errorMessage, usageError } from '../../errors.ts'
import { advise, kdr } from '../../model/advice.ts'
import { LAB_LOGIN, LAB_MIRROR, LAB_MIRROR_KINDS, type LabPair } from '../../model/lab.ts'
import { DEFAULT_PAIR_SETTINGS, MIRROR_POLICIES, type MirrorControl, type PairSettings } from '../../model/pair/pair.ts'

const LabPairSchema = v.object({
  primary: v.string(),
  standby: v.string(),
  mirror: v.picklist(LAB_MIRROR_KINDS),
  policy: v.picklist(MIRROR_POLICIES),
  brokers: v.number(),
  connect: v.nullable(v.string()),
  logins: v.object({ a: v.array(v.string()), b: v.array(v.string()) }),
})

const STANDBY_SUFFIX = '-standby'

export const toStandbyName = (primary: string): string => `${primary}${STANDBY_SUFFIX}`

export const getLabPairFile = (folder: string): string => join(folder, 'pair.json')

/**
 * Reads the pair of the lab in this folder, or returns null if it has none. Throws `state-file-invalid` (a usage
 * error).
 */
export const readLabPair = (folder: string): LabPair | null => {
  const file = getLabPairFile(folder)
  if (!existsSync(file)) return null
  try {
    return v.parse(LabPairSchema, JSON.parse(readFileSync(file, 'utf8')))
  } catch (cause) {
    const hint = advise`Remove the lab: ${kdr('lab', 'down', '--name', basename(folder))}`
    throw usageError(`${file} does not describe a pair of labs: ${errorMessage(cause)}`, hint, 'state-file-invalid')
  }
}

/**
 * Returns the settings that the section `pairs` of a configuration would have for this lab. The pair has the name of
 * its primary. `writeBlock` says how a failover keeps applications from writing to the idle cluster.
 */
export const toPairSettings = (pair: Pick<LabPair, 'primary' | 'standby' | 'mirror' | 'policy'>): PairSettings => {
  const { forward, reverse } = LAB_MIRROR
  const toControl = ({ service, connectors }: typeof forward | typeof reverse): MirrorControl =>
    pair.mirror === 'connect' ? { kind: 'connect', connectors } : { kind: 'service', name: service }
  return {
    ...DEFAULT_PAIR_SETTINGS,
    name: pair.primary,
    primary: { alias: forward.from, cluster: pair.primary },
    standby: { alias: forward.to, cluster: pair.standby },
    policy: pair.policy,
    forward: toControl(forward),
    reverse: toControl(reverse),
    writeBlock: { kind: 'acl', principals: [`User:${LAB_LOGIN.username}`] },
  }
}

/**
 * Lists the folder of a lab and that of the other lab of its pair, the standby first. It goes by the names of the
 * folders, because `pair.json` may be damaged.
 */
export const listPairFolders = (folder: string): readonly string[] => {
  const isPaired = (each: string) => existsSync(getLabPairFile(each))
  const [standby, name] = [toStandbyName(folder), basename(folder)]
  if (isPaired(standby) && isPaired(folder)) return [standby, folder]
  const primary = join(dirname(folder), name.slice(0, -STANDBY_SUFFIX.length))
  return name.endsWith(STANDBY_SUFFIX) && isPaired(folder) && isPaired(primary) ? [folder, primary] : [folder]
}

/** Returns whether the lab in this folder is the standby of another lab, which is then last in `listPairFolders`. */
export const isStandbyLab = (folder: string): boolean => listPairFolders(folder).at(-1) !== folder
