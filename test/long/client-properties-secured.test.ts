// Every form of client.properties, and the usual mistakes in TLS and permissions.
import { CLIENT_FORMS } from '../lab/client-forms.ts'
import { defineClientFormTests } from '../lab/client-properties.suite.ts'
import { defineConnectionMistakeTests } from '../lab/connection-mistakes.suite.ts'
import { LOGIN_FORMS } from '../lab/login-forms.ts'

defineConnectionMistakeTests(defineClientFormTests([...CLIENT_FORMS, ...LOGIN_FORMS]))
