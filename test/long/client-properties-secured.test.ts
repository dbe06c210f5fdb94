// Every form of client.properties, and the usual mistakes in TLS and permissions.
import { CLIENT_FORMS } from '../lab/client-forms.ts'
import { defineClientFormTests } from '../lab/client-properties.suite.ts'
import { defineConnectionMistakeTests } from '../lab/connection-mistakes.suite.ts'

defineConnectionMistakeTests(defineClientFormTests(CLIENT_FORMS))
