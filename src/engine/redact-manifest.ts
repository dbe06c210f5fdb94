// Hides the secrets in a Kubernetes manifest value by value. Redacted as one text, it would keep the passwords of its
// variables and lose the names of its Secrets, without which a resume cannot create it.

import { isPlainObject } from '../collections.ts'
import { LAST_APPLIED_ANNOTATION } from '../model/rebuild.ts'
import { REDACTED } from './redact.ts'

export const redactManifest = (json: string, redact: (text: string) => string, indent = 2): string => {
  const hide = (key: string, each: unknown): unknown => {
    if (typeof each === 'string')
      return key === LAST_APPLIED_ANNOTATION && each.startsWith('{') ? redactManifest(each, redact, 0) : redact(each)
    if (!isPlainObject(each) || typeof each['name'] !== 'string' || typeof each['value'] !== 'string') return each
    const variable = `${each['name']}=${each['value']}`
    return redact(variable) === variable ? each : { ...each, value: REDACTED }
  }
  return `${JSON.stringify(JSON.parse(json, hide), null, indent)}\n`
}
