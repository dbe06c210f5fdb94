// Says where kdr is installed. Labs use files that are shipped beside the code: deployments, the scripts that build
// images, and kdr's own registry and application.
import { join } from 'node:path'

/**
 * The root of the package. It is two folders up, both from this source file and from the built file that contains it.
 */
const PACKAGE_ROOT = join(import.meta.dirname, '..', '..')

export const INSTALL_PATHS = {
  root: PACKAGE_ROOT,
  deploy: join(PACKAGE_ROOT, 'deploy'),
  programs: join(PACKAGE_ROOT, 'dist', 'lab'),
} as const
