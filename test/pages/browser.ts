// A headless Chromium with a new profile and no update checks. Requests of a page are listed, and none leaves this
// machine.
import { accessSync, constants, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { pathToFileURL } from 'node:url'
import { type BrowserContext, chromium, type Page } from 'playwright-core'

const isExecutable = (file: string): boolean => {
  try {
    accessSync(file, constants.X_OK)
    return true
  } catch {
    return false
  }
}

const findOnPath = (name: string): string => {
  const found = (process.env['PATH'] ?? '')
    .split(path.delimiter)
    .map((folder) => path.join(folder, name))
    .find(isExecutable)
  if (found === undefined) throw new Error(`${name} is not on the PATH: apt-get install ${name}`)
  return found
}

const OFFLINE_FLAGS = [
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync',
  '--no-first-run',
]

interface OpenedPage {
  readonly page: Page
  /** Every request of the page, except for the page itself. */
  readonly requests: readonly string[]
  /** Script errors, console output, and violations of the page's content security policy. */
  readonly messages: readonly string[]
}

export interface TestBrowser {
  open(file: string, viewport: { readonly width: number; readonly scheme: 'light' | 'dark' }): Promise<OpenedPage>
  close(): Promise<void>
}

export const openBrowser = async (): Promise<TestBrowser> => {
  const profile = mkdtempSync(path.join(tmpdir(), 'kdr-chromium-'))
  const context: BrowserContext = await chromium.launchPersistentContext(profile, {
    executablePath: findOnPath('chromium'),
    // As root, Chromium refuses to start with its sandbox.
    chromiumSandbox: process.getuid?.() !== 0,
    args: OFFLINE_FLAGS,
    offline: true,
  })
  return {
    open: async (file, { width, scheme }) => {
      const page = await context.newPage()
      const [requests, messages]: [string[], string[]] = [[], []]
      const address = pathToFileURL(file).href
      page.on('request', (request) => {
        if (request.url() !== address && !request.url().startsWith('data:')) requests.push(request.url())
      })
      page.on('console', (message) => messages.push(message.text()))
      page.on('pageerror', (error) => messages.push(error.message))
      page.on('dialog', (dialog) => {
        messages.push(`dialog: ${dialog.message()}`)
        void dialog.dismiss()
      })
      await page.setViewportSize({ width, height: 900 })
      await page.emulateMedia({ colorScheme: scheme })
      await page.goto(address)
      return { page, requests, messages }
    },
    close: async () => {
      await context.close()
      rmSync(profile, { recursive: true, force: true })
    },
  }
}
