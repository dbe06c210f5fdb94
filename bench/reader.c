// The plainest way to get a topic onto a disk. Each partition has a thread, a connection to its leader, and a file.
// Answers go to the disk as they came, without a copy and past the page cache, with one fsync at the end. Like a
// backup, it checks each batch's CRC-32C, and computes SHA-256 and CRC-32. It prints the number of records.
// reader PORT TOPIC FOLDER
#include "plain.h"

static void fetch(int broker, int partition, int64_t offset, byte *frame) {
  byte request[PAGE], *at = put_header(request, FETCH, 4);
  put(&at, -1, 4), put(&at, 0, 4), put(&at, 0, 4);               // a consumer, max wait, min bytes
  put(&at, FETCH_BYTES, 4), put(&at, 0, 1);                      // max bytes, read uncommitted
  put_topic(&at), put(&at, 1, 4), put(&at, partition, 4), put(&at, offset, 8), put(&at, FETCH_BYTES, 4);
  send_request(broker, request, at);
  receive(broker, frame, FRAME_BYTES - CHECKSUM_BYTES);
}

static void *read_partition(void *number) {
  int partition = (int)(intptr_t)number, broker = dial(leader_port[partition]);
  int file = open_partition(partition, O_WRONLY | O_CREAT | O_TRUNC);
  byte *frame = aligned_alloc(PAGE, FRAME_BYTES);
  intptr_t records = 0;
  for (int64_t offset = 0;;) {
    fetch(broker, partition, offset, frame);
    struct batches batches = find_batches(frame);
    int64_t before = offset;
    for (byte *batch; (batch = take_batch(&batches)) != nullptr; records += peek(batch + 57, 4)) {
      if (~crc32_iscsi(batch + 21, (int)peek(batch + 8, 4) - 9, ~0u) != (uint32_t)peek(batch + 17, 4)) errno = EBADMSG, fail("CRC-32C");
      offset = peek(batch, 8) + peek(batch + 23, 4) + 1;         // base offset and last offset delta
    }
    if (offset == before) break;
    compute_checksums(frame, find_end(frame));
    if (write(file, frame, (size_t)padded_size(frame)) != padded_size(frame)) fail("write to the file");
  }
  if (fsync(file) != 0) fail("fsync");
  return (void *)records;
}

int main(int count, char **args) {
  find_leaders(count, args);
  printf("%ld\n", run_threads(read_partition));
}
