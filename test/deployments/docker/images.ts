// Builds the stand-ins for the vendors' images on the lab's image. Each has this machine's kcat, as the other client.
import { copyFileSync, cpSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { homedir, tmpdir } from 'node:os'
import path from 'node:path'
import { runProgramOrThrow } from '../../../src/adapters/system/programs.ts'
import { ensureKafkaImage, ensureProgramsImage } from '../../../src/lab/docker/images.ts'
import { KAFKA_RELEASES } from '../../../src/lab/versions.ts'
import type { LabVersion } from '../../../src/model/lab.ts'
import { openTestEngine } from '../../docker/harness.ts'

export type Vendor = 'confluent' | 'apache' | 'bitnami' | 'unknown'

export const KCAT = ['env', 'LD_LIBRARY_PATH=/opt/kcat', '/opt/kcat/kcat']

export const docker = (...args: readonly string[]): Promise<string> => runProgramOrThrow('docker', args, {})

const ensureLabImage = (ensure: typeof ensureKafkaImage, kafka: LabVersion): Promise<string> => {
  const engine = openTestEngine()
  return ensure(engine, {
    kafka,
    release: KAFKA_RELEASES[kafka],
    cache: path.join(process.env['XDG_CACHE_HOME'] ?? path.join(homedir(), '.cache'), 'kdr'),
    kafkaHome: null,
    with: [],
    progress: () => {},
    signal: new AbortController().signal,
  }).finally(() => engine.close())
}

const copyKcat = async (folder: string): Promise<void> => {
  const listing = await runProgramOrThrow('sh', ['-c', 'command -v kcat && ldd "$(command -v kcat)"'], {})
  mkdirSync(folder)
  for (const file of listing.match(/\/\S+/g) ?? []) copyFileSync(file, path.join(folder, path.basename(file)))
}

/** Docker's layer cache makes every build after the first one quick. */
export const buildVendorImage = async (vendor: Vendor, kafka: LabVersion): Promise<string> => {
  const image = `kdr-corpus/${vendor}:${kafka}`
  const base = `BASE=${await ensureLabImage(ensureKafkaImage, kafka)}`
  const context = mkdtempSync(path.join(tmpdir(), 'kdr-corpus-image-'))
  try {
    cpSync(path.join(import.meta.dirname, 'image'), context, { recursive: true })
    await copyKcat(path.join(context, 'kcat'))
    await docker('build', '--quiet', '--build-arg', base, '--target', vendor, '--tag', image, context)
    return image
  } finally {
    rmSync(context, { recursive: true, force: true })
  }
}

export const buildRegistryImage = async (kafka: LabVersion): Promise<string> =>
  process.env['KDR_SCHEMA_REGISTRY_IMAGE'] || ensureLabImage(ensureProgramsImage, kafka)
