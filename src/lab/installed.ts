// Where kdr is installed. Labs use what is shipped beside the code: deployments, recipes of images, and kdr's own
// programs.
import { join } from 'node:path'

/** This file is two folders deep in the source, and so is every file of the bundle that has it. */
const PACKAGE_ROOT = join(import.meta.dirname, '..', '..')

export const INSTALL_PATHS = {
  root: PACKAGE_ROOT,
  deploy: join(PACKAGE_ROOT, 'deploy'),
  programs: join(PACKAGE_ROOT, 'dist', 'lab'),
} as const
