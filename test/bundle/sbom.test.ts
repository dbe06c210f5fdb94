// The list of bundled packages, for scanners, and their licences.
import { readFileSync } from 'node:fs'
import { expect, it } from 'vitest'

const readJson = (file: string) => JSON.parse(readFileSync(new URL(`../../${file}`, import.meta.url), 'utf8'))

it('lists each bundled or native package once in the SBOM, in its locked version, and lists no build tool', () => {
  const purls: string[] = readJson('dist/sbom.cdx.json').components.map(({ purl }: { purl: string }) => purl)
  const { packages } = readJson('package-lock.json')
  const { dependencies, optionalDependencies } = readJson('package.json')
  const native = [...Object.keys({ ...dependencies, ...optionalDependencies }), '@node-rs/crc32-linux-x64-gnu']
  for (const name of ['node-forge', 'tar', 'ws', '@aws-sdk/client-s3', ...native])
    expect(purls).toContain(`pkg:npm/${name.replace('@', '%40')}@${packages[`node_modules/${name}`].version}`)
  expect(new Set(purls).size).toBe(purls.length)
  expect(purls.filter((purl) => /\/(vitest|esbuild)@/.test(purl))).toEqual([])
})

it('pins the native packages, so that an installed kdr has the versions that the SBOM lists', () => {
  const { packages } = readJson('package-lock.json')
  for (const [name, version] of Object.entries(readJson('package.json').dependencies))
    expect(version, name).toBe(packages[`node_modules/${name}`].version)
})

it('ships the permission notice of every MIT or ISC package, and bundles no GPL package', () => {
  const notices = readFileSync(new URL('../../dist/THIRD-PARTY.txt', import.meta.url), 'utf8').split(
    /^(?=\S+ \d\S+ \(.+\)$)/m,
  )
  const permissive = notices.filter((text) => /^.*\((MIT|ISC)\)\n/.test(text))
  expect(permissive.length).toBeGreaterThan(100)
  expect(permissive.filter((text) => !/permission\s+notice/.test(text))).toEqual([])
  expect(JSON.stringify(readJson('dist/sbom.cdx.json'))).not.toMatch(/GPL|"BSD"/)
})
