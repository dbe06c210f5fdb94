// A lab with a standby is two labs. The folder of each has the same `pair.json`, which names both.
import { existsSync, readFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import * as v from 'valibot'
import { errorMessage, usageError } from '../../errors.ts'
import { LAB_MIRROR_KINDS, LAB_MIRROR_POLICIES, type LabPair } from '../../model/lab.ts'

const LabPairSchema = v.object({
  primary: v.string(),
  standby: v.string(),
  mirror: v.picklist(LAB_MIRROR_KINDS),
  policy: v.picklist(LAB_MIRROR_POLICIES),
  brokers: v.number(),
  connect: v.nullable(v.string()),
  logins: v.object({ a: v.array(v.string()), b: v.array(v.string()) }),
})

const STANDBY_SUFFIX = '-standby'

export const toStandbyName = (primary: string): string => `${primary}${STANDBY_SUFFIX}`

export const getLabPairFile = (folder: string): string => join(folder, 'pair.json')

/** null: the lab in this folder has no pair. Throws `state-file-invalid`, exit usage. */
export const readLabPair = (folder: string): LabPair | null => {
  const file = getLabPairFile(folder)
  if (!existsSync(file)) return null
  try {
    return v.parse(LabPairSchema, JSON.parse(readFileSync(file, 'utf8')))
  } catch (cause) {
    const hint = `Remove the lab: kdr lab down --name ${basename(folder)}`
    throw usageError(`${file} does not describe a pair of labs: ${errorMessage(cause)}`, hint, 'state-file-invalid')
  }
}

/** The folder of a lab, and that of the other lab of its pair; the standby first. Reads no file: it may be damaged. */
export const listPairFolders = (folder: string): readonly string[] => {
  const isPaired = (each: string) => existsSync(getLabPairFile(each))
  const [standby, name] = [toStandbyName(folder), basename(folder)]
  if (isPaired(standby) && isPaired(folder)) return [standby, folder]
  const primary = join(dirname(folder), name.slice(0, -STANDBY_SUFFIX.length))
  return name.endsWith(STANDBY_SUFFIX) && isPaired(folder) && isPaired(primary) ? [folder, primary] : [folder]
}

/** Whether the lab in this folder is the standby of another lab. */
export const isStandbyLab = (folder: string): boolean => listPairFolders(folder).at(-1) !== folder
