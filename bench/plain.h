// What reader.c and writer.c share: Kafka's numbers and frames, the leaders of a topic, and files that bypass the page cache.
// Each partition has a file. It holds the answers to Fetch as they came, each with its checksums and filled up to whole pages.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <isa-l/crc.h>
#include <netinet/tcp.h>
#include <openssl/sha.h>
#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

enum { PRODUCE = 0, FETCH = 1, METADATA = 3 };
constexpr int PAGE = 4096;
constexpr int FETCH_BYTES = 4 << 20;
constexpr int FRAME_BYTES = FETCH_BYTES + 2 * PAGE;
constexpr int MAX_PARTITIONS = 64;
constexpr int MAX_BROKERS = 16;
constexpr int BATCH_HEADER = 61;
constexpr int CHECKSUM_BYTES = SHA256_DIGEST_LENGTH + 4;

typedef unsigned char byte;

static const char *topic, *folder;
static int partitions, leader_port[MAX_PARTITIONS];

[[noreturn]] static void fail(const char *what) {
  perror(what);
  exit(1);
}

/** Writes a number and goes on behind it. */
static void put(byte **at, int64_t value, int bytes) {
  while (bytes-- > 0) *(*at)++ = (byte)(value >> 8 * bytes);
}

/** Takes a signed number and goes on behind it. */
static int64_t take(byte **at, int bytes) {
  int64_t value = (signed char)*(*at)++;
  while (--bytes > 0) value = value * 256 + *(*at)++;
  return value;
}

static int64_t peek(byte *at, int bytes) { return take(&at, bytes); }

/** Skips a string or an array: its length has `bytes` bytes, and each item `each`. */
static void skip(byte **at, int bytes, int each) {
  int64_t count = take(at, bytes);
  if (count > 0) *at += count * each;
}

static void take_error(byte **at) {
  int error = (int)take(at, 2);
  if (error != 0) fprintf(stderr, "the broker answers with error %d\n", error), exit(1);
}

/** Leaves room for the size. No correlation id, no client id. */
static byte *put_header(byte *request, int key, int version) {
  byte *at = request + 4;
  put(&at, key, 2), put(&at, version, 2), put(&at, 0, 4), put(&at, -1, 2);
  return at;
}

/** An array with the one topic. */
static void put_topic(byte **at) {
  put(at, 1, 4), put(at, (int64_t)strlen(topic), 2);
  *at = mempcpy(*at, topic, strlen(topic));
}

/** The first piece begins with the header. */
static void send_pieces(int broker, struct iovec *pieces, int count) {
  ssize_t size = 0;
  for (int piece = 0; piece < count; piece++) size += (ssize_t)pieces[piece].iov_len;
  byte *at = pieces[0].iov_base;
  put(&at, size - 4, 4);
  if (writev(broker, pieces, count) != size) fail("write to the broker");
}

static void send_request(int broker, byte *request, byte *end) {
  send_pieces(broker, &(struct iovec){request, (size_t)(end - request)}, 1);
}

/** One answer with its size, into `room` bytes. Returns the place behind its correlation id. */
static byte *receive(int broker, byte *frame, int64_t room) {
  if (recv(broker, frame, 4, MSG_WAITALL) != 4) fail("read from the broker");
  int64_t size = peek(frame, 4);
  if (size + 4 > room) errno = EMSGSIZE, fail("read from the broker");
  if (recv(broker, frame + 4, (size_t)size, MSG_WAITALL) != size) fail("read from the broker");
  return frame + 8;
}

static int dial(int port) {
  struct sockaddr_in where = {.sin_family = AF_INET, .sin_port = htons((uint16_t)port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
  int broker = socket(AF_INET, SOCK_STREAM, 0), now = 1;
  if (connect(broker, (struct sockaddr *)&where, sizeof where) != 0) fail("connect");
  setsockopt(broker, IPPROTO_TCP, TCP_NODELAY, &now, sizeof now);
  return broker;
}

/** Takes the arguments PORT TOPIC FOLDER, and asks for the leaders. All brokers are on this machine. */
static void find_leaders(int count, char **args) {
  if (count != 4) fprintf(stderr, "%s PORT TOPIC FOLDER\n", args[0]), exit(2);
  topic = args[2], folder = args[3];
  byte frame[4 * PAGE], *at = put_header(frame, METADATA, 4);
  put_topic(&at), put(&at, 0, 1);                                // do not create it
  int broker = dial(atoi(args[1])), ports[MAX_BROKERS] = {};
  send_request(broker, frame, at);
  at = receive(broker, frame, sizeof frame) + 4;                 // throttle time
  for (int64_t left = take(&at, 4); left > 0; left--) {
    int64_t id = take(&at, 4);
    skip(&at, 2, 1), ports[id % MAX_BROKERS] = (int)take(&at, 4), skip(&at, 2, 1);   // host, port, rack
  }
  skip(&at, 2, 1), at += 8;                                      // cluster id, controller, one topic
  take_error(&at), skip(&at, 2, 1), at += 1;                     // its name, whether it is internal
  partitions = (int)take(&at, 4);
  if (partitions > MAX_PARTITIONS) errno = E2BIG, fail("partitions");
  for (int left = partitions; left > 0; left--) {
    take_error(&at);
    int64_t partition = take(&at, 4);
    leader_port[partition] = ports[take(&at, 4) % MAX_BROKERS];
    skip(&at, 4, 4), skip(&at, 4, 4);                            // replicas, ISR
  }
  close(broker);
}

/** With direct I/O where the file system has it, as kdr does. */
static int open_partition(int partition, int flags) {
  char path[PAGE];
  snprintf(path, sizeof path, "%s/%d", folder, partition);
  int file = open(path, flags | O_DIRECT, 0644);
  if (file < 0 && errno == EINVAL) file = open(path, flags, 0644);
  if (file < 0) fail(path);
  return file;
}

static byte *find_end(byte *frame) { return frame + 4 + peek(frame, 4); }

/** The bytes that an answer takes in a file. */
static ssize_t padded_size(byte *frame) { return (find_end(frame) - frame + CHECKSUM_BYTES + PAGE - 1) / PAGE * PAGE; }

/** What an archive has for each segment: the SHA-256 of its manifest, and the CRC-32 of gzip. */
static void compute_checksums(byte *frame, byte *into) {
  size_t size = (size_t)(find_end(frame) - frame);
  into = SHA256(frame, size, into) + SHA256_DIGEST_LENGTH;
  put(&into, crc32_gzip_refl(0, frame, size), 4);
}

/** The batches of an answer to Fetch. The broker cuts the last one off. */
struct batches {
  byte *at, *end;
};

static struct batches find_batches(byte *frame) {
  byte *at = frame + 16;                                         // size, correlation id, throttle time, one topic
  skip(&at, 2, 1), at += 8;                                      // its name, one partition, its number
  take_error(&at), at += 16;                                     // high watermark, last stable offset
  skip(&at, 4, 16);                                              // aborted transactions
  int64_t size = take(&at, 4);
  return (struct batches){at, at + (size > 0 ? size : 0)};
}

/** Returns nullptr after the last whole one. */
static byte *take_batch(struct batches *batches) {
  byte *batch = batches->at;
  if (batches->end - batch < BATCH_HEADER || 12 + peek(batch + 8, 4) > batches->end - batch) return nullptr;
  batches->at += 12 + peek(batch + 8, 4);
  return batch;
}

/** Calls `work` for each partition, all at once, and returns the sum of their results. */
static long run_threads(void *(*work)(void *)) {
  pthread_t threads[MAX_PARTITIONS];
  for (intptr_t at = 0; at < partitions; at++)
    if ((errno = pthread_create(&threads[at], nullptr, work, (void *)at)) != 0) fail("thread");
  long total = 0;
  for (int at = 0; at < partitions; at++) {
    void *records;
    pthread_join(threads[at], &records);
    total += (intptr_t)records;
  }
  return total;
}
