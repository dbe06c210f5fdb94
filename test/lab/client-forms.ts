// The forms of client.properties that companies have. client-properties.suite.ts proves each with the tool that it is
// written for, then runs kdr with it.
import { mkdirSync } from 'node:fs'
import { findProgram } from '../../src/adapters/system/programs.ts'
import { KEY_PASSWORD, type KeyFiles, STORE_PASSWORD } from '../helpers/key-files.ts'
import { LOGIN_PASSWORD, type NodeExtension, PLAIN_MODULE, SCRAM_MODULE } from './secured-node.ts'

export interface ClientForm {
  readonly name: string
  /** A listener of the secured node. The file gets its address and its protocol. */
  readonly listener: string
  /** Writes the files of this form, and returns the other lines. */
  readonly lines: (keys: KeyFiles) => readonly string[]
  /** For Kafka's tool and for kdr. Called after `lines`. */
  readonly env?: (keys: KeyFiles) => Readonly<Record<string, string>>
  /** Forms with the same extension share it. */
  readonly extension?: NodeExtension
  /** Why it cannot run on this machine; null: it can. */
  readonly obstacle?: string | null
  /** In librdkafka's spelling, which kcat proves. */
  readonly librdkafka?: true
  /** Also in CI; the long tests run all. */
  readonly inCi?: true
}

const store = (kind: 'trust' | 'key', file: string, type?: string, password = STORE_PASSWORD): readonly string[] => [
  `ssl.${kind}store.location=${file}`,
  ...(type === undefined ? [] : [`ssl.${kind}store.type=${type}`]),
  ...(type === 'PEM' ? [] : [`ssl.${kind}store.password=${password}`]),
]

export const trustRoot = ({ file }: KeyFiles): readonly string[] => store('trust', file('root.pem'), 'PEM')

export const writeTruststore = (keys: KeyFiles, name: string, options: string, certificate = 'root.pem'): string => {
  keys.keytool(`-importcert -file ${certificate} -keystore ${name} -storepass ${STORE_PASSWORD} ${options}`)
  return keys.file(name)
}

const writeKeystore = (keys: KeyFiles, name: string, options: string, owner = 'kdr'): string => {
  const source = `-srckeystore ${keys.exportPkcs12('source.p12', owner)} -srcstorepass ${STORE_PASSWORD} -srcalias kdr`
  keys.keytool(`-importkeystore ${source} -destkeystore ${name} -deststorepass ${STORE_PASSWORD} ${options}`)
  return keys.file(name)
}

const encryptKey = (keys: KeyFiles, cipher: string): string => {
  keys.openssl(`pkcs8 -topk8 ${cipher} -in kdr.key -out locked.key -passout pass:${KEY_PASSWORD}`)
  return keys.read('locked.key')
}

const toOneValue = (pem: string): string => pem.trim().replaceAll('\n', '\\n\\\n  ')

export const scramLogin = (password = LOGIN_PASSWORD, user = 'kdr'): readonly string[] => [
  'sasl.mechanism=SCRAM-SHA-512',
  `sasl.jaas.config=${SCRAM_MODULE} required username="${user}" password="${password}";`,
]

const provider = (name: string, kind: string): readonly string[] => [
  `config.providers=${name}`,
  `config.providers.${name}.class=org.apache.kafka.common.config.provider.${kind}ConfigProvider`,
]

const placeholder = (...parts: readonly string[]): string => `\${${parts.join(':')}}`

const LEGACY = '-J-Dkeystore.pkcs12.legacy'
export const KCAT = {
  librdkafka: true,
  obstacle: findProgram('kcat', (process.env['PATH'] ?? '').split(':')) === null ? 'kcat is not installed' : null,
} as const

export const CLIENT_FORMS: readonly ClientForm[] = [
  {
    name: 'JKS, the key with a password of its own',
    listener: 'MTLS',
    inCi: true,
    lines: (keys) => [
      ...store('trust', writeTruststore(keys, 'trust.jks', '-storetype JKS')),
      ...store('key', writeKeystore(keys, 'key.jks', `-deststoretype JKS -destkeypass ${KEY_PASSWORD}`)),
      `ssl.key.password=${KEY_PASSWORD}`,
    ],
  },
  {
    name: 'JKS with an EC key, and a truststore of only the issuing authority, without its password',
    listener: 'MTLS',
    lines: (keys) => [
      `ssl.truststore.location=${writeTruststore(keys, 'issuing.jks', '-storetype JKS', 'issuing.pem')}`,
      ...store('key', writeKeystore(keys, 'ec.jks', '-deststoretype JKS', 'kdr-ec')),
    ],
  },
  {
    name: 'PKCS12 by keytool, the truststore with the name and the type of JKS',
    listener: 'MTLS',
    lines: (keys) => [
      ...store('trust', writeTruststore(keys, 'really-p12.jks', '-storetype PKCS12'), 'JKS'),
      ...store('key', writeKeystore(keys, 'key.p12', '-deststoretype PKCS12'), 'PKCS12'),
    ],
  },
  {
    name: 'PKCS12 as Java 8 wrote it, with RC2 and triple DES',
    listener: 'MTLS',
    lines: (keys) => [
      ...store('trust', writeTruststore(keys, 'legacy-trust.p12', `-storetype PKCS12 ${LEGACY}`), 'PKCS12'),
      ...store('key', writeKeystore(keys, 'legacy.p12', `-deststoretype PKCS12 ${LEGACY}`), 'PKCS12'),
    ],
  },
  {
    name: 'PKCS12 by OpenSSL with an EC key, by a relative path',
    listener: 'MTLS',
    lines: (keys) => {
      keys.exportPkcs12('openssl.p12', 'kdr-ec')
      return [...trustRoot(keys), ...store('key', 'openssl.p12', 'PKCS12')]
    },
  },
  {
    name: 'a PEM file with an encrypted key',
    listener: 'MTLS',
    lines: (keys) => [
      ...trustRoot(keys),
      ...store(
        'key',
        keys.write('both.pem', encryptKey(keys, '-v1 PBE-SHA1-3DES') + keys.read('kdr.chain.pem')),
        'PEM',
      ),
      `ssl.key.password=${KEY_PASSWORD}`,
    ],
  },
  {
    name: 'PEM in the file itself',
    listener: 'MTLS',
    lines: ({ read }) => [
      'ssl.truststore.type=PEM',
      `ssl.truststore.certificates=${toOneValue(read('root.pem'))}`,
      'ssl.keystore.type=PEM',
      `ssl.keystore.key=${toOneValue(read('kdr.key'))}`,
      `ssl.keystore.certificate.chain=${toOneValue(read('kdr.chain.pem'))}`,
    ],
  },
  {
    name: 'the truststore in KAFKA_OPTS',
    listener: 'TLS',
    lines: () => [],
    env: (keys) => ({
      KAFKA_OPTS: `-Djavax.net.ssl.trustStore=${writeTruststore(keys, 'java.jks', '-storetype JKS')}`,
    }),
  },
  {
    name: 'SCRAM, with a JKS truststore that is also the keystore',
    listener: 'SASLTLS',
    lines: (keys) => {
      const file = writeTruststore(keys, 'twice.jks', '-storetype JKS')
      return [...store('trust', file), ...store('key', file), ...scramLogin()]
    },
  },
  {
    name: 'the provider for files',
    listener: 'SASLTLS',
    inCi: true,
    lines: (keys) => [
      ...trustRoot(keys),
      ...provider('vault', 'File'),
      ...scramLogin(placeholder('vault', keys.write('vault.properties', `login=${LOGIN_PASSWORD}\n`), 'login')),
    ],
  },
  {
    name: 'the provider for variables',
    listener: 'SASLPLAIN',
    lines: () => [...provider('env', 'EnvVar'), ...scramLogin(placeholder('env', 'KAFKA_LOGIN'))],
    env: () => ({ KAFKA_LOGIN: LOGIN_PASSWORD }),
  },
  {
    name: 'the provider for folders, with the password of a store',
    listener: 'MTLS',
    lines: (keys) => {
      mkdirSync(keys.file('mounted'))
      keys.write('mounted/store', `${STORE_PASSWORD}\n`)
      const password = placeholder('dir', keys.file('mounted'), 'store')
      const keystore = store('key', keys.exportPkcs12('mounted.p12'), 'PKCS12', password)
      return [...trustRoot(keys), ...provider('dir', 'Directory'), ...keystore]
    },
  },
  {
    name: 'a JAAS file in KAFKA_OPTS',
    listener: 'SASLTLS',
    lines: (keys) => [...trustRoot(keys), 'sasl.mechanism=PLAIN'],
    env: ({ write }) => {
      const text = `// ZooKeeper's login comes first.
Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="zk" password="other}"; };
KafkaClient {
  ${PLAIN_MODULE} required /* no "other" */
    username="kdr"
    password="${LOGIN_PASSWORD}";
};
`
      return { KAFKA_OPTS: `-Dfile.encoding=UTF-8 -Djava.security.auth.login.config=${write('jaas.conf', text)}` }
    },
  },
  {
    name: 'librdkafka with a password',
    listener: 'SASLTLS',
    ...KCAT,
    lines: ({ file }) => [
      `ssl.ca.location=${file('root.pem')}`,
      'sasl.mechanisms=PLAIN',
      'sasl.username=kdr',
      `sasl.password=${LOGIN_PASSWORD}`,
    ],
  },
  {
    name: 'librdkafka with a certificate',
    listener: 'MTLS',
    ...KCAT,
    lines: (keys) => [
      `ssl.ca.location=${keys.file('root.pem')}`,
      `ssl.certificate.location=${keys.file('kdr.chain.pem')}`,
      `ssl.key.location=${keys.write('aes.key', encryptKey(keys, '-v2 aes-256-cbc'))}`,
      `ssl.key.password=${KEY_PASSWORD}`,
    ],
  },
]
