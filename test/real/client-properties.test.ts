// A few forms of client.properties. The long tests have all.
import { CLIENT_FORMS } from '../lab/client-forms.ts'
import { defineClientFormTests } from '../lab/client-properties.suite.ts'
import { LOGIN_FORMS } from '../lab/login-forms.ts'

defineClientFormTests([...CLIENT_FORMS, ...LOGIN_FORMS].filter(({ inCi }) => inCi))
