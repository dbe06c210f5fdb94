// Reads the files of a ZooKeeper server. test/lab/quorum.suite.ts reads those of a real one.
import { deflateSync, gzipSync } from 'node:zlib'
import { describe, expect, it } from 'vitest'
import { adler32, replayZooKeeperFiles } from '../../../../src/model/formats/zookeeper-data.ts'
import {
  appendChecksum,
  encodeCreateTxn,
  encodeDataTree,
  encodeField,
  encodeFileHeader,
  encodeInt32,
  encodeInt64,
  encodeSetDataTxn,
  encodeSnapshot,
  encodeTxn,
  encodeTxnLog,
} from '../../../helpers/zookeeper-files.ts'

const textOf = (data: ReadonlyMap<string, Buffer>) =>
  Object.fromEntries([...data].map(([path, own]) => [path, own.toString()]))

describe('the data files of a ZooKeeper server', () => {
  it('are replayed from the newest snapshot through all later transactions', () => {
    const files = [
      { name: 'snapshot.0', content: encodeSnapshot({ '': '' }) },
      { name: 'snapshot.5', content: encodeSnapshot({ '': '', '/a': 'one', '/gone': 'x' }) },
      {
        name: 'log.1',
        content: encodeTxnLog(
          encodeTxn(4n, 1, encodeCreateTxn('/never', 'applied before the snapshot')),
          encodeTxn(6n, 5, encodeSetDataTxn('/a', 'two')),
        ),
      },
      {
        name: 'log.7',
        content: encodeTxnLog(
          encodeTxn(7n, 15, encodeCreateTxn('/b', 'new')),
          encodeTxn(8n, 2, encodeField('/gone')),
          encodeTxn(
            9n,
            14,
            Buffer.concat([
              encodeInt32(2),
              encodeInt32(5),
              encodeField(encodeSetDataTxn('/b', 'multi')),
              encodeInt32(1),
              encodeField(encodeCreateTxn('/c', 'multi')),
            ]),
          ),
          encodeTxn(10n, -11, Buffer.alloc(0), 5000n),
        ),
      },
      { name: 'acceptedEpoch', content: Buffer.from('1') },
    ]
    const { zxid, at, data } = replayZooKeeperFiles(files)
    expect([zxid, at]).toEqual([10n, 5000])
    expect(textOf(data)).toEqual({ '/': '', '/a': 'two', '/b': 'multi', '/c': 'multi' })
  })

  it('are replayed from an older, compressed snapshot if the newest one is truncated', () => {
    const files = [
      { name: 'snapshot.1.gz', content: gzipSync(encodeSnapshot({ '/a': 'whole' })) },
      { name: 'snapshot.2', content: encodeDataTree({ '/a': 'cut' }) },
    ]
    expect(replayZooKeeperFiles(files)).toMatchObject({ zxid: 1n, at: null })
  })

  const flipped = (content: Buffer, word: string) => {
    const copy = Buffer.from(content)
    copy.writeUInt8(copy.readUInt8(copy.indexOf(word)) ^ 1, copy.indexOf(word))
    return copy
  }
  const good = [
    { name: 'snapshot.5', content: encodeSnapshot({ '/a': 'one' }) },
    { name: 'log.1', content: encodeTxnLog(encodeTxn(4n, 5, encodeSetDataTxn('/a', 'early'))) },
    { name: 'log.6', content: encodeTxnLog(encodeTxn(6n, 5, encodeSetDataTxn('/a', 'later'))) },
  ]
  const damaged = (name: string, word: string) =>
    good.map((file) => (file.name === name ? { name, content: flipped(file.content, word) } : file))

  it('are rejected if a transaction has a flipped bit, but a snapshot with a flipped bit is skipped if an older one exists', () => {
    expect(() => replayZooKeeperFiles(damaged('log.6', 'later'))).toThrow(
      'log.6 cannot be read: the checksum of a transaction is wrong',
    )
    expect(() => replayZooKeeperFiles(damaged('snapshot.5', 'one'))).toThrow(
      'snapshot.5 cannot be read: the checksum is wrong',
    )
    const older = { name: 'snapshot.3', content: encodeSnapshot({ '/a': 'old', '/b': 'kept' }) }
    expect(textOf(replayZooKeeperFiles([...damaged('snapshot.5', 'one'), older]).data)).toEqual({
      '/a': 'later',
      '/b': 'kept',
    })
  })

  it('may include a damaged log from before the snapshot, which a server would not read either', () => {
    expect(replayZooKeeperFiles(damaged('log.1', 'early')).zxid).toBe(6n)
  })

  it('are rejected if the digest after the znodes is damaged, which a server also checks', () => {
    const digest = appendChecksum(
      Buffer.concat([encodeSnapshot({ '/a': 'one' }), encodeInt64(5n), encodeInt32(2), encodeField('digest')]),
    )
    expect(replayZooKeeperFiles([{ name: 'snapshot.5', content: digest }]).zxid).toBe(5n)
    expect(() => replayZooKeeperFiles([{ name: 'snapshot.5', content: flipped(digest, 'digest') }])).toThrow('checksum')
  })

  it('are replayed up to the last complete transaction of a truncated log', () => {
    const last = encodeTxn(3n, 5, encodeSetDataTxn('/a', 'lost'))
    const content = Buffer.concat([
      encodeFileHeader('ZKLG'),
      encodeTxn(2n, 5, encodeSetDataTxn('/a', 'kept')),
      last.subarray(0, last.length - 9),
    ])
    expect(
      textOf(
        replayZooKeeperFiles([
          { name: 'snapshot.1', content: encodeSnapshot({ '/a': 'old' }) },
          { name: 'log.2', content },
        ]).data,
      ),
    ).toEqual({ '/a': 'kept' })
  })

  it.each([
    ['no file', []],
    ['a log but no snapshot', [{ name: 'log.1', content: encodeTxnLog() }]],
    ['a snapshot file in another format', [{ name: 'snapshot.1', content: Buffer.from('PK, or anything') }]],
    [
      'a log file in another format',
      [
        { name: 'snapshot.1', content: encodeSnapshot({}) },
        { name: 'log.2', content: Buffer.from('not a log') },
      ],
    ],
  ])('are rejected if there is %s', (_, files) => {
    expect(() => replayZooKeeperFiles(files)).toThrow(expect.objectContaining({ code: 'bad-snapshot' }))
  })
})

it('computes the same Adler-32 checksum as zlib', () => {
  for (const length of [0, 1, 5551, 5552, 5553, 100_000]) {
    const bytes = Buffer.alloc(length, 0xfe)
    expect(adler32(bytes)).toBe(deflateSync(bytes).readUInt32BE(deflateSync(bytes).length - 4))
  }
})
