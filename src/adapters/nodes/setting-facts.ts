// Turns the image, variables, command and settings files of a container into the facts by which kdr compares a
// deployment with its files. Docker and Kubernetes both use it.
import { type DeploymentFact, toSettingFact } from '../../model/deployment-facts.ts'
import { parseSettingsFile } from './properties.ts'

/** Docker's client adds the proxies to a container, and the tool Reloader adds its variables to a workload. */
const INJECTED_VARIABLE_PATTERN = /^(?:(?:https?|ftp|no|all)_proxy|STAKATER_\w+)$/i

/** An empty variable counts as not set, as it does for the start scripts of the images. */
export const toVariableFacts = (
  variables: Iterable<readonly [string, string]>,
  source?: string,
): readonly DeploymentFact[] =>
  [...new Map(variables)]
    .filter(([name, value]) => value !== '' && !INJECTED_VARIABLE_PATTERN.test(name))
    .map(([name, value]) => toSettingFact(name, value, source))

/** The default registry and the default tag are left out. */
export const toImageFact = (image: string, name = 'image'): DeploymentFact => ({
  name,
  value: image.replace(/^(?:index\.)?docker\.io\/(?:library\/)?/, '').replace(/:latest$/, ''),
})

/** Only words of this form are taken for keys, because any other word of a script could be a secret. */
const PROPERTY_KEY_PATTERN =
  /^(?:[a-z][\w-]*(?:\.[\w-]+)+|listeners|data(?:Log)?Dir|(?:secureC|c)lientPort|tickTime|(?:init|sync)Limit|maxClientCnxns)$/
const SERVER_KEY_PATTERN =
  /^(?:process\.roles|log\.dirs?|(?:broker|node)\.id|(?:advertised\.)?listeners|zookeeper\.connect|dataDir)$/

export const SETTINGS_FILE_NAMES = ['server.properties', 'zoo.cfg']

/**
 * Returns the settings in a properties file, or in a script that writes one. Other files give none, such as those of
 * logging or of users.
 */
export const toFileFacts = (path: string, text: string): readonly DeploymentFact[] => {
  const settings = [...parseSettingsFile(text)].filter(([key, value]) => PROPERTY_KEY_PATTERN.test(key) && value !== '')
  const isOfServer =
    SETTINGS_FILE_NAMES.some((name) => path.endsWith(`/${name}`)) ||
    settings.some(([key]) => SERVER_KEY_PATTERN.test(key))
  return isOfServer ? settings.map(([key, value]) => toSettingFact(key, value.trim(), path)) : []
}

const COMMAND_SETTING_PATTERN =
  /(?:--override[= ]+["']?([\w.-]+)|\b((?:KAFKA|ZOO|ZOOKEEPER)_[A-Z\d_]+))=("[^"]*"|'[^']*'|[^\s;&|"']+)/g

/** Returns the settings that a command has: overrides, the variables that it sets, and a file that it writes. */
export const toCommandFacts = (words: readonly string[], owner = 'the command'): readonly DeploymentFact[] => {
  const assigned = Array.from(words.join(' ').matchAll(COMMAND_SETTING_PATTERN), ([, key, variable, value = '']) =>
    toSettingFact(key ?? variable ?? '', value.replace(/^(["'])(.*)\1$/s, '$2')),
  )
  const written = words.filter((word) => word.includes('\n')).flatMap((script) => toFileFacts('', script))
  // An override may have spaces, as a line of JAAS has. Such a value is compared whole.
  const whole = words.flatMap((word, at) => {
    const [, key, value] = (words[at - 1] === '--override' && /^([\w.-]+)=(.+)$/s.exec(word)) || []
    return key === undefined || value === undefined ? [] : toSettingFact(key, value)
  })
  const facts = [...written, ...assigned, ...whole].map(({ source: _, name, ...fact }) => ({
    ...fact,
    name: `${name} in ${owner}`,
  }))
  return [...new Map(facts.map((fact) => [fact.name, fact])).values()]
}
