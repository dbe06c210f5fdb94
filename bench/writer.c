// The plainest way to get the files of reader.c into an empty topic with as many partitions. Each broker has a thread
// and a connection, with five requests in flight and acks=all, as in a restore. A request has one batch of each of the
// broker's partitions: Kafka takes no more. Batches keep their producer and sequence. Before it sends anything, it
// reads all files and compares their checksums. It prints the number of records.
// writer PORT TOPIC FOLDER
#include "plain.h"

constexpr int IN_FLIGHT = 5;

struct source {
  int partition, file;
  off_t position;
  byte *frame;
  struct batches batches;
};

static void *check_partition(void *number) {
  int file = open_partition((int)(intptr_t)number, O_RDONLY);
  byte *frame = aligned_alloc(PAGE, FRAME_BYTES), found[CHECKSUM_BYTES];
  ssize_t got;
  for (off_t position = 0; (got = pread(file, frame, FRAME_BYTES, position)) > 0; position += padded_size(frame)) {
    compute_checksums(frame, found);
    if (memcmp(found, find_end(frame), sizeof found) != 0) errno = EBADMSG, fail("checksums");
  }
  if (got < 0) fail("read from the file");
  return nullptr;
}

/** Returns nullptr at the end of the file. */
static byte *next_batch(struct source *source) {
  byte *batch = take_batch(&source->batches);
  if (batch != nullptr) return batch;
  ssize_t got = pread(source->file, source->frame, FRAME_BYTES, source->position);
  if (got < 0) fail("read from the file");
  if (got == 0) return nullptr;
  source->position += padded_size(source->frame);
  source->batches = find_batches(source->frame);
  return take_batch(&source->batches);
}

/** Returns the number of records that it has sent. */
static intptr_t produce(int broker, struct source *sources, int count) {
  byte request[PAGE], heads[MAX_PARTITIONS][8], *at = put_header(request, PRODUCE, 7);
  struct iovec pieces[1 + 2 * MAX_PARTITIONS];
  int rows = 0;
  intptr_t records = 0;
  for (struct source *source = sources; source < sources + count; source++) {
    byte *batch = next_batch(source), *head = heads[rows];
    if (batch == nullptr) continue;
    int64_t size = 12 + peek(batch + 8, 4);
    memset(batch, 0, 8);                                         // Kafka takes only the base offset 0
    put(&head, source->partition, 4), put(&head, size, 4);
    pieces[1 + 2 * rows] = (struct iovec){heads[rows], 8};
    pieces[2 + 2 * rows++] = (struct iovec){batch, (size_t)size};
    records += peek(batch + 57, 4);
  }
  put(&at, -1, 2), put(&at, -1, 2), put(&at, 30'000, 4);          // no transaction, acks=all, timeout
  put_topic(&at), put(&at, rows, 4);
  pieces[0] = (struct iovec){request, (size_t)(at - request)};
  if (rows > 0) send_pieces(broker, pieces, 1 + 2 * rows);
  return records;
}

static void await_answer(int broker) {
  byte frame[PAGE], *at = receive(broker, frame, sizeof frame) + 4;   // one topic
  skip(&at, 2, 1);
  for (int64_t rows = take(&at, 4); rows > 0; rows--) at += 4, take_error(&at), at += 24;   // partition, error, offsets and time
}

/** The thread of a broker's first partition writes all partitions of that broker. */
static void *write_partitions(void *number) {
  int first = (int)(intptr_t)number, count = 0;
  struct source sources[MAX_PARTITIONS];
  for (int partition = 0; partition < partitions; partition++) {
    if (leader_port[partition] != leader_port[first]) continue;
    if (partition < first) return nullptr;
    byte *frame = aligned_alloc(PAGE, FRAME_BYTES);
    sources[count++] = (struct source){partition, open_partition(partition, O_RDONLY), 0, frame, {frame, frame}};
  }
  int broker = dial(leader_port[first]), in_flight = 0;
  intptr_t records = 0;
  for (intptr_t sent; (sent = produce(broker, sources, count)) > 0; records += sent)
    if (++in_flight == IN_FLIGHT) await_answer(broker), in_flight--;
  while (in_flight-- > 0) await_answer(broker);
  return (void *)records;
}

int main(int count, char **args) {
  find_leaders(count, args);
  run_threads(check_partition);
  printf("%ld\n", run_threads(write_partitions));
}
