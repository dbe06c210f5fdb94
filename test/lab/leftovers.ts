// The nodes of a lab outlive the test that started them. So the runner keeps a list, for the case that it is stopped.
import { appendFileSync } from 'node:fs'

/** `labs`: the folder of the labs, in the temporary folder `home`. */
export const recordLabsFolder = (home: string, labs: string): void => {
  const list = process.env['KDR_TEST_LABS']
  if (list) appendFileSync(list, `${JSON.stringify({ home, labs })}\n`)
}
