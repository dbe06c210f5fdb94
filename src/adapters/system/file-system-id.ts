// Identifies the file system of a folder, so that kdr can prove that two brokers share their free space. The id is the
// boot id of the kernel and the device number of the folder, which are the same in all containers of one machine.
import { readFile, stat } from 'node:fs/promises'
import { onCode } from '../../errors.ts'

const BOOT_ID_FILE = '/proc/sys/kernel/random/boot_id'
const MOUNTS_FILE = '/proc/self/mountinfo'

/** Matches the mounts on which each folder may have a space of its own: project quotas, and network file systems. */
const OWN_SPACE_MOUNT = 'prjquota| - (nfs|ceph|fuse|cifs|smb|lustre|gpfs|9p|virtiofs)'

/** Defines the shell function `file_system_id FOLDER`. It prints nothing if it cannot prove an id, and never fails. */
export const FILE_SYSTEM_ID_FUNCTION = `file_system_id() (
  read -r boot < ${BOOT_ID_FILE} && dev=$(stat -Lc %d "$1") || exit 0
  number="$((dev >> 8 & 4095)):$((dev & 255 | dev >> 12 & 1048320))"
  grep -Eq "^[0-9]+ [0-9]+ $number .*(${OWN_SPACE_MOUNT})" ${MOUNTS_FILE}
  [ $? != 1 ] || echo "$boot/$dev"
) 2> /dev/null
`

/** Finds the line that `file_system_id` has printed, and returns it as the field of a volume. */
export const parseFileSystemId = (output = ''): { readonly fileSystem?: string } => {
  const [fileSystem] = /^[0-9a-f-]+\/\d+$/m.exec(output) ?? []
  return fileSystem === undefined ? {} : { fileSystem }
}

/** Does the same as `file_system_id` for a folder on this machine. Throws if the folder cannot be read. */
export const readFileSystemId = async (path: string): Promise<{ readonly fileSystem?: string }> => {
  // Only Linux has these files.
  const readProc = (file: string) => readFile(file, 'utf8').catch(onCode('', 'ENOENT', 'EACCES'))
  const [{ dev }, boot, mounts] = await Promise.all([stat(path), readProc(BOOT_ID_FILE), readProc(MOUNTS_FILE)])
  const number = `${(dev >> 8) & 4095}:${(dev & 255) | ((dev >> 12) & 1048320)}`
  const hasOwnSpace = new RegExp(`^\\d+ \\d+ ${number} .*(${OWN_SPACE_MOUNT})`, 'm').test(mounts)
  return hasOwnSpace ? {} : { fileSystem: `${boot.trim()}/${dev}` }
}
