// Every form of client.properties.
import { CLIENT_FORMS } from '../lab/client-forms.ts'
import { defineClientFormTests } from '../lab/client-properties.suite.ts'

defineClientFormTests(CLIENT_FORMS)
