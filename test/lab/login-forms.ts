// The forms of client.properties whose login needs another server: Kerberos and OAuth.
import { existsSync, readdirSync } from 'node:fs'
import { type KeyFiles, STORE_PASSWORD } from '../helpers/key-files.ts'
import { type ClientForm, KCAT, trustRoot, writeTruststore } from './client-forms.ts'
import {
  CLIENT_SECRET,
  findKerberosObstacle,
  KERBEROS_MODULE,
  kerberosEnv,
  OAUTH_MODULE,
  runKinit,
  withKdc,
  withTokenServer,
} from './login-servers.ts'

const KERBEROS = { extension: withKdc, obstacle: findKerberosObstacle() }

/** Where Debian has the mechanisms that kcat loads. */
const hasKcatKerberos = (): boolean =>
  existsSync('/usr/lib') && readdirSync('/usr/lib').some((name) => existsSync(`/usr/lib/${name}/sasl2/libgssapiv2.so`))

const useKrb5Conf = ({ file }: KeyFiles): string => `-Djava.security.krb5.conf=${file('krb5.conf')}`

export const keytabLogin = ({ file }: KeyFiles, keytab = 'kdr.keytab', principal = 'kdr'): readonly string[] => [
  'sasl.mechanism=GSSAPI',
  'sasl.kerberos.service.name=kafka',
  `sasl.jaas.config=${KERBEROS_MODULE} required useKeyTab=true storeKey=true keyTab="${file(keytab)}" principal="${principal}@KDR.TEST";`,
]

export const oauthLogin = (keys: KeyFiles, client: string, options = trustRoot(keys)): readonly string[] => {
  const all = [`clientId=${client}`, `clientSecret=${CLIENT_SECRET}`, ...options]
  return [
    'sasl.mechanism=OAUTHBEARER',
    'sasl.login.callback.handler.class=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler',
    `sasl.oauthbearer.token.endpoint.url=${keys.read('token.url')}`,
    `sasl.jaas.config=${OAUTH_MODULE} required ${all.map((option) => `${option.replace('=', '="')}"`).join(' ')};`,
  ]
}

export const LOGIN_FORMS: readonly ClientForm[] = [
  {
    name: 'Kerberos by keytab, with the krb5.conf of KAFKA_OPTS',
    listener: 'KERBEROSTLS',
    ...KERBEROS,
    inCi: true,
    lines: (keys) => [...trustRoot(keys), ...keytabLogin(keys)],
    env: (keys) => ({ KAFKA_OPTS: useKrb5Conf(keys) }),
  },
  {
    name: 'Kerberos by ticket, as the default mechanism',
    listener: 'KERBEROS',
    ...KERBEROS,
    lines: (keys) => {
      runKinit(keys, 'ticket')
      return ['sasl.kerberos.service.name=kafka', `sasl.jaas.config=${KERBEROS_MODULE} required useTicketCache=true;`]
    },
    env: (keys) => ({ ...kerberosEnv(keys, 'ticket'), KAFKA_OPTS: useKrb5Conf(keys) }),
  },
  {
    name: 'Kerberos in a JAAS file, with a ticket cache of its own',
    listener: 'KERBEROS',
    ...KERBEROS,
    lines: () => [],
    env: (keys) => {
      runKinit(keys, 'own-ticket')
      const options = `useTicketCache=true ticketCache="${keys.file('own-ticket')}" serviceName=kafka`
      const jaas = keys.write('kerberos.conf', `KafkaClient {\n  ${KERBEROS_MODULE} required\n  ${options};\n};\n`)
      return { KAFKA_OPTS: `${useKrb5Conf(keys)} -Djava.security.auth.login.config=${jaas}` }
    },
  },
  {
    name: 'Kerberos for librdkafka',
    listener: 'KERBEROS',
    ...KERBEROS,
    librdkafka: true,
    obstacle:
      KERBEROS.obstacle ?? KCAT.obstacle ?? (hasKcatKerberos() ? null : 'libsasl2-modules-gssapi-mit is missing'),
    lines: ({ file }) => [
      'sasl.mechanisms=GSSAPI',
      `sasl.kerberos.keytab=${file('kdr.keytab')}`,
      'sasl.kerberos.principal=kdr',
    ],
    env: (keys) => kerberosEnv(keys, 'kcat-ticket'),
  },
  {
    name: 'OAuth, with a truststore for the token server',
    listener: 'OAUTH',
    extension: withTokenServer,
    lines: (keys) =>
      oauthLogin(keys, 'kdr', [
        `ssl.truststore.location=${writeTruststore(keys, 'token-server.jks', '-storetype JKS')}`,
        `ssl.truststore.password=${STORE_PASSWORD}`,
      ]),
    env: ({ read }) => ({ KAFKA_OPTS: `-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=${read('token.url')}` }),
  },
]
